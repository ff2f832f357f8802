//! Graceful shutdown: what triggers it, draining requests and transferring leadership. `run` decides the order of the steps.

use super::member::Member;
use super::signals::{StopSignal, StopSignals};
use crate::api::SharedContext;
use crate::apply::Outcome;
use crate::raft::{Fatal, Raft};
use std::time::Duration;

/// How long a member keeps running after applying its own removal, so that the others learn of it. As in etcd, a member
/// that learns of its removal from a peer exits immediately.
const REMOVAL_DELAY: Duration = Duration::from_secs(1);
/// How long in-flight requests may take once the listeners are closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Draining ends after `QUIET_POLLS` consecutive polls, this far apart, find no pending proposals. One poll is not enough,
/// because a request that has arrived may not have been proposed yet.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const QUIET_POLLS: usize = 3;

/// Why a member stops.
#[derive(Debug)]
pub enum StopReason {
    /// The process received a signal.
    Signal(StopSignal),
    /// It was removed from the cluster, and keeps serving for this long.
    Removed(Duration),
    /// It must not continue.
    Fatal(Fatal),
}

impl Member {
    /// Waits until the member is removed from the cluster or fails.
    pub async fn ended(&self) -> StopReason {
        let (mut removed, mut fatal) = (self.context.raft.removed(), self.fatal.clone());
        tokio::select! {
            () = async { let _ = removed.wait_for(|removed| *removed).await.map(|_| ()); } => StopReason::Removed(Duration::ZERO),
            () = wait_for_own_removal(&self.context) => StopReason::Removed(REMOVAL_DELAY),
            fault = async { fatal.wait_for(Option::is_some).await.ok().and_then(|fault| fault.clone()) } => {
                StopReason::Fatal(fault.unwrap_or_else(|| Fatal::new("the member stopped unexpectedly")))
            }
        }
    }
}

/// Waits for whatever stops a running member.
pub(super) async fn wait_for_stop(member: &Member, signals: &mut StopSignals) -> StopReason {
    tokio::select! {
        signal = signals.next() => StopReason::Signal(signal),
        ended = member.ended() => ended,
    }
}

/// Waits until this member has applied its own removal.
async fn wait_for_own_removal(context: &SharedContext) {
    let cluster = &context.state.cluster;
    let mut membership = context.raft.watch_membership();
    while !cluster.is_removed(cluster.local_id()) {
        if membership.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Waits for pending proposals so that, as in etcd, requests accepted before the listeners closed get a response.
pub(super) async fn drain_requests(raft: &Raft<Outcome>) {
    let finished = async {
        let mut quiet = 0;
        while quiet < QUIET_POLLS {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_quiet = raft.status().pending_proposals == 0;
            quiet = if is_quiet { quiet + 1 } else { 0 };
        }
    };
    if tokio::time::timeout(DRAIN_TIMEOUT, finished).await.is_err() {
        tracing::warn!(
            "timed out waiting for in-flight requests; shutting down without responding to them"
        );
    }
}

/// If this member is the leader, transfers leadership to the best follower.
pub(super) async fn transfer_leadership(raft: &Raft<Outcome>) {
    if let Err(error) = raft.step_down().await {
        tracing::warn!(%error, "failed to transfer leadership");
    }
}
