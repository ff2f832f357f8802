//! Starts the background tasks that the flags enable. The tasks are implemented in `tasks`.

use crate::api::{self, SharedContext};
use crate::apply::{Outcome, State};
use crate::config::Config;
use crate::metrics::Metrics;
use crate::raft::Raft;
use crate::tasks::{
    AutoCompaction, CorruptionCheck, LeaseManager, NospaceRecovery, V2Expirer,
    monitor_cluster_version, promote_learners,
};
use std::sync::Arc;
use tokio::task::JoinSet;

/// Starts the tasks that do not need the API context.
pub(super) fn spawn(
    tasks: &mut JoinSet<()>,
    config: &Config,
    retention: AutoCompaction,
    raft: &Raft<Outcome>,
    state: &Arc<State>,
    metrics: &Metrics,
) {
    let safeguards = &config.safeguards;
    tasks.spawn(retention.run(raft.clone(), state.clone()));
    let interval = safeguards.downgrade_check_time;
    tasks.spawn(monitor_cluster_version(raft.clone(), state.clone(), interval));
    tasks.spawn(count_leader_changes(raft.clone(), metrics.clone()));
    let task = LeaseManager {
        raft: raft.clone(),
        state: state.clone(),
        metrics: metrics.clone(),
        election: config.election,
        checkpoints_ttl: config.feature_gates.is_on("LeaseCheckpoint"),
    };
    tasks.spawn(task.run());
    let check = || CorruptionCheck { raft: raft.clone(), state: state.clone() };
    if let Some(interval) = safeguards.corrupt_check_time {
        tasks.spawn(check().check_periodically(interval));
    }
    if let Some(interval) = safeguards.compact_hash_check_time {
        tasks.spawn(check().check_compactions_periodically(interval));
    }
    let quota_bytes = u64::try_from(config.quota_bytes).unwrap_or(0);
    if let (Some(disarm_after), 1..) = (safeguards.nospace_disarm_after, quota_bytes) {
        let (raft, state, metrics) = (raft.clone(), state.clone(), metrics.clone());
        tasks.spawn(NospaceRecovery { raft, state, metrics, quota_bytes, disarm_after }.run());
    }
}

/// Starts the tasks that need the API context.
pub(super) fn spawn_with_context(
    tasks: &mut JoinSet<()>,
    config: &Config,
    context: &SharedContext,
) {
    let task = V2Expirer {
        raft: context.raft.clone(),
        state: context.state.clone(),
        clock: context.clock.clone(),
    };
    tasks.spawn(task.run());
    if !config.safeguards.promotes_learners {
        return;
    }
    let (raft, state) = (context.raft.clone(), context.state.clone());
    let (checker, promoter) = (context.clone(), context.clone());
    let is_in_sync = move |id| api::is_in_sync(&checker, id);
    let promote = move |id| api::promote_learner(promoter.clone(), id);
    tasks.spawn(promote_learners(raft, state, is_in_sync, promote));
}

async fn count_leader_changes(raft: Raft<Outcome>, metrics: Metrics) {
    let mut leader = raft.watch_leader();
    let mut last = None;
    loop {
        let current = leader.borrow_and_update().leader;
        if current.is_some() && current != last {
            metrics.server.leader_changes.inc();
            last = current;
        }
        if leader.changed().await.is_err() {
            return;
        }
    }
}
