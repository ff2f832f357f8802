//! The leader's lease task: tracks deadlines during its term, revokes expired leases through raft, and checkpoints long ones.

use crate::apply::{Outcome, State};
use crate::auth::ROOT;
use crate::lease::checkpoint_request;
use crate::metrics::Metrics;
use crate::raft::{ProposeError, Raft};
use futures::StreamExt;
use futures::stream;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, RequestHeader};
use std::sync::Arc;
use std::time::Duration;

/// Time between two checks of the deadlines.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// Leases revoked per check; the next check follows at once if there are more.
const EXPIRY_BATCH: usize = 2000;
const REVOKES_IN_FLIGHT: usize = 128;
/// As in etcd, leases with more than this much time left are checkpointed at this interval. `CHECKPOINTS_PER_ENTRY` is
/// etcd's batch size.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
const CHECKPOINTS_PER_ENTRY: usize = 1000;

/// Manages leases while this member is the leader.
pub struct LeaseManager {
    pub raft: Raft<Outcome>,
    pub state: Arc<State>,
    pub metrics: Metrics,
    /// `--election-timeout`: the time that a new leader adds to every deadline.
    pub election: Duration,
    /// Feature gate `LeaseCheckpoint`: the remaining time of a long TTL survives a leader change.
    pub checkpoints_ttl: bool,
}

impl LeaseManager {
    /// Runs until the task is dropped.
    pub async fn run(self) {
        let local = Some(self.state.cluster.local_id());
        let mut leadership = self.raft.watch_leader();
        while leadership.wait_for(|now| now.leader == local).await.is_ok() {
            // Confirming leadership also waits until all entries of earlier terms are applied, so no lease is missed.
            let Ok(Some(term)) = self.raft.confirm_leadership().await else {
                tokio::time::sleep(EXPIRY_INTERVAL).await;
                continue;
            };
            self.set_leader_term(Some(term)).await;
            tokio::select! {
                () = self.expire(term) => {}
                () = self.checkpoint(term) => {}
                _ = leadership.wait_for(|now| now.leader != local || now.term != term) => {}
            }
            self.set_leader_term(None).await;
        }
    }

    /// Starts tracking deadlines, or stops if `term` is `None`. That visits every lease, so it runs on the blocking
    /// pool instead of raft's thread.
    async fn set_leader_term(&self, term: Option<u64>) {
        let (lessor, extension) = (self.state.lessor.clone(), self.election);
        let set = quorate_threads::spawn_blocking(move || match term {
            Some(term) => lessor.lead(term, extension),
            None => lessor.follow(),
        });
        if let Err(error) = set.await {
            tracing::warn!(%error, "failed to update lease deadlines");
        }
    }

    async fn expire(&self, term: u64) {
        let lessor = &self.state.lessor;
        let mut ticks = self.raft.ticks(EXPIRY_INTERVAL);
        loop {
            // Expire leases only while a quorum confirms this leader. Without a quorum, clients cannot renew their leases.
            if !lessor.has_expired() || self.raft.confirm_leadership().await != Ok(Some(term)) {
                ticks.tick().await;
                continue;
            }
            let expired = lessor.begin_revocations(EXPIRY_BATCH);
            let revoke = |id| self.revoke(term, id);
            stream::iter(expired.clone()).for_each_concurrent(REVOKES_IN_FLIGHT, revoke).await;
            // Pause if no revocation succeeded. While an alarm is raised they can fail immediately, and this loop would
            // spin.
            if expired.iter().all(|id| lessor.exists(*id)) {
                tokio::time::sleep(EXPIRY_INTERVAL).await;
            }
        }
    }

    /// A failed revocation is retried at the next check if the lease still exists.
    async fn revoke(&self, term: u64, id: i64) {
        let lease_revoke = Some(LeaseRevokeRequest { id });
        // The keys can belong to any user, so only root may delete them all.
        let header = Some(RequestHeader {
            id: 0,
            username: ROOT.to_owned(),
            auth_revision: self.state.auth.view().revision(),
        });
        let request = InternalRaftRequest { header, lease_revoke, ..Default::default() };
        match self.raft.propose_as_leader(term, request.into()).await {
            Ok(Ok(_)) => self.metrics.lease.expired.inc(),
            // The client revoked the lease first.
            Ok(Err(EtcdError::LeaseNotFound)) => {}
            // Do not log each lease. The cause, a leader change or a stalled disk, is logged once elsewhere.
            Err(ProposeError::Rejected) => {}
            Ok(Err(error)) => {
                tracing::warn!(lease_id = format_args!("{id:016x}"), %error, "failed to revoke lease");
            }
            Err(error) => {
                tracing::warn!(lease_id = format_args!("{id:016x}"), %error, "failed to revoke lease");
            }
        }
    }

    async fn checkpoint(&self, term: u64) {
        if !self.checkpoints_ttl {
            std::future::pending::<()>().await;
        }
        let lessor = &self.state.lessor;
        loop {
            tokio::time::sleep(CHECKPOINT_INTERVAL).await;
            for ids in lessor.long_lived(CHECKPOINT_INTERVAL).chunks(CHECKPOINTS_PER_ENTRY) {
                // Renewals of these leases wait for the entry, so retry until it is applied.
                loop {
                    let request = checkpoint_request(&lessor.begin_checkpoints(ids));
                    let Err(error) = self.raft.propose_as_leader(term, request.into()).await else {
                        break;
                    };
                    tracing::warn!(%error, "failed to checkpoint leases");
                    tokio::time::sleep(EXPIRY_INTERVAL).await;
                }
            }
        }
    }
}
