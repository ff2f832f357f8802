//! Decides which timeline a new backup belongs to. This is the only place where a timeline starts.
//!
//! A timeline is one unbroken history of a cluster. A key loss is the disappearance of most keys; the last backups before
//! it are pinned, which exempts them from retention.

use jiff::Timestamp;

use super::evidence::{Continuity, Evidence, Overlap};
use super::source::source_timeline;
use crate::catalogue::Catalogue;

use crate::error::{BackupError, Result};
use crate::format::fingerprint::RowHash;
use crate::format::manifest::Manifest;
use crate::format::origin::{Cause, Lineage, Origin};
use crate::format::timeline_name::{cluster_of, next};
use crate::snapshot::History;

/// With fewer keys than this, losing half of them within a timeline is normal and not reported as a key loss.
const KEY_LOSS_MIN_KEYS: u64 = 10;
/// How many backups from before a key loss are pinned. The second is there in case the first is damaged.
const KEY_LOSS_PINS: usize = 2;

/// A verified snapshot that is about to be stored.
pub struct Capture<'a> {
    /// The manifest as built so far. Its `cluster_id` has no timeline number yet.
    pub manifest: &'a Manifest,
    pub history: &'a dyn History,
    pub captured_at: Timestamp,
    pub has_quorum: bool,
}

pub struct Placement {
    timeline: String,
    lineage: Lineage,
    to_pin: Vec<Manifest>,
}

impl Placement {
    /// Assigns the manifest to its timeline. Returns the last backups from before a key loss, which must be pinned
    /// before the manifest is stored.
    pub fn apply_to(self, manifest: &mut Manifest) -> Vec<Manifest> {
        manifest.snapshot.object = manifest.id.snapshot_object(&self.timeline);
        (manifest.cluster_id, manifest.lineage) = (self.timeline, Some(self.lineage));
        self.to_pin
    }
}

pub fn has_lost_most_keys(before: u64, now: u64) -> bool {
    before >= KEY_LOSS_MIN_KEYS && now * 2 < before
}

impl Capture<'_> {
    /// The timeline that this snapshot has to be compared with: its cluster's, or else the one that it was restored from.
    pub fn previous_timeline<'c>(
        catalogue: &'c Catalogue,
        manifest: &Manifest,
        history: &dyn History,
    ) -> Result<Option<&'c str>> {
        match catalogue.current_timeline(&manifest.cluster_id) {
            Some(current) => Ok(Some(current)),
            None => source_timeline(catalogue, &manifest.cluster_id, history),
        }
    }

    /// Places the snapshot in an existing timeline without a check, and without treating it as evidence of a key loss.
    pub fn within(&self, catalogue: &Catalogue, timeline: &str) -> Result<Placement> {
        self.build(timeline.to_owned(), catalogue.origin(timeline).cloned())
    }

    fn build(&self, timeline: String, origin: Option<Origin>) -> Result<Placement> {
        let lineage = Lineage {
            origin,
            captured_at: self.captured_at,
            has_quorum: self.has_quorum,
            raft_index: self.history.raft_index(),
            auth_revision: self.history.auth_revision()?,
            tail: self.history.tail()?,
            samples: self.history.samples()?,
            state: None,
            live_keys: Some(self.history.state_at(self.history.revision(), RowHash::Crc32c)?),
            keys_before_loss: None,
        };
        Ok(Placement { timeline, lineage, to_pin: Vec::new() })
    }

    /// Places the snapshot as the first of `timeline`. `series` names an earlier timeline to share retention with.
    fn start_timeline(
        &self,
        catalogue: &Catalogue,
        timeline: String,
        cause: Cause,
        parent: Option<&str>,
        fork_revision: Option<i64>,
        series: Option<&str>,
    ) -> Result<Placement> {
        let origin = Origin {
            cause,
            parent: parent.map(str::to_owned),
            fork_revision,
            began_at: self.captured_at,
            series: series.unwrap_or(&timeline).to_owned(),
            cluster: catalogue.cluster_origin(cluster_of(&timeline)),
        };
        self.build(timeline, Some(origin))
    }
}

