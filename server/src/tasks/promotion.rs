//! `--auto-promote-learners`: the leader promotes each started learner once it passes the same checks as a manual promotion.
//! The checks live in `api` and are passed in as closures.

use crate::apply::{Outcome, State};
use crate::raft::Raft;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Polling interval. A learner must be in sync at two consecutive polls.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the task is dropped. `promote` returns the reason if it fails.
pub async fn promote_learners(
    raft: Raft<Outcome>,
    state: Arc<State>,
    is_in_sync: impl Fn(u64) -> bool + Send,
    promote: impl Fn(u64) -> BoxFuture<'static, Result<(), String>> + Send,
) {
    let mut seen_in_sync = BTreeSet::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !raft.is_leader() {
            seen_in_sync.clear();
            continue;
        }
        let members = state.cluster.members();
        let learners = members.iter().filter(|m| m.is_learner && !m.name.is_empty());
        let ready: BTreeSet<u64> = learners.map(|m| m.id).filter(|id| is_in_sync(*id)).collect();
        for id in ready.intersection(&seen_in_sync) {
            let learner = format!("{id:x}");
            match promote(*id).await {
                Ok(()) => tracing::info!(learner, "promoted a learner that has caught up"),
                Err(reason) => tracing::debug!(learner, reason, "learner cannot be promoted yet"),
            }
        }
        seen_in_sync = ready;
    }
}
