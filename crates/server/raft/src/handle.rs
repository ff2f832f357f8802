//! [`Raft`], the public handle: status queries, request forwarding and shutdown. Its other methods are in `proposal`,
//! `read` and `leadership`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::batching;
use crate::config::{Observer, RaftConfig};
use crate::disk_health::Stall;
use crate::error::{Fatal, ForwardError};
use crate::leadership::leader_ops::LeaderOps;
use crate::leadership::tracker::{LeaderInfo, Role};
use crate::log::LogStore;
use crate::membership::StoredMembership;
use crate::peer::relay::RelayItem;
use crate::peer::transport::{ForwardHandler, PeerHandler, PeerStats, SharedTransport};
use crate::proposal::dispatch::Submission;
use crate::proposal::waiters::{RequestIds, Waiters};
use crate::read::read_index::ReadWaiter;
use crate::state_machine::apply_thread::Progress;
use crate::type_config::Core;
use quorate_state::types::MemberId;

/// Everything that clones of the handle share.
pub(crate) struct Shared<O> {
    pub(crate) config: RaftConfig,
    pub(crate) core: Core,
    pub(crate) log: LogStore,
    pub(crate) waiters: Arc<Waiters<O>>,
    pub(crate) ids: RequestIds,
    pub(crate) progress: Arc<Progress>,
    pub(crate) transport: SharedTransport,
    pub(crate) leader: watch::Receiver<LeaderInfo>,
    pub(crate) leader_ops: Arc<LeaderOps>,
    pub(crate) relay: mpsc::Sender<RelayItem>,
    pub(crate) proposals: batching::Sender<Submission>,
    pub(crate) reads: batching::Sender<ReadWaiter>,
    pub(crate) observer: Arc<dyn Observer>,
    pub(crate) handler: Arc<dyn PeerHandler>,
    pub(crate) forward: Arc<OnceLock<Arc<dyn ForwardHandler>>>,
    pub(crate) removed: watch::Sender<bool>,
    pub(crate) stopping: CancellationToken,
    /// The common origin of all periodic timers.
    pub(crate) started: Instant,
    pub(crate) threads: Mutex<Vec<quorate_threads::JoinHandle<()>>>,
}

impl<O> Shared<O> {
    pub(crate) fn is_leader(&self) -> bool {
        self.leader.borrow().leader == Some(self.config.member_id)
    }

    /// See [`Raft::ticks`].
    pub(crate) fn ticks(&self, period: Duration) -> Interval {
        let mut ticks = tokio::time::interval_at(self.started, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }

    /// Ticks once per `--heartbeat-interval`.
    pub(crate) fn heartbeats(&self) -> Interval {
        self.ticks(self.config.heartbeat)
    }
}

/// A running raft member. Cheap to clone; all clones refer to the same member.
pub struct Raft<O> {
    pub(crate) shared: Arc<Shared<O>>,
}

impl<O> Clone for Raft<O> {
    fn clone(&self) -> Self {
        Raft { shared: self.shared.clone() }
    }
}

/// The raft state reported by the `Status` RPC and by metrics.
#[derive(Clone, Debug, Default)]
pub struct RaftStatus {
    /// The leader, if there has been recent contact with it.
    pub leader: Option<MemberId>,
    pub term: u64,
    pub role: Role,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Index of the last entry known to be committed.
    pub commit_index: u64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Proposals of this member that are waiting for a result.
    pub pending_proposals: usize,
    /// Bytes of entries that wait to be written to the log.
    pub unsynced_bytes: usize,
}

impl<O: Send + 'static> Raft<O> {
    /// A timer that ticks immediately, and then at multiples of `period` since the member started. Timers whose periods
    /// divide each other therefore wake the thread together. Wakeups are most of an idle member's CPU time.
    pub fn ticks(&self, period: Duration) -> Interval {
        self.shared.ticks(period)
    }

    /// Index of the last entry that this member has applied.
    pub fn applied_index(&self) -> u64 {
        self.shared.progress.applied.borrow().index
    }

    /// Subscribes to the applied membership.
    pub fn watch_membership(&self) -> watch::Receiver<Arc<StoredMembership>> {
        self.shared.progress.membership.subscribe()
    }

    /// Waits until this member has applied entry `index`. Returns false if the member stops first.
    pub async fn wait_applied(&self, index: u64) -> bool {
        let mut applied = self.shared.progress.applied.subscribe();
        let stopping = self.shared.stopping.cancelled();
        tokio::select! {
            reached = applied.wait_for(|mark| mark.index >= index) => reached.is_ok(),
            () = stopping => false,
        }
    }

    /// Index of the last entry that this member knows to be committed.
    pub fn commit_index(&self) -> u64 {
        self.shared.log.committed_index()
    }

    pub fn term(&self) -> u64 {
        self.shared.leader.borrow().term
    }

