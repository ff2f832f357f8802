//! Copies to each store the deltas that it has missed, and reports the stores that cannot restore everything that was recorded.
//!
//! What a store lacks is derived from its listing, so a gap is also closed after a restart or a takeover. Full backups
//! are not copied, because an empty store may be the mount point of an unmounted disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_advice::{Call, Place};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::delta::{DELTA_SIZE_MAX, DeltaName};
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::resolve::restorable_revision;
use quorate_backup::store::{ReadAhead, SnapshotStore, while_responsive};
use tokio::sync::watch;
use tokio::time::Instant;

use super::delta_writer::UNAVAILABLE;
use super::status_file::StatusFile;

/// How often the stores are compared while none has missed a delta.
const COMPARE_EVERY: Duration = Duration::from_secs(60);
/// The pause between attempts while a store is behind. It doubles up to the maximum.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(16);

/// What the recorder has stored in at least one store.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// Empty until the recorder has connected.
    pub(super) timeline: String,
    pub(super) revision: i64,
    /// The number of deltas that some store did not accept.
    pub(super) n_missed: u64,
}

/// Backfills the stores periodically and after each missed delta, and publishes which of them are behind. Runs until it
/// is dropped. Reports a shortfall after `outage_max` with fewer complete stores than `--stores-needed`.
pub(super) async fn keep_stores_complete(
    all: Arc<dyn SnapshotStore>,
    mut progress: watch::Receiver<Progress>,
    status: StatusFile,
    outage_max: Duration,
    place: Place,
) {
    if all.replicas().len() < 2 {
        return std::future::pending().await;
    }
    let _ = progress.wait_for(|progress| !progress.timeline.is_empty()).await;
    let (mut pause, mut too_few_since) = (RETRY_PAUSE, None);
    loop {
        let (stored, started) = (progress.borrow().clone(), Instant::now());
        let behind = backfill(all.as_ref(), &stored, &place).await;
        let (n_stores, n_needed) = (all.replicas().len(), all.n_needed());
        let n_complete = n_stores - behind.len();
        too_few_since = (n_complete < n_needed).then(|| too_few_since.unwrap_or(started));
        let lacks = (!behind.is_empty()).then(|| behind.join("; "));
        let shortfall = too_few_since.filter(|since| since.elapsed() >= outage_max).map(|_| {
            format!(
                "{n_complete} of {n_stores} stores have all recorded changes, but --stores-needed is {n_needed}: {}",
                behind.join("; ")
            )
        });
        status.update_if_changed(|status| {
            (status.recording_lacks, status.store_shortfall) = (lacks, shortfall)
        });
        if behind.is_empty() {
            pause = RETRY_PAUSE;
            let has_missed = progress.wait_for(|now| now.n_missed != stored.n_missed);
            let _ = tokio::time::timeout(COMPARE_EVERY, has_missed).await;
        }
        tokio::time::sleep(pause).await;
        pause = RETRY_PAUSE_MAX.min(2 * pause);
    }
}

/// Returns a description of each store that still cannot restore `stored`.
async fn backfill(all: &dyn SnapshotStore, stored: &Progress, place: &Place) -> Vec<String> {
    let (mut readable, mut behind) = (Vec::new(), Vec::new());
    for replica in all.replicas() {
        let store = replica.store.as_ref();
        if replica.is_unavailable() {
            behind.push(format!("{}: {UNAVAILABLE}", store.describe()));
            continue;
        }
        match while_responsive(store, Catalogue::read(store)).await {
            Ok(catalogue) => readable.push((store, catalogue)),
            Err(error) => behind.push(error.to_string()),
        }
    }
    for (store, catalogue) in &readable {
        match copy_missing(*store, catalogue, &readable, stored).await {
            Ok(revision) if revision >= stored.revision => {}
            Ok(revision) => {
                let problem = match revision {
                    0 => "has no backup to apply the changes to".to_owned(),
                    _ => format!("can restore only revision {revision}"),
                };
                let fix =
                    format!("run `{}` with all stores", Call::new(["backup", "copy"]).line(place));
                behind.push(format!("{} {problem} ({fix})", store.describe()));
            }
            Err(error) => behind.push(error.to_string()),
        }
    }
    behind
}

/// Copies the deltas that `store` lacks, and returns the newest revision that it can then restore.
async fn copy_missing(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    sources: &[(&dyn SnapshotStore, Catalogue)],
    stored: &Progress,
) -> Result<i64> {
    let mut n_copied = 0;
    for timeline in catalogue.timelines_of(cluster_of(&stored.timeline)) {
        for (source, offered) in sources {
            n_copied += copy(to_copy(catalogue, offered, timeline), *source, store).await?;
        }
    }
    if n_copied == 0 {
        return Ok(restorable_revision(catalogue, &stored.timeline));
    }
    tracing::info!(store = %store.describe(), deltas = n_copied, "copied missing deltas");
    let catalogue = while_responsive(store, Catalogue::read(store)).await?;
    Ok(restorable_revision(&catalogue, &stored.timeline))
}

/// Returns how many were copied. Only a failure of `store` is an error.
async fn copy<'a>(
    deltas: Vec<&'a DeltaName>,
    source: &dyn SnapshotStore,
    store: &dyn SnapshotStore,
) -> Result<usize> {
    let is_source_down = &AtomicBool::new(false);
    let copy_one = |delta: &'a DeltaName| async move {
        if is_source_down.load(Ordering::Relaxed) {
            return Ok(0);
        }
        match while_responsive(source, source.get_bytes(&delta.object, DELTA_SIZE_MAX)).await {
            Ok(bytes) => {
                while_responsive(store, store.put_bytes(&delta.object, bytes)).await?;
                return Ok(1);
            }
            Err(BackupError::Store { retryable: true, .. }) => {
                is_source_down.store(true, Ordering::Relaxed);
            }
            // It was merged or pruned since the listing.
            Err(error) => tracing::debug!(%error, "cannot read a delta to copy it"),
        }
        Ok(0)
    };
    Ok(ReadAhead::new(deltas, |delta| delta.size, copy_one).finish().await?.into_iter().sum())
}

/// The deltas in `offered` with revisions that `own` lacks. Revisions that precede `own`'s deltas and newest backup do not count:
/// they have expired there, or predate that store.
fn to_copy<'a>(own: &Catalogue, offered: &'a Catalogue, timeline: &str) -> Vec<&'a DeltaName> {
    let Some(newest) = own.newest_of(timeline) else { return Vec::new() };
    let coverage = own.coverage(timeline);
    let needed_after = coverage.start().unwrap_or(i64::MAX).min(newest.snapshot.revision);
    let is_marked_damaged =
        |delta: &DeltaName| own.damaged.iter().any(|(name, _)| *name == delta.object);
    let lacking = offered.deltas_of(timeline).filter(|delta| !coverage.includes(delta));
    lacking.filter(|delta| delta.last > needed_after && !is_marked_damaged(delta)).collect()
}
