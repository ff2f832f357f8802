//! What `setup` does with the cluster's policy in the store. For a DaemonSet, these steps run in a pod, because only that
//! may reach the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use jiff::Timestamp;
use quorate_advice::{Flag, Place};
use quorate_backup::backup::StatusSurvey;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::cluster_policy::{Encryption, Origin, Policy, PolicySettings, Source};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::NO_ENCRYPTION;
use quorate_backup::format::timeline_name::policy_object;
use quorate_backup::policy::RetentionPolicy;
use quorate_backup::retention::prune::{own_clusters, plan_prune};
use quorate_backup::store::{SnapshotStore, replicas};
use quorate_context::Context;
use quorate_host::installation::PolicyStep;
use serde::{Deserialize, Serialize};

use crate::cli::cluster;
use crate::cli::flags::StoreFlags;

/// It has no secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PolicyRequest {
    /// The flags and the answers.
    pub requested: PolicySettings,
    /// The rest of the host's new settings.
    pub kept: PolicySettings,
    /// The host's settings for this store until now.
    pub previous: PolicySettings,
    /// The policy's values until now.
    pub before: PolicySettings,
    /// The store had no trace of the cluster.
    pub is_first: bool,
    /// It had traces, but no policy.
    pub is_derived: bool,
}

/// The policy, and what a request would make of it. Its values are from the store, and so are not safe to print.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Preview {
    /// The store has no trace of the cluster.
    pub is_new: bool,
    /// It has traces, but no policy.
    pub is_derived: bool,
    /// One of the stores is a bucket that has no trace of the cluster.
    pub has_new_bucket: bool,
    pub current: PolicySettings,
    pub wanted: PolicySettings,
    /// The public keys of an encrypted store. Empty if they are unknown.
    pub recipients: Option<Vec<String>>,
    pub keep_before: Option<Timestamp>,
    /// What only the current rules keep.
    pub n_expiring_backups: usize,
    pub n_expiring_deltas: usize,
}

impl Preview {
    /// The current value. Without a decision, the keys are those of the backups.
    pub fn value(&self, flag: Flag) -> Option<String> {
        match (self.current.get(flag), &self.recipients) {
            (None, Some(keys)) if flag == Flag::EncryptTo => {
                let mut keys = keys.clone();
                keys.sort();
                Some(keys.join(","))
            }
            (value, _) => value.map(str::to_owned),
        }
    }
}

/// Where a cluster's policy is, and who changes it.
pub(super) struct PolicyStore {
    pub store: Arc<dyn SnapshotStore>,
    pub cluster_id: String,
    pub place: Place,
}

impl PolicyStore {
    pub async fn preview(&self, request: &PolicyRequest) -> Result<Preview> {
        let catalogue = Catalogue::read(self.store.as_ref()).await?;
        let current = Policy::read(self.store.as_ref(), &catalogue, &self.cluster_id).await?;
        let mut wanted = current.clone();
        self.declare_edits(&mut wanted, request);
        wanted.request(&Source::current(&self.place), &request.requested, &request.kept);
        let (n_expiring_backups, n_expiring_deltas) =
            self.count_expiring(&catalogue, &current, &wanted)?;
        Ok(Preview {
            is_new: current.origin == Origin::New,
            is_derived: current.origin == Origin::Derived,
            has_new_bucket: self.has_new_bucket(&current).await?,
            recipients: match current.encryption() {
                Encryption::Keys(keys) => Some(keys),
                Encryption::Off | Encryption::Undecided => None,
            },
            current: current.settings,
            wanted: wanted.settings,
            keep_before: wanted.keep_before,
            n_expiring_backups,
            n_expiring_deltas,
        })
    }

