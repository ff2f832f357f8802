//! Summarizes each store separately, because the combined view hides a store that is empty.

use std::sync::Arc;

pub use quorate_cluster::agent_json::StoreSummary;

use crate::catalogue::Catalogue;
use crate::format::timeline_name::in_scope;
use crate::resolve::{restorable_revision, select_timeline};
use crate::store::{SnapshotStore, replicas};

/// Summarizes the backups in `scope`, a `--cluster-id` value, for each store. Returns nothing if there is only one
/// store. `all` is their combined catalogue.
pub async fn store_summaries(
    store: &Arc<dyn SnapshotStore>,
    all: &Catalogue,
    scope: Option<&str>,
) -> Vec<StoreSummary> {
    let (replicas, current_timeline) = (replicas(store), select_timeline(all, scope).ok());
    let mut summaries = Vec::new();
    for replica in replicas.iter().filter(|_| replicas.len() > 1) {
        let read = match replica.is_unavailable() {
            false => {
                Catalogue::read(replica.store.as_ref()).await.map_err(|error| error.to_string())
            }
            true => Err("the last request to it failed".to_owned()),
        };
        let error = read.as_ref().err().cloned();
        let catalogue = read.unwrap_or_default();
        let timelines = || catalogue.timelines().filter(|name| in_scope(name, scope)).map(Some);
        let restorable = current_timeline.map(|timeline| restorable_revision(&catalogue, timeline));
        summaries.push(StoreSummary {
            store: replica.store.describe(),
            n_backups: timelines().flat_map(|name| catalogue.of_timeline(name)).count(),
            newest_at: timelines().filter_map(|name| catalogue.last_success(name)).max(),
            restorable_revision: restorable.filter(|revision| *revision > 0),
            error,
        });
    }
    summaries
}
