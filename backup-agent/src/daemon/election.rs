//! Elects the active agent, and repeats the election for as long as this agent runs.
//!
//! Each cluster has a separate lease, and an agent competes for the lease of the cluster that it currently reaches. So
//! after a recovery, all agents move to the new cluster's lease. An agent that cannot read or write the lease takes
//! backups anyway, because a duplicate backup is better than none.

use std::sync::Arc;
use std::time::Duration;

use quorate_backup::store::{Replica, SnapshotStore, replicas};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::active_agent::ActiveAgent;
use super::identity::Identity;
use super::lease::{Candidate, Claim, Lease};
use super::policy::Follower;
use super::probe::{Contact, Reachability};
use super::reload::Connections;
use super::same_cluster::Comparison;
use super::state::DaemonOptions;
use super::status_file::{Role, StatusFile};

/// How long one store may take before the next one is tried.
const STORE_TIMEOUT: Duration = Duration::from_secs(8);

/// The latest result of the election.
#[derive(Clone, Debug)]
pub(super) struct Decision {
    pub(super) role: Role,
    pub(super) at: Instant,
    /// Whether this agent reaches a quorum, only a member, or nothing.
    pub(super) reach: Reachability,
    /// The cluster that answered last.
    pub(super) cluster_id: Option<u64>,
    /// For a standby: the active agent's lease.
    pub(super) holder: Option<Box<Lease>>,
    /// For a standby: it has recently seen the active agent renew the lease.
    pub(super) is_renewed: bool,
    /// For a standby whose cluster is not that of the active agent: the revisions of the two.
    pub(super) mismatch: Option<(i64, i64)>,
    /// Why the lease cannot be used.
    pub(super) error: Option<String>,
}

impl Decision {
    pub(super) fn new(role: Role) -> Self {
        let (at, reach) = (Instant::now(), Reachability::Nothing);
        Self {
            role,
            at,
            reach,
            cluster_id: None,
            holder: None,
            is_renewed: false,
            mismatch: None,
            error: None,
        }
    }
}

pub(super) struct Election {
    connections: watch::Receiver<Arc<Connections>>,
    follower: Follower,
    status: StatusFile,
    duration: Duration,
    /// The lease that this agent writes when it wins.
    own_lease: Lease,
    cluster_id: Option<u64>,
    /// One for each store, in the order of [`Self::stores`].
    candidates: Vec<Candidate>,
    failing_since: Option<Instant>,
    comparison: Comparison,
    /// Keeps the identity file locked.
    _identity: Identity,
}

impl Election {
    pub(super) fn new(
        connections: watch::Receiver<Arc<Connections>>,
        follower: Follower,
        status: StatusFile,
        options: &DaemonOptions,
    ) -> Self {
        let (host, duration) = (&options.host, options.lease_duration);
        let identity = Identity::claim(&options.identity_lock, host);
        let own_lease = Lease {
            holder: format!("{host} (pid {})", std::process::id()),
            agent: identity.agent.clone(),
            process: format!("{:016x}", rand::random::<u64>()),
            duration_seconds: duration.as_secs(),
            ..Lease::default()
        };
        Self {
            connections,
            follower,
            status,
            duration,
            own_lease,
            cluster_id: None,
            candidates: Vec::new(),
            failing_since: None,
            comparison: Comparison::default(),
            _identity: identity,
        }
    }

    /// Runs until `resign` is cancelled, and then releases the lease.
    pub(super) async fn run(
        mut self,
        contact: watch::Receiver<Option<Contact>>,
        decisions: watch::Sender<Decision>,
        resign: CancellationToken,
    ) {
        resign.run_until_cancelled(Box::pin(self.campaign(contact, decisions))).await;
        self.release().await;
    }

    /// Claims or renews the lease in a loop, and publishes each decision. The active agent renews after a third of the
    /// lease duration, or sooner if its state has changed. Other agents try on every pass.
    async fn campaign(
        &mut self,
        mut contacts: watch::Receiver<Option<Contact>>,
        decisions: watch::Sender<Decision>,
    ) {
        let _ = contacts.wait_for(Option::is_some).await;
        let mut without_quorum_since = None;
        loop {
            let (contact, last) =
                (contacts.borrow().unwrap_or_default(), decisions.borrow().clone());
            let report = self.status.status().report();
            let state_changed = (contact.reach, contact.cluster_id)
                != (self.own_lease.reach, self.cluster_id)
                || report.problem != self.own_lease.report.problem
                || report.is_defragmenting() != self.own_lease.report.is_defragmenting();
            if last.role != Role::Active || state_changed || last.at.elapsed() >= self.duration / 3
            {
                (self.own_lease.reach, self.own_lease.report) = (contact.reach, report);
                self.own_lease.sequence += 1;
                self.own_lease.position = contact.position;
                if last.role != Role::Active || contact.reach == Reachability::Quorum {
                    without_quorum_since = None;
                }
                self.own_lease.seconds_without_quorum =
                    without_quorum_since.map_or(0, |since: Instant| since.elapsed().as_secs());
                let decision = self.decide(contact, last.role).await;
                let decision = Decision {
                    reach: contact.reach,
                    cluster_id: contact.cluster_id,
                    mismatch: self.comparison.mismatch(),
                    ..decision
                };
                if decision.role == Role::Active && contact.reach != Reachability::Quorum {
                    without_quorum_since.get_or_insert_with(Instant::now);
                }
                if decision.role != last.role {
                    log_role(&decision);
                }
                decisions.send_replace(decision);
            }
            tokio::time::sleep(self.duration / 15).await;
        }
    }