    async fn has_new_bucket(&self, current: &Policy) -> Result<bool> {
        if self.store.replicas().is_empty() {
            return Ok(self.store.directory().is_none() && current.origin == Origin::New);
        }
        for replica in self.store.replicas() {
            let store = replica.store.as_ref();
            if store.directory().is_none() && !replica.is_unavailable() {
                let catalogue = Catalogue::read(store).await?;
                if Policy::read(store, &catalogue, &self.cluster_id).await?.origin == Origin::New {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Does what a restart of this host's agent would, because `setup` replaces settings that it may not have declared yet.
    /// The keys are asked for.
    fn declare_edits(&self, policy: &mut Policy, request: &PolicyRequest) {
        let mut previous = request.previous.clone();
        previous.remove(Flag::EncryptTo);
        if policy.is_founded() && !previous.is_empty() {
            policy.declare(&Source::current(&self.place), &previous);
        }
    }

    /// The backups and the deltas that only `current` keeps, in the store that loses most.
    fn count_expiring(
        &self,
        catalogue: &Catalogue,
        current: &Policy,
        wanted: &Policy,
    ) -> Result<(usize, usize)> {
        let wanted = wanted.rules()?;
        // Nobody prunes with invalid rules, and the request may be what corrects them.
        let current = current.rules().ok();
        let mut most = (0, 0);
        for replica in replicas(&self.store) {
            let before = current.as_ref().map(|rules| rules.retention_in(&replica));
            let before = self.expired(catalogue, &before.unwrap_or_default())?;
            let after = self.expired(catalogue, &wanted.retention_in(&replica))?;
            most.0 = most.0.max(after.backups.difference(&before.backups).count());
            most.1 = most.1.max(after.deltas.difference(&before.deltas).count());
        }
        Ok(most)
    }

    fn expired(&self, catalogue: &Catalogue, retention: &RetentionPolicy) -> Result<Expired> {
        if retention.is_empty() {
            return Ok(Expired::default());
        }
        let timeline = catalogue.current_timeline(&self.cluster_id).unwrap_or(&self.cluster_id);
        let is_ours = own_clusters(catalogue, timeline);
        let plan = plan_prune(catalogue, retention, Timestamp::now(), is_ours)?;
        let deleted = plan.decisions.into_iter().filter(|decision| !decision.keep);
        Ok(Expired {
            backups: deleted.map(|decision| decision.id).collect(),
            deltas: plan.deltas.into_iter().collect(),
        })
    }

    /// Of the request, stores only what the first backup needs, and what cannot delete anything.
    pub async fn prepare(&self, request: &PolicyRequest) -> Result<()> {
        let source = Source::current(&self.place);
        let mut needed = PolicySettings::default();
        for (flag, off) in [(Flag::EncryptTo, NO_ENCRYPTION), (Flag::ObjectLockDays, "0")] {
            if request.requested.get(flag) == Some(off) {
                needed.set(flag, off)?;
            }
        }
        self.update(|policy| {
            self.declare_edits(policy, request);
            // After its first backup, a store would no longer show that no earlier rules exist.
            let is_new = policy.origin == Origin::New;
            let requested = if is_new { &request.requested } else { &needed };
            policy.request(&source, requested, &request.kept);
        })
        .await
    }

    /// For settings that the first backup has proven.
    pub async fn commit(&self, request: &PolicyRequest) -> Result<()> {
        let source = Source::current(&self.place);
        self.update(|policy| policy.request(&source, &request.requested, &request.kept)).await
    }

    /// For a host that returns to its previous settings.
    pub async fn undo(&self, request: &PolicyRequest) -> Result<()> {
        let store = self.store.as_ref();
        let object = policy_object(&self.cluster_id);
        // A first backup that is stored keeps the policy under which it was taken.
        if !request.is_first {
            let source = Source::current(&self.place);
            self.update(|policy| policy.withdraw(&source, &request.requested, &request.before))
                .await?;
        } else if Catalogue::read(store).await?.current_timeline(&self.cluster_id).is_none() {
            return store.delete(&object).await;
        }
        self.remember_previous(request).await?;
        if request.is_derived {
            // Its gaps were filled with the settings that have failed.
            store.delete(&object).await?;
        }
        Ok(())
    }

    /// Otherwise an agent that starts with the previous settings would look like an edit, and change the policy.
    async fn remember_previous(&self, request: &PolicyRequest) -> Result<()> {
        let source = Source::current(&self.place);
        let nothing = PolicySettings::default();
        self.update(|policy| policy.request(&source, &nothing, &request.previous)).await
    }

    async fn update(&self, change: impl Fn(&mut Policy)) -> Result<()> {
        Box::pin(Policy::update(self.store.as_ref(), &self.cluster_id, change)).await.map(drop)
    }
}

#[derive(Default)]
struct Expired {
    backups: BTreeSet<String>,
    deltas: BTreeSet<String>,
}

/// Both arguments are JSON.
#[derive(Args, Debug)]
pub struct PolicyCommand {
    #[arg(value_parser = |json: &str| serde_json::from_str::<PolicyStep>(json))]
    step: PolicyStep,
    #[arg(value_parser = |json: &str| serde_json::from_str::<PolicyRequest>(json))]
    request: PolicyRequest,
    #[command(flatten)]
    store: StoreFlags,
}

impl PolicyCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let client = cluster::connect(&context.connection).await?;
        let survey = StatusSurvey::make(&client).await?;
        let state = survey.states.first().ok_or(BackupError::NoQuorum)?;
        let store = PolicyStore {
            store: self.store.open().await?,
            cluster_id: state.cluster_id.to_string(),
            place: context.place.clone(),
        };
        match self.step {
            PolicyStep::Preview => context.ui.json(&store.preview(&self.request).await?),
            PolicyStep::Prepare => store.prepare(&self.request).await?,
            PolicyStep::Commit => store.commit(&self.request).await?,
            PolicyStep::Undo => store.undo(&self.request).await?,
        }
        if matches!(self.step, PolicyStep::Prepare | PolicyStep::Commit) {
            // This node's agent keeps its settings until the rollout replaces its pod, and may restart before that.
            store.remember_previous(&self.request).await?;
        }
        Ok(())
    }
}
