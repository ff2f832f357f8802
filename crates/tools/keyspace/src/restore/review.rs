//! The checks before a restore, an undo or a resume. The command line and the dashboard only display the result.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::Client;
use quorate_kubernetes::EncryptionConfig;

use super::kubernetes::{Registry, Writes, addresses, collector, decode};
use super::plan::Values;
use super::{Journal, Plan, key_file};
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

#[derive(Clone, Debug, PartialEq, Eq)]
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

    fn still_terminating(name: &str) -> Self {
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
    /// The holder of kube-controller-manager's leader lease, if a blocker demands its restart.
    pub leader_to_restart: Option<String>,
}

impl Plan {
    /// Checks the plan, and puts its steps in a safe order. `namespace` is the one that was selected by name.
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
        if let Values::View(source) = &self.values
            && source.is_key_file()
        {
            key_file::check(source, &self.steps, &mut review).await?;
        }
        let mut ranks = HashMap::new();
        for registry in Registry::find(Writes::Planned(self), &self.target, encryption).await? {
            Box::pin(review.check(&registry, safeguards)).await?;
            ranks.extend(collector::ranks(&registry));
        }
        if !ranks.is_empty() && !self.is_paired {
            let mut order = Vec::from_iter(0..self.steps.len());
            // Unranked steps go last, except for namespaces that have the rank `usize::MAX`.
            order.sort_by_key(|step| ranks.get(step).copied().unwrap_or(usize::MAX - 1));
            self.steps = order.iter().map(|step| self.steps[*step].clone()).collect();
            if let Values::Journal(_, indexes) = &mut self.values {
                *indexes = order.iter().map(|step| indexes[*step]).collect();
            }
        }
        Ok(review)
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
            Box::pin(review.check(&registry, safeguards)).await?;
        }
        Ok(review)
    }
}

impl Review {
    /// If a restart of the controller manager is the only blocker, removes that, and returns it with the lease's holder.
    pub fn take_restart(&mut self) -> Option<(String, Finding)> {
        let holder = self.leader_to_restart.take().filter(|_| self.blockers.len() == 1)?;
        Some((holder, self.blockers.pop()?))
    }

    /// Checks the objects to restore under one API server's key prefix, which `registry` holds.
    async fn check(&mut self, registry: &Registry, safeguards: &Safeguards) -> Result<()> {
        for item in &registry.items {
            if item.kind == "Namespace" && item.is_terminating {
                let name =
                    item.key.rsplit(|byte| *byte == b'/').next().unwrap_or_default().escape_ascii();
                self.warnings.push(Finding::new(
                    format!("namespace {name} is terminating in this state, so Kubernetes will delete it again"),
                    format!("Use an earlier state. `history --namespace {name}` prints the exact revision."),
                ));
            }
        }
        let encryption_keys: BTreeSet<_> = registry
            .items
            .iter()
            .filter_map(|item| Some(item.encrypted.as_ref()?.to_string()))
            .collect();
        self.warnings.extend(encryption_keys.into_iter().map(|encrypted| {
            Finding::new(
                format!("some values are {encrypted}"),
                "The API server must still have that key, or it cannot list their resource.",
            )
        }));
        addresses::check(registry, self).await?;
        if registry.has_control_plane {
            self.check_namespaces(registry).await?;
            collector::check(registry, safeguards.controllers_restarted, self).await?;
        }
        Ok(())
    }

    /// Checks the namespaces that get objects, but are not themselves restored.
    async fn check_namespaces(&mut self, registry: &Registry) -> Result<()> {
        let names: BTreeSet<_> = registry
            .items
            .iter()
            .filter(|item| item.is_created)
            .filter_map(|item| registry.namespace_of(item))
            .collect();
        let mut missing = Vec::new();
        for name in names {
            let key = registry.key(&format!("namespaces/{name}"));
            if registry.keys.contains(&key) {
                continue;
            }
            match registry
                .live
                .get(&key)
                .await?
                .map(|kv| decode(&key, &kv.value, &registry.encryption))
            {
                None => missing.push(key),
                Some(Some(object)) if object.deletion_time().is_some() => {
                    self.blockers.push(Finding::still_terminating(name))
                }
                Some(_) => {}
            }
        }
        if !missing.is_empty() {
            self.warnings.push(Finding::new(
                format!("the namespace of some objects does not exist: {}", name_keys(&missing)),
                "Restore it too.",
            ));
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
        if let Err(error) = encryption.decrypt(&key, &value) {
            self.warnings.push(Finding::new(
                "cannot check whether the namespace is terminating",
                format!("It is {error}."),
            ));
        }
        Ok(decode(&key, &value, encryption)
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