    async fn decide(&mut self, contact: Contact, role: Role) -> Decision {
        match self.claim(contact).await {
            Ok(claim) => {
                self.failing_since = None;
                match claim {
                    Claim::Won => {
                        self.comparison = Comparison::default();
                        Decision::new(Role::Active)
                    }
                    Claim::Lost { holder, is_renewed } => {
                        self.comparison.observe(
                            contact.position,
                            holder.as_ref().and_then(|lease| lease.position),
                        );
                        Decision { holder, is_renewed, ..Decision::new(Role::Standby) }
                    }
                }
            }
            Err(error) => {
                let failing_for = self.failing_since.get_or_insert_with(Instant::now).elapsed();
                let is_in_grace_period = role == Role::Standby && failing_for < self.duration;
                let role = if is_in_grace_period { Role::Standby } else { Role::Uncoordinated };
                Decision { error: Some(error), ..Decision::new(role) }
            }
        }
    }

    /// Claims the lease in the first store that responds without an error.
    async fn claim(&mut self, contact: Contact) -> Result<Claim, String> {
        let cluster_id = contact.cluster_id.ok_or("the cluster has not answered yet")?;
        let stores = self.stores();
        if self.cluster_id != Some(cluster_id) {
            self.release().await;
            (self.cluster_id, self.comparison) = (Some(cluster_id), Comparison::default());
            self.candidates = stores.iter().map(|_| Candidate::new(cluster_id)).collect();
            // The policy of a store of 0.4.0 is in the lease, so it must be read before that is overwritten.
            _ = timeout(STORE_TIMEOUT, self.follower.has_tried(cluster_id)).await;
        }
        if self.follower.latest().is_some_and(|followed| !followed.is_possible) {
            return self.give_way(cluster_id).await;
        }
        let mut errors = Vec::new();
        for (candidate, Replica { store, .. }) in self.candidates.iter_mut().zip(&stores) {
            match timeout(STORE_TIMEOUT, candidate.claim(store.as_ref(), &self.own_lease)).await {
                Ok(Ok(claim)) => return Ok(claim),
                Ok(Err(error)) => errors.push(error.to_string()),
                Err(_) => errors.push(format!("{}: timed out", store.describe())),
            }
        }
        Err(errors.join("; "))
    }

    /// Leaves the lease to an agent that can follow the policy. If none holds it, this one does what it can.
    async fn give_way(&mut self, cluster_id: u64) -> Result<Claim, String> {
        self.release().await;
        self.candidates.fill_with(|| Candidate::new(cluster_id));
        let store = Arc::clone(&self.connections.borrow().store);
        let cluster = format!("{cluster_id:x}");
        match timeout(STORE_TIMEOUT, ActiveAgent::find(&store, &cluster)).await {
            Ok(Ok(Some(agent))) if agent.running => {
                Ok(Claim::Lost { holder: None, is_renewed: false })
            }
            _ => Err("this agent cannot follow the cluster's policy".to_owned()),
        }
    }

    async fn release(&self) {
        let stores = self.stores();
        for (candidate, Replica { store, .. }) in self.candidates.iter().zip(&stores) {
            let released =
                timeout(STORE_TIMEOUT, candidate.release(store.as_ref(), &self.own_lease));
            if !matches!(released.await, Ok(Ok(()))) {
                tracing::warn!(store = %store.describe(), "cannot release the lease; it will expire");
            }
        }
    }

    fn stores(&self) -> Vec<Replica> {
        stores_in_order(&self.connections.borrow().store)
    }
}

/// The stores in a fixed order, so that all agents use the same lease even if they list the stores differently.
/// Reverse order puts `s3://` buckets first, because a directory may be local to each host.
pub(super) fn stores_in_order(all: &Arc<dyn SnapshotStore>) -> Vec<Replica> {
    let mut stores = replicas(all);
    stores.sort_by_key(|replica| std::cmp::Reverse(replica.store.describe()));
    stores
}

fn log_role(decision: &Decision) {
    let holder = decision.holder.as_ref().map(|lease| lease.holder.as_str());
    match (decision.role, &decision.error) {
        (Role::Active, _) => tracing::info!("acquired the lease: this agent is active"),
        (Role::Standby, _) => tracing::info!(holder, "another agent is active: standing by"),
        (_, error) => tracing::warn!(error, "cannot use the lease: working without it"),
    }
}
