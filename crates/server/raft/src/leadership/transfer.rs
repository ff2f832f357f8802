//! Leadership transfer, on request or at shutdown. openraft runs the election itself.

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, timeout};

use crate::error::TransferError;
use crate::handle::{Raft, Shared};
use quorate_state::types::MemberId;

impl<O: Send + 'static> Raft<O> {
    /// Transfers leadership to a voter and waits until it is the leader, exactly one term later.
    ///
    /// # Errors
    /// See [`TransferError`]. After [`TransferError::Timeout`], another member may be the leader, or briefly none.
    pub async fn transfer_leader(&self, target: MemberId) -> Result<(), TransferError> {
        let shared = &*self.shared;
        if !self.is_leader() {
            return Err(TransferError::NotLeader);
        }
        if target == shared.config.member_id {
            return Ok(());
        }
        // The target may be a new voter that does not count towards the quorum yet. If it is running, it will count
        // within a few heartbeats, so wait for that.
        let mut membership = self.watch_membership();
        let counts = membership.wait_for(|stored| {
            stored.membership.members.get(&target).is_none_or(|peer| !peer.is_joining)
        });
        if timeout(shared.config.election, counts).await.is_err() {
            return Err(TransferError::TargetLags);
        }
        if !self.membership().membership.members.get(&target).is_some_and(|peer| peer.counts()) {
            return Err(TransferError::BadTarget);
        }
        // Once a transfer starts, openraft accepts no proposals and lets the others elect any
        // member. A target that cannot win would cost elections, with no leader in the meantime.
        if !shared.has_caught_up(target).await {
            return Err(TransferError::TargetLags);
        }
        tracing::info!(to = format_args!("{target:x}"), "leadership transfer starting");
        let mut leader = shared.leader.clone();
        let (start, term) = (Instant::now(), self.term());
        shared.core.trigger().transfer_leader(target).await.map_err(|_| TransferError::Stopped)?;
        let elected = leader.wait_for(|info| info.leader.is_some() && info.term > term);
        match timeout(self.request_timeout(), elected).await {
            Ok(Ok(info)) if info.leader != Some(target) => Err(TransferError::OtherWon),
            Ok(Ok(_)) => {
                tracing::info!(
                    to = format_args!("{target:x}"), took = ?start.elapsed(), "leadership transfer finished"
                );
                Ok(())
            }
            Ok(Err(_)) => Err(TransferError::Stopped),
            Err(_) => Err(TransferError::Timeout),
        }
    }

    /// Transfers leadership to the best voter that has caught up. Does nothing if this member does not lead.
    ///
    /// # Errors
    /// The error of the last transfer that was tried, or a timeout after two election timeouts.
    pub async fn step_down(&self) -> Result<(), TransferError> {
        let successors = if self.is_leader() { self.successors() } else { Vec::new() };
        let transfer = async {
            let mut result = Ok(());
            for successor in successors {
                result = self.transfer_leader(successor).await;
                if !matches!(result, Err(TransferError::TargetLags | TransferError::BadTarget)) {
                    break;
                }
            }
            result
        };
        // One election timeout for a successor that turns out to lag, and one for the next successor.
        let limit = 2 * self.shared.config.election;
        timeout(limit, transfer).await.unwrap_or(Err(TransferError::Timeout))
    }

    /// The connected voters that could take over leadership: those with little lag first, then the longest connected.
    pub(crate) fn successors(&self) -> Vec<MemberId> {
        /// A lag of this many entries is negligible.
        const NEGLIGIBLE_LAG: u64 = 1000;
        let membership = self.membership();
        let (own, last) = (self.shared.config.member_id, self.shared.log.last().index);
        let matched = self.match_indexes();
        let rank = |id: MemberId| {
            let is_far = matched.get(&id).is_none_or(|index| index + NEGLIGIBLE_LAG < last);
            Some((is_far, self.peer_stats(id).active_since?, id))
        };
        let others = membership.membership.counting().filter(|id| *id != own);
        let mut ranked: Vec<_> = others.filter_map(rank).collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|(_, _, id)| id).collect()
    }
}

impl<O> Shared<O> {
    /// Waits, for at most one election timeout, until `target` has answered a new heartbeat and has every entry now in
    /// the log.
    pub(crate) async fn has_caught_up(&self, target: MemberId) -> bool {
        let (start, last) = (Instant::now(), self.log.last().index);
        let mut metrics = self.core.data_metrics();
        let has_caught_up = async {
            if self.core.trigger().heartbeat().await.is_err() {
                return false;
            }
            loop {
                {
                    let metrics = metrics.borrow_watched();
                    let last_acked_heartbeat =
                        metrics.heartbeat.as_ref().and_then(|peers| peers.get(&target)?.as_ref());
                    let matched =
                        metrics.replication.as_ref().and_then(|peers| peers.get(&target)?.as_ref());
                    if last_acked_heartbeat.is_some_and(|at| at.elapsed() <= start.elapsed())
                        && matched.is_some_and(|log_id| log_id.index >= last)
                    {
                        return true;
                    }
                }
                if metrics.changed().await.is_err() {
                    return false;
                }
            }
        };
        timeout(self.config.election, has_caught_up).await.unwrap_or(false)
    }
}