/// Places a snapshot. `previous` is [`Capture::previous_timeline`] with its evidence, read before the snapshot was taken.
///
/// # Errors
/// The snapshot comes from a member without quorum and is older than what the store already has.
pub fn place(
    catalogue: &Catalogue,
    previous: Option<(&str, &Evidence)>,
    capture: &Capture<'_>,
) -> Result<Placement> {
    let Capture { manifest, history, has_quorum, .. } = *capture;
    let cluster_id = manifest.cluster_id.clone();
    let Some((previous, evidence)) = previous else {
        return capture.start_timeline(catalogue, cluster_id, Cause::FirstBackup, None, None, None);
    };
    let is_same_cluster = cluster_of(previous) == cluster_id;
    // If other members reported a different hash, the snapshot may be corrupt. It is kept as evidence and says nothing
    // about the history.
    if !manifest.is_valid_backup() {
        return capture.within(catalogue, if is_same_cluster { previous } else { &cluster_id });
    }
    let mut overlap = evidence.compare_state(history, evidence.overlap(history)?)?;
    if evidence.contradicts_key_count(history.revision(), manifest.snapshot.total_keys)
        && !overlap.is_contradicted
    {
        // The histories have forked, at an unknown revision. Matching fingerprints do not locate the fork, because they
        // may come from writes that were repeated after it.
        overlap = Overlap { shared: None, is_contradicted: true };
    }
    let start = |timeline, cause, series| {
        capture.start_timeline(catalogue, timeline, cause, Some(previous), overlap.shared, series)
    };
    let mut placement = match evidence.evaluate(history, overlap, has_quorum) {
        _ if !is_same_cluster => start(cluster_id, Cause::NewCluster, None)?,
        Continuity::Continued => capture.within(catalogue, previous)?,
        Continuity::Broken => start(next(previous), Cause::Diverged, None)?,
        Continuity::Unknown => {
            start(next(previous), Cause::Unproved, Some(catalogue.series(previous)))?
        }
        Continuity::Stale => {
            return Err(BackupError::Cluster {
                what: format!(
                    "{} has no quorum and is at revision {}, but the store already has revision {}",
                    manifest.source.endpoint,
                    history.revision(),
                    evidence.tip
                ),
            });
        }
    };
    protect_from_key_loss(catalogue, previous, manifest.snapshot.total_keys, &mut placement);
    let Placement { timeline, lineage, to_pin } = &mut placement;
    // When continuity is unknown, a new timeline only prevents deltas from linking the old backups to this one. If no
    // delta could do that, stay in the previous timeline, except after a key loss: the cluster may have been wiped.
    let is_unknown = lineage.origin.as_ref().is_some_and(|origin| origin.cause == Cause::Unproved);
    if is_unknown && to_pin.is_empty() && !evidence.can_join(history.compact_revision()) {
        (*timeline, lineage.origin) = (previous.to_owned(), catalogue.origin(previous).cloned());
    }
    // The watch supplies the fingerprints that compaction removed, so that a restore can still reject a foreign delta.
    if let Some(watched) = evidence.watched.as_ref().filter(|_| timeline.as_str() == previous) {
        let watched = watched.as_slice().iter();
        let erased = watched.filter(|seen| seen.revision <= history.compact_revision());
        lineage.tail = erased.chain(lineage.tail.as_slice()).copied().collect();
    }
    Ok(placement)
}

/// If the new snapshot shows a key loss, records that in `placement`, with the last backups of `previous` to pin.
fn protect_from_key_loss(
    catalogue: &Catalogue,
    previous: &str,
    n_keys: u64,
    placement: &mut Placement,
) {
    let mut backups: Vec<_> = catalogue.valid_backups(Some(previous)).collect();
    backups.sort_by_key(|backup| std::cmp::Reverse((backup.snapshot.revision, backup.started_at)));
    let Some(newest) = backups.first() else { return };
    let before = newest.snapshot.total_keys;
    let origin = placement.lineage.origin.as_ref().filter(|_| placement.timeline != previous);
    let is_unrelated =
        origin.is_some_and(|origin| origin.is_break() && origin.fork_revision.is_none());
    let is_restored = origin.is_some_and(|origin| origin.cause == Cause::NewCluster);
    // An unrelated history that no restore created is a cluster that restarted with empty data. It has lost its keys,
    // however many new keys it has by now. Detecting this requires the previous backup's fingerprints (`lineage`),
    // which older releases did not store.
    let may_be_wiped = newest.lineage.is_some() && !is_restored && before > 0;
    // Leased keys are meant to disappear.
    let permanent =
        newest.permanent_keys().zip(placement.lineage.live_keys.map(|state| state.permanent_keys));
    let (counted_before, counted_now) = permanent.unwrap_or((before, n_keys));
    if has_lost_most_keys(counted_before, counted_now)
        || (is_unrelated && (may_be_wiped || n_keys * 2 < before))
    {
        placement.lineage.keys_before_loss = Some(before);
        placement.to_pin = backups.into_iter().take(KEY_LOSS_PINS).cloned().collect();
    }
}

/// The timeline that the data of a survivor may belong to. A survivor is a member whose data directory is left after
/// the cluster has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SurvivorTimeline<'a> {
    pub timeline: &'a str,
    /// True if the survivor shares a revision with the timeline, or the cluster has no other timeline. If false, the
    /// timeline is only a possible match.
    pub is_matched: bool,
}

/// The timeline that shares the most history with a survivor's data and does not contradict it. `None` if there is no
/// such timeline.
pub fn timeline_of_survivor<'a>(
    catalogue: &'a Catalogue,
    cluster_id: &str,
    history: &dyn History,
) -> Result<Option<SurvivorTimeline<'a>>> {
    let (timelines, mut best) = (catalogue.timelines_of(cluster_id), None);
    if let [timeline] = timelines[..] {
        return Ok(Some(SurvivorTimeline { timeline, is_matched: true }));
    }
    for timeline in timelines {
        let overlap = Evidence::of(catalogue, timeline).overlap(history)?;
        if !overlap.is_contradicted && best.is_none_or(|(shared, _)| overlap.shared >= shared) {
            best = Some((overlap.shared, timeline));
        }
    }
    Ok(best.map(|(shared, timeline)| SurvivorTimeline { timeline, is_matched: shared.is_some() }))
}
