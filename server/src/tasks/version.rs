//! Maintains the cluster and storage versions. The leader sets the cluster version if it is missing or wrong, and every
//! member copies it to its own storage version.

use crate::apply::{Outcome, State};
use crate::raft::Raft;
use crate::types::CLUSTER_VERSION;
use quorate_proto::etcdserverpb::InternalRaftRequest;
use quorate_proto::membershippb::ClusterVersionSetRequest;
use std::sync::Arc;
use std::time::Duration;

/// Polling interval, the same as etcd's monitor.
const INTERVAL: Duration = Duration::from_secs(4);

/// Runs until the task is dropped. The version is [`CLUSTER_VERSION`], or the target of a downgrade in progress.
/// Downgrades are polled every `downgrade_interval`.
pub async fn monitor_cluster_version(
    raft: Raft<Outcome>,
    state: Arc<State>,
    downgrade_interval: Duration,
) {
    let local = state.cluster.local_id();
    let mut leadership = raft.watch_leader();
    loop {
        let is_leader = leadership.borrow_and_update().leader == Some(local);
        if is_leader {
            update_cluster_version(&raft, &state).await;
        }
        update_storage_version(&state).await;
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL.min(downgrade_interval)) => {}
        }
    }
}

/// The version that the cluster should have, if it differs from the current one.
fn version_to_set(state: &State) -> Option<String> {
    let downgrade = state.cluster.downgrade();
    let current = state.cluster.version();
    let new_version = match downgrade.enabled {
        // A cluster that has no version yet first gets `CLUSTER_VERSION`, even during a downgrade.
        true if current.is_some() => downgrade.target_version,
        _ => CLUSTER_VERSION.to_owned(),
    };
    (current.as_ref() != Some(&new_version)).then_some(new_version)
}

async fn update_cluster_version(raft: &Raft<Outcome>, state: &State) {
    if version_to_set(state).is_none() {
        return;
    }
    // Check again after confirming leadership, because a deposed leader's state may be stale.
    let Ok(Some(term)) = raft.confirm_leadership().await else { return };
    let Some(new_version) = version_to_set(state) else { return };
    let cluster_version_set = Some(ClusterVersionSetRequest { ver: new_version.clone() });
    let request = InternalRaftRequest { cluster_version_set, ..Default::default() };
    match raft.propose_as_leader(term, request.into()).await {
        Ok(_) => {
            tracing::info!(
                cluster_version = major_minor(&new_version),
                "cluster version is updated"
            )
        }
        Err(error) => tracing::warn!(%error, "failed to set cluster version"),
    }
}

/// Sets this member's storage version to the cluster version. etcd 3.6 and 3.7 store the same rows, so no data is
/// converted. The version only determines which etcd releases accept this member's snapshots.
async fn update_storage_version(state: &Arc<State>) {
    let Some(version) = state.cluster.version() else { return };
    if state.storage_version() == version {
        return;
    }
    let (writer, new) = (state.clone(), version.clone());
    match quorate_threads::spawn_blocking(move || writer.set_storage_version(new)).await {
        Ok(Ok(())) => tracing::info!(new_storage_version = version, "updated storage version"),
        Ok(Err(error)) => tracing::warn!(%error, "failed to update storage version"),
        Err(error) => tracing::warn!(%error, "failed to update storage version"),
    }
    if state.cluster.downgrade().enabled {
        tracing::info!(target_version = version, "The server is ready to downgrade");
    }
}

fn major_minor(version: &str) -> &str {
    version.rsplit_once('.').map_or(version, |(short, _)| short)
}
