//! Keeps the agent up to date with the cluster's policy, and merges this host's settings into it once.
//!
//! Standbys do that too, so that a changed setting on any host reaches the active agent.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::text::printable;
use quorate_advice::{Flag, Place};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::cluster_policy::{Origin, Policy, PolicySettings, Rules, Source};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::notify::{Event, Kind};
use quorate_backup::store::{SnapshotStore, mark_unresponsive};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::notifications::Notifications;
use super::probe::Contact;
use super::reload::Connections;
use super::state::DaemonOptions;
use super::status_file::StatusFile;

/// How often the policy is read again after another agent has written it first.
const ATTEMPTS_MAX: usize = 3;
/// For how many lease durations a problem is not reported. A new key is given to one host after the other.
const GRACE_LEASES: u32 = 20;

/// The policy as it applies to this agent.
#[derive(Debug)]
pub(super) struct Followed {
    pub(super) rules: Rules,
    /// False if this agent lacks the policy's keys, or cannot use its rules.
    pub(super) is_possible: bool,
    /// What `rules` was made from, to tell a change.
    basis: (PolicySettings, Option<Timestamp>),
}

#[derive(Clone, Default)]
pub(super) struct Progress {
    /// The last cluster whose policy was read, or could not be.
    tried: Option<u64>,
    latest: Option<Arc<Followed>>,
}

#[derive(Default)]
struct Known {
    policy: Option<Policy>,
    /// Whether a store has `policy`, with this host's declaration.
    is_stored: bool,
    problem_since: Option<Instant>,
}

/// Clones share their state.
#[derive(Clone)]
pub(super) struct Follower {
    source: Source,
    declared: PolicySettings,
    /// For as long as the policy's rules cannot be used.
    own_rules: Rules,
    /// A schedule that is given with `--runs` only times those runs. The other agents would follow it for good.
    has_own_schedule: bool,
    grace: Duration,
    place: Place,
    status: StatusFile,
    notifications: Notifications,
    known: Arc<Mutex<Known>>,
    progress: watch::Sender<Progress>,
}

impl Follower {
    pub(super) fn new(
        options: &DaemonOptions,
        status: StatusFile,
        notifications: Notifications,
    ) -> Self {
        let mut declared = options.declared.clone();
        let has_own_schedule = options.runs_max.is_some() && declared.remove(Flag::Schedule);
        Self {
            source: Source::current(&options.place),
            declared,
            has_own_schedule,
            own_rules: options.rules.clone(),
            grace: options.lease_duration * GRACE_LEASES,
            place: options.place.clone(),
            status,
            notifications,
            known: Arc::default(),
            progress: watch::Sender::default(),
        }
    }

