//! The checks before a restore, an undo or a resume. The command line and the dashboard only display the result.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::Client;
use quorate_kubernetes::{Encrypted, EncryptionConfig};

use super::kubernetes::{Registry, Writes, addresses, collector, encryption, namespaces, volumes};
use super::plan::Values;
use super::{Journal, Leader, Plan, SkipReason, key_file};
use crate::{Namespace, Progress, Result, Selection, View};

/// The operator's settings for the checks before and after the writes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Safeguards {
    pub encryption: EncryptionConfig,
    /// The operator states that no running kube-controller-manager has seen the deletion.
    pub controllers_restarted: bool,
    /// How long to watch the restored keys for deletion. By default, only Kubernetes objects are watched.
    pub watch: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Finding {
    pub what: String,
    pub hint: String,
}

impl Finding {
    pub(super) fn new(what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { what: what.into(), hint: hint.into() }
    }

    /// The source has a namespace whose deletion was requested at `since`.
    pub fn partly_deleted(name: &str, since: &str) -> Self {
        Self::new(
            format!(
                "namespace {name} is terminating in this state, so some of its objects may already be gone"
            ),
            format!(
                "Use a state from before {}. `history --namespace {name}` prints the exact revision.",
                since.escape_debug()
            ),
        )
    }

    pub(super) fn still_terminating(name: &str) -> Self {
        let name = name.escape_debug();
        Self::new(
            format!(
                "namespace {name} is still terminating in the cluster, so Kubernetes would delete the restored objects"
            ),
            format!(
                "Wait until it is gone. `kubectl describe namespace {name}` shows what remains."
            ),
        )
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}. {}", self.what, self.hint)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// Why the restore must not start, in the order in which the operator should deal with them.
    pub blockers: Vec<Finding>,
    pub warnings: Vec<Finding>,
    /// Keys to create whose recent history has been compacted. Another client may have created and deleted them.
    pub unverifiable: Vec<Bytes>,
    /// The leading kube-controller-manager, if a blocker demands its restart.
    pub leader_to_restart: Option<Leader>,
}

impl Plan {
    /// Checks the plan, drops its obsolete steps, and puts the others in a safe order. `namespace` is the one that was selected by name.
    pub async fn review(
        &mut self,
        namespace: Option<&Namespace>,
        safeguards: &Safeguards,
    ) -> Result<Review> {
        let mut review =
            Review { unverifiable: self.unverifiable_creations().await?, ..Review::default() };
        let encryption = &safeguards.encryption;
        if let (Some(namespace), Values::View(source)) = (namespace, &self.values) {
            let (name, live) = (namespace.name(), View::Live(self.target.clone()));
            if let Some(since) = review.terminating_since(source, namespace, encryption).await? {
                review.blockers.push(Finding::partly_deleted(name, &since));
            } else if review.terminating_since(&live, namespace, encryption).await?.is_some() {
                review.blockers.push(Finding::still_terminating(name));
            }
            if !review.blockers.is_empty() {
                return Ok(review);
            }
        }
        let source = match &self.values {
            Values::View(source) => Some(&**source),
            Values::Journal(..) => None,
        };
        if let Some(source) = source {
            key_file::check(source, self, &mut review).await?;
        }
        let foreign_source = if self.is_same_cluster { None } else { source };
        let mut ranks = HashMap::new();
        let mut obsolete = HashSet::new();
        for mut registry in Registry::find(Writes::Planned(self), &self.target, encryption).await? {
            if source.is_some() && registry.has_control_plane {
                obsolete.extend(Box::pin(collector::obsolete_steps(&registry)).await?);
                registry.items.retain(|item| !obsolete.contains(&item.step));
            }
            Box::pin(review.check(&registry, foreign_source, safeguards)).await?;
            ranks.extend(collector::ranks(&registry));
        }
        if !self.is_paired && (!ranks.is_empty() || !obsolete.is_empty()) {
            self.arrange(&ranks, &obsolete);
        }
        Ok(review)
    }

    /// Both arguments refer to steps by their index.
    fn arrange(&mut self, ranks: &HashMap<usize, usize>, obsolete: &HashSet<usize>) {
        let (dropped, mut order): (Vec<_>, Vec<_>) =
            (0..self.steps.len()).partition(|step| obsolete.contains(step));
        self.skipped.extend(
            dropped.iter().map(|step| (self.steps[*step].key.clone(), SkipReason::Obsolete)),
        );
        // Unranked steps go last, except for namespaces that have the rank `usize::MAX`.
        order.sort_by_key(|step| ranks.get(step).copied().unwrap_or(usize::MAX - 1));
        self.steps = order.iter().map(|step| self.steps[*step].clone()).collect();
        if let Values::Journal(_, indexes) = &mut self.values {
            *indexes = order.iter().map(|step| indexes[*step]).collect();
        }
    }
}

impl Journal {
    /// Checks the remaining steps. Fails if the journal cannot be resumed in this cluster.
    pub async fn review(&self, client: &Client, safeguards: &Safeguards) -> Result<Review> {
        let mut review = Review {
            unverifiable: self.unverifiable_creations(client).await?,
            ..Review::default()
        };
        let live = self.pin_once(client).await?;
        for mut registry in
            Registry::find(Writes::Saved(self), &live, &safeguards.encryption).await?
        {
            registry.items.retain(|item| self.status(item.step).is_remaining());
            Box::pin(review.check(&registry, None, safeguards)).await?;
        }
        Ok(review)
    }
}

impl Review {
    /// If a restart of the controller manager is the only blocker, removes that, and returns it with the leader.
    pub fn take_restart(&mut self) -> Option<(Leader, Finding)> {
        let leader = self.leader_to_restart.take()?;
        if self.blockers.len() != 1 {
            return None;
        }
        Some((leader, self.blockers.pop()?))
    }

    /// Checks the objects to restore under one API server's key prefix, which `registry` holds.
    async fn check(
        &mut self,
        registry: &Registry,
        foreign_source: Option<&View>,
        safeguards: &Safeguards,
    ) -> Result<()> {
        encryption::check(registry, foreign_source, self).await?;
        namespaces::check_restored(registry, self).await?;
        addresses::check(registry, self).await?;
        if registry.has_control_plane {
            namespaces::check_others(registry, self).await?;
            volumes::check(registry, self).await?;
            collector::check(registry, safeguards.controllers_restarted, self).await?;
        }
        Ok(())
    }

    /// The time at which the namespace's deletion was requested, if it is terminating in this view.
    async fn terminating_since(
        &mut self,
        view: &View,
        namespace: &Namespace,
        encryption: &EncryptionConfig,
    ) -> Result<Option<String>> {
        let key = namespace.key();
        let found = view.entries(&Selection::key(key.clone()), &Progress::default()).await?;
        let Some(entry) = found.first() else { return Ok(None) };
        let value = view.value(entry).await?;
        if encryption.decrypt(&key, &value).is_err() {
            encryption::report_undecrypted(&key, Encrypted::of(&value).as_ref(), self);
        }
        Ok(encryption
            .decode(&key, &value)
            .and_then(|object| object.deletion_time().map(str::to_owned)))
    }
}

/// The first few keys, for a message.
pub(super) fn name_keys(keys: &[Bytes]) -> String {
    let names = Vec::from_iter(keys.iter().take(3).map(|key| key.escape_ascii().to_string()));
    match keys.len() - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
