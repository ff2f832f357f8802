//! Applies retention after each scheduled backup, to the agent's own cluster, in every store.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::checkpoint::{Checkpoint, checkpoint_object};
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::retention::delta_merge::merge_deltas;
use quorate_backup::retention::prune::{Pruned, own_clusters, plan_prune, prune};
use quorate_backup::store::{Replica, SnapshotStore, replicas};

use super::state::Daemon;

impl Daemon {
    /// A failed prune is reported and retried after the next backup. It does not fail the backup or block pruning of other stores.
    pub(super) async fn prune(&mut self) {
        let Some(own_timeline) = self.timeline.clone() else { return };
        let (mut total, mut failed) = (Pruned::default(), None);
        let (replicas, deadline) = (replicas(&self.store), self.options.deadline);
        for (index, replica) in replicas.iter().enumerate() {
            let pruned = Box::pin(self.prune_replica(&replicas, index, &own_timeline));
            let timed_out = |_| {
                let what = format!("pruning was not finished within {deadline:?}");
                Err(BackupError::store_outage(replica.store.describe(), what))
            };
            match tokio::time::timeout(deadline, pruned).await.unwrap_or_else(timed_out) {
                Ok(done) => {
                    total.n_backups += done.n_backups;
                    total.n_abandoned += done.n_abandoned;
                    total.locked.extend(done.locked);
                }
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            None => {
                tracing::info!(
                    backups = total.n_backups,
                    left_overs = total.n_abandoned,
                    locked = total.locked.len(),
                    "pruning finished"
                );
                self.status.update(|status| status.last_prune_error = None);
            }
            Some(error) => {
                tracing::error!(%error, "prune failed");
                let error = format!("the backup is stored, but pruning failed: {error}");
                self.status.update(|status| {
                    status.last_error = Some(error.clone());
                    status.last_prune_error = Some(error);
                });
            }
        }
    }

    async fn prune_replica(
        &mut self,
        replicas: &[Replica],
        index: usize,
        own_timeline: &str,
    ) -> Result<Pruned> {
        let replica = &replicas[index];
        let store = &*replica.store;
        // Somebody may have just asked to keep more.
        let policy = self.follower.rules_now(&self.connections, cluster_of(own_timeline)).await?;
        let rules = policy.retention_in(replica);
        let mut catalogue = Catalogue::read(store).await?;
        if policy.delta_every.is_some()
            && let Err(error) = merge_deltas(store, &catalogue, own_timeline).await
        {
            tracing::warn!(%error, "cannot merge small deltas");
        }
        if policy.delta_every.is_none() {
            note_recording_is_off(store, &catalogue, own_timeline).await;
        }
        if rules.is_empty() {
            catalogue.refresh_index(store, own_timeline).await;
            return Ok(Pruned::default());
        }
        catalogue.add_pins(self.pins.of_others(replicas, index).await?);
        let is_ours = own_clusters(&catalogue, own_timeline);
        let plan = plan_prune(&catalogue, &rules, Timestamp::now(), is_ours)?;
        prune(&plan, &catalogue, store).await
    }
}

/// Keeps `check` from reporting a failure if recording was turned off on purpose.
async fn note_recording_is_off(store: &dyn SnapshotStore, catalogue: &Catalogue, own: &str) {
    let mut timelines = BTreeSet::from_iter(catalogue.related_timelines(own));
    timelines.extend(catalogue.last_recorded_timeline(cluster_of(own)));
    for timeline in timelines {
        let last = catalogue.checkpoint(timeline).filter(|last| last.interval.is_some());
        let Some(last) = last else { continue };
        let off = Checkpoint { interval: None, ..last.clone() };
        if let Err(error) = store.put_bytes(&checkpoint_object(timeline), off.encode()).await {
            tracing::warn!(%error, "cannot note that recording is turned off");
        }
    }
}