    pub(super) fn latest(&self) -> Option<Arc<Followed>> {
        self.progress.borrow().latest.clone()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    pub(super) async fn has_tried(&self, cluster_id: u64) {
        _ = self.subscribe().wait_for(|progress| progress.tried == Some(cluster_id)).await;
    }

    /// Waits until the policy of another cluster than `known` has been tried, and returns that cluster.
    pub(super) async fn next_cluster(&self, known: Option<u64>) -> Option<u64> {
        self.subscribe().wait_for(|progress| progress.tried != known).await.ok()?.tried
    }

    pub(super) async fn run(
        self,
        connections: watch::Receiver<Arc<Connections>>,
        mut contacts: watch::Receiver<Option<Contact>>,
        every: Duration,
    ) {
        let cluster_of = |contact: &Option<Contact>| contact.and_then(|it| it.cluster_id);
        let mut is_failing = false;
        loop {
            let cluster_id = cluster_of(&contacts.borrow());
            if let Some(id) = cluster_id {
                let current = Arc::clone(&connections.borrow());
                let read = Box::pin(self.rules_now(&current, &format!("{id:x}"))).await;
                if let Err(error) = &read
                    && !is_failing
                {
                    tracing::warn!(%error, "cannot read the cluster's policy");
                }
                is_failing = read.is_err();
                self.progress.send_if_modified(|it| it.tried.replace(id) != Some(id));
            }
            let moved = contacts.wait_for(|contact| cluster_of(contact) != cluster_id);
            if let Ok(Err(_)) = tokio::time::timeout(every, moved).await {
                return;
            }
        }
    }

    /// Reads the policy from the store.
    pub(super) async fn rules_now(
        &self,
        connections: &Connections,
        cluster: &str,
    ) -> Result<Rules> {
        let mut known = self.known.lock().await;
        let policy = Box::pin(self.synchronize(&mut known, &*connections.store, cluster)).await?;
        let rules = policy.rules();
        let keys = policy.require_same_keys(&connections.backup_options.packing.keys);
        let problem = rules.as_ref().err().or(keys.as_ref().err());
        self.publish(&policy, &rules, problem);
        known.problem_since = problem.map(|_| known.problem_since.unwrap_or_else(Instant::now));
        let has_lasted = known.problem_since.is_some_and(|since| since.elapsed() >= self.grace);
        self.report(if has_lasted { problem } else { None });
        rules
    }

    /// A policy that cannot be written is used all the same. The store may be full, and need to be pruned.
    async fn synchronize(
        &self,
        known: &mut Known,
        store: &dyn SnapshotStore,
        cluster: &str,
    ) -> Result<Policy> {
        let mut is_declared = false;
        if let Some(policy) = &mut known.policy
            && policy.cluster_id() == cluster
            && known.is_stored
        {
            is_declared = true;
            // This also restores a copy that a store has lost.
            if policy.save(store).await? {
                return Ok(policy.clone());
            }
        }
        mark_unresponsive(store).await;
        for _ in 0..ATTEMPTS_MAX {
            let mut policy = Policy::read(store, &Catalogue::read(store).await?, cluster).await?;
            // A cluster that was restored by hand is not known to descend from the one that this agent has backed up.
            if let Some(previous) = &known.policy
                && previous.cluster_id() != cluster
                && policy.origin == Origin::New
            {
                policy = previous.clone().inherited_by(&policy);
            }
            if !is_declared || !policy.knows(&self.source) {
                policy.declare(&self.source, &self.declared);
            }
            let saved = policy.save(store).await;
            if matches!(saved, Ok(false)) {
                continue;
            }
            if let Err(error) = &saved {
                tracing::debug!(%error, "cannot store the cluster's policy");
            }
            known.policy = Some(policy.clone());
            known.is_stored = saved.is_ok();
            return Ok(policy);
        }
        Err(BackupError::store_outage(store.describe(), "other hosts keep changing the policy"))
    }

    fn publish(&self, policy: &Policy, rules: &Result<Rules>, problem: Option<&BackupError>) {
        let basis = (policy.settings.clone(), policy.keep_before);
        let is_possible = problem.is_none();
        if self.latest().is_some_and(|last| last.basis == basis && last.is_possible == is_possible)
        {
            return;
        }
        let changed_by = printable(policy.changed_by.as_bytes());
        tracing::info!(%changed_by, "following the cluster's policy");
        for (name, value) in policy.overrides(&self.declared) {
            let value = printable(value.unwrap_or("the default").as_bytes());
            tracing::info!("the policy has {value} for {name}, so this host's value is not used");
        }
        if let Some(error) = problem {
            tracing::warn!(hint = error.hint().map(|hint| hint.render(&self.place)), "{error}");
        }
        let mut rules = rules.as_ref().unwrap_or(&self.own_rules).clone();
        if self.has_own_schedule {
            rules.schedule = self.own_rules.schedule.clone();
        }
        let followed = Followed { rules, is_possible, basis };
        self.progress.send_modify(|progress| progress.latest = Some(Arc::new(followed)));
    }

    fn report(&self, problem: Option<&BackupError>) {
        let text = problem.map(|error| error.explain().render(&self.place));
        if let Some(error) = problem
            && self.status.status().policy_problem != text
        {
            self.notifications.send(Event::of_error(Kind::CheckFailed, error));
        }
        self.status.update_if_changed(|status| status.policy_problem = text);
    }
}
