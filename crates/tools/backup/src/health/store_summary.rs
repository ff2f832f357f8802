//! Summarizes each store separately, because the combined view hides a store that is empty.

use std::sync::Arc;

pub use quorate_observe::agent_json::StoreSummary;

use crate::catalogue::Catalogue;
use crate::error::BackupError;
use crate::format::timeline_name::in_scope;
use crate::format::timeline_name::selector;
use crate::resolve::{Target, resolve, restorable_revision, select_timeline};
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
        let read = read.and_then(|catalogue| {
            let archived =
                current_timeline.and_then(|timeline| newest_is_archived(&catalogue, timeline));
            archived.map_or(Ok(catalogue), Err)
        });
        let error = read.as_ref().err().cloned();
        let catalogue = read.unwrap_or_default();
        let timelines = || catalogue.timelines().filter(|name| in_scope(name, scope)).map(Some);
        let restorable = current_timeline.map(|timeline| restorable_revision(&catalogue, timeline));
        summaries.push(StoreSummary {
            store: replica.store.describe(),
            n_backups: timelines().flat_map(|name| catalogue.of_timeline(name)).count(),
            size_bytes: catalogue.size_bytes,
            newest_at: timelines().filter_map(|name| catalogue.last_success(name)).max(),
            restorable_revision: restorable.filter(|revision| *revision > 0),
            error,
        });
    }
    summaries
}

/// Says which object is in an archive, if the timeline's newest state needs one.
pub(super) fn newest_is_archived(catalogue: &Catalogue, timeline: &str) -> Option<String> {
    let plan = resolve(catalogue, Some(&selector(timeline)), &Target::LatestRecorded).ok()?;
    let class = |object| catalogue.archive_class(object);
    if let Some(class) = class(&plan.base.snapshot.object) {
        return Some(format!("the newest backup is archived ({class})"));
    }
    let class = plan.deltas.iter().find_map(|delta| class(&delta.object))?;
    Some(format!("deltas after the newest backup are archived ({class})"))
}

/// An error about the stores that do not protect the cluster, whether or not `--stores-needed` others do. `all` is their
/// combined catalogue. One missed backup may be a short outage, and does not count.
pub fn failing_stores(
    stores: &[StoreSummary],
    all: &Catalogue,
    timeline: &str,
    recorded: Option<i64>,
) -> Option<BackupError> {
    let backups = all
        .valid_backups(Some(timeline))
        .filter(|backup| backup.has_quorum() && !all.is_in_future(backup.started_at));
    let times: Vec<_> = backups.map(|backup| backup.started_at).collect();
    let previous = times.iter().rev().nth(1).or(times.last()).copied();
    let failing = stores
        .iter()
        .filter(|store| store.newest_at < previous || store.restorable_revision < recorded);
    let failing: Vec<_> = failing.map(ToString::to_string).collect();
    (!failing.is_empty()).then(|| BackupError::TooFewStores {
        what: format!(
            "{} of {} stores cannot restore the newest state: {}",
            failing.len(),
            stores.len(),
            failing.join("; ")
        ),
    })
}