    /// The member that this one voted for in the current term; 0 for none, as in etcd.
    pub fn vote(&self) -> MemberId {
        let metrics = self.shared.core.server_metrics();
        metrics.borrow_watched().vote.leader_id.node_id
    }

    /// The leader, if there has been recent contact with it. `None` is etcd's `no leader`.
    pub fn leader(&self) -> Option<MemberId> {
        self.shared.leader.borrow().leader
    }

    /// Whether this member was the leader at the last check. Only a hint: see [`Raft::confirm_leadership`].
    pub fn is_leader(&self) -> bool {
        self.shared.is_leader()
    }

    pub fn role(&self) -> Role {
        self.shared.leader.borrow().role
    }

    /// Subscribes to changes of leader, term and role.
    pub fn watch_leader(&self) -> watch::Receiver<LeaderInfo> {
        self.shared.leader.clone()
    }

    pub fn status(&self) -> RaftStatus {
        let LeaderInfo { leader, term, role, .. } = *self.shared.leader.borrow();
        RaftStatus {
            leader,
            term,
            role,
            last_index: self.shared.log.last().index,
            commit_index: self.commit_index(),
            applied_index: self.applied_index(),
            pending_proposals: self.shared.waiters.count(),
            unsynced_bytes: self.shared.log.unsynced_bytes(),
        }
    }

    /// The component that is stuck waiting for the disk, if any.
    pub fn stall(&self) -> Option<Stall> {
        *self.shared.log.stall().borrow()
    }

    /// The membership as of the last applied entry.
    pub fn membership(&self) -> Arc<StoredMembership> {
        self.shared.progress.membership.borrow().clone()
    }

    /// On the leader: the last log index that each other member is known to have. Empty elsewhere.
    pub fn match_indexes(&self) -> BTreeMap<MemberId, u64> {
        let metrics = self.shared.core.data_metrics();
        let metrics = metrics.borrow_watched();
        let Some(peers) = &metrics.replication else { return BTreeMap::new() };
        let index = |(id, log_id): (&MemberId, &Option<crate::type_config::LogId>)| {
            (*id, log_id.map_or(0, |log_id| log_id.index))
        };
        peers.iter().map(index).collect()
    }

    pub fn peer_stats(&self, member: MemberId) -> PeerStats {
        self.shared.transport.stats(member)
    }

    /// Whether `member` has been responding for at least `time`. Always true for this member.
    pub fn is_connected_for(&self, member: MemberId, time: Duration) -> bool {
        member == self.shared.config.member_id
            || self.peer_stats(member).active_since.is_some_and(|since| since.elapsed() >= time)
    }

    /// Set once on a fatal error. The node then exits with a non-zero code.
    pub fn fatal(&self) -> watch::Receiver<Option<Fatal>> {
        self.shared.progress.fatal.subscribe()
    }

    /// Becomes true when a peer reports that this member has been removed. The node then exits with code 0.
    pub fn removed(&self) -> watch::Receiver<bool> {
        self.shared.removed.subscribe()
    }

    /// How long a request may take: etcd's ReqTimeout.
    pub fn request_timeout(&self) -> Duration {
        self.shared.config.request_timeout()
    }

    /// The handler to which a transport passes messages from peers.
    pub fn peer_handler(&self) -> Arc<dyn PeerHandler> {
        self.shared.handler.clone()
    }

    /// Registers the handler for forwarded requests. Only the first call has an effect.
    pub fn set_forward_handler(&self, handler: Arc<dyn ForwardHandler>) {
        let _ = self.shared.forward.set(handler);
    }

    /// Sends a request to another member's [`ForwardHandler`] and returns its response.
    ///
    /// # Errors
    /// [`ForwardError::Refused`] carries the error that the handler returned.
    pub async fn forward(
        &self,
        to: MemberId,
        kind: u32,
        body: bytes::Bytes,
        time: Duration,
    ) -> Result<bytes::Bytes, ForwardError> {
        let request = pb::ForwardRequest { kind, body };
        match self.shared.transport.forward(to, request, time).await {
            Ok(response) if response.is_refusal => Err(ForwardError::Refused(response.body)),
            Ok(response) => Ok(response.body),
            Err(error) => Err(ForwardError::Unreachable(error.to_string())),
        }
    }

    /// Stops this member: notifies waiting callers, writes and syncs the log, and joins the threads.
    pub async fn shutdown(&self) {
        let shared = &*self.shared;
        shared.stopping.cancel();
        if let Err(error) = shared.core.shutdown().await {
            tracing::warn!(%error, "openraft did not shut down cleanly");
        }
        shared.log.close();
        let threads = std::mem::take(&mut *shared.threads.lock());
        let join = move || {
            for thread in threads {
                // A panic has been reported already.
                let _ = thread.join();
            }
        };
        let _ = quorate_threads::spawn_blocking(join).await;
    }
}
