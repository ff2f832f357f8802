//! Defines `Catalogue`, the in-memory list of a store's backups, deltas and timelines, and simple queries on it.
//! Choosing what to restore is the job of `resolve`.
//!
//! A timeline is one unbroken history of a cluster. A break is a timeline that began with a known restore, wipe or new
//! cluster ID. A key loss is the disappearance of most keys. Pins exempt backups from retention.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use jiff::{SignedDuration, Timestamp};

use crate::catalogue::notes::{Failure, Notes, PassedDrill, last_of_each_day};
use crate::catalogue::pins::KeyLoss;
use crate::catalogue::replaced::replacement;
use crate::format::backup_id::{BackupId, ObjectKind, object_kind};
use crate::format::checkpoint::Checkpoint;
use crate::format::delta::DeltaName;
use crate::format::manifest::Manifest;
use crate::format::origin::{Cause, ClusterOrigin, Origin};
use crate::format::pin::Pin;
use crate::format::timeline_name::{cluster_of, number};
use crate::store::StoredObject;

/// A snapshot without a manifest may still be uploading. After this long, the backup run that uploaded it has certainly
/// ended.
pub const UNFINISHED_AGE: SignedDuration = SignedDuration::from_hours(24);
/// Clocks may differ by this much before a date counts as being in the future.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);

#[derive(Clone, Debug, Default)]
pub struct Catalogue {
    /// Backups with a readable manifest and a snapshot of the right size, oldest first.
    pub backups: Vec<Manifest>,
    /// The manifest objects of unusable backups, each with the reason.
    pub damaged: Vec<(String, String)>,
    /// Snapshots without a manifest: interrupted runs, or one that is running now.
    pub unfinished: Vec<StoredObject>,
    /// Of all listed objects. A listing omits the old versions in a versioned bucket.
    pub size_bytes: u64,
    /// Readable manifests whose snapshot is missing or truncated.
    pub(super) incomplete: Vec<Manifest>,
    /// Backups that turned out to be damaged when they were last downloaded.
    pub(super) quarantine: BTreeMap<BackupId, String>,
    pub(super) pins: BTreeSet<(BackupId, Pin)>,
    pub(super) timelines: BTreeMap<String, Timeline>,
    /// A cluster's newest checkpoint, if pruning has emptied its timeline.
    pub(super) orphaned_checkpoints: BTreeMap<String, Checkpoint>,
    /// The stored object of each manifest. Its size and modification time are needed to write the index.
    pub(super) objects: BTreeMap<BackupId, StoredObject>,
    /// The storage class of each object that cannot be read before it is retrieved from an archive.
    pub(super) archived: BTreeMap<String, String>,
    /// The restores that the notes record, each as the IDs of the source cluster and the new one.
    pub(super) restores: BTreeSet<(String, String)>,
    /// Those of `restores` that have taken the source's place.
    pub(super) recoveries: BTreeSet<(String, String)>,
    /// The IDs of the clusters whose notes say that they are copies.
    pub(super) copies: BTreeSet<String>,
    /// When each cluster's agent last renewed its lease while it reached a quorum. Only read if there are several clusters.
    pub(super) leases: BTreeMap<String, Timestamp>,
    /// When each cluster's lease was last written, whatever it says.
    pub(super) leases_written_at: BTreeMap<String, Timestamp>,
    /// The IDs of the clusters that have a policy.
    pub(super) policies: BTreeSet<String>,
    /// The index of one of several stores that failed while this was read.
    pub(super) omitted_store: Option<usize>,
    pub(super) read_at: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Timeline {
    pub(super) origin: Option<Origin>,
    /// The highest revision of any backup or delta.
    pub(super) tip: i64,
    /// Sorted by first revision.
    pub(super) deltas: Vec<DeltaName>,
    /// Backups whose manifest cannot be read.
    pub(super) unreadable: Vec<BackupId>,
    pub(super) notes: Notes,
    pub(super) checkpoint: Option<Checkpoint>,
    /// The number of manifests that are missing from the index, which caches them.
    pub(super) n_unindexed: usize,
}

/// Backups.
impl Catalogue {
    /// True if the store has no objects of this agent, not even damaged ones.
    pub fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.damaged.is_empty() && self.unfinished.is_empty()
    }

    /// Whether one of several stores failed while this was read.
    pub fn is_partial(&self) -> bool {
        self.omitted_store.is_some()
    }

    pub fn has_policy(&self, cluster_id: &str) -> bool {
        self.policies.contains(cluster_id)
    }

    pub fn lease_written_at(&self, cluster_id: &str) -> Option<Timestamp> {
        self.leases_written_at.get(cluster_id).copied()
    }

    pub fn read_at(&self) -> Timestamp {
        self.read_at
    }

    pub fn latest_plausible_time(&self) -> Timestamp {
        self.read_at + CLOCK_SKEW_MAX
    }

    /// Whether the date is in the future. Such a date comes from a wrong clock and says nothing about age.
    pub fn is_in_future(&self, at: Timestamp) -> bool {
        at > self.latest_plausible_time()
    }

    /// The backups of one timeline, or of all.
    pub fn of_timeline(&self, timeline: Option<&str>) -> impl Iterator<Item = &Manifest> {
        self.backups
            .iter()
            .filter(move |backup| timeline.is_none_or(|name| name == backup.cluster_id))
    }

    /// All readable manifests of a timeline. Those whose snapshot is missing or truncated come first, followed by the
    /// complete backups, oldest first.
    pub fn manifests(&self, timeline: &str) -> impl Iterator<Item = &Manifest> {
        let all = self.incomplete.iter().chain(&self.backups);
        all.filter(move |backup| backup.cluster_id == timeline)
    }

    /// Why a backup is known to be damaged although its objects look complete.
    pub fn quarantine_reason(&self, id: &BackupId) -> Option<&str> {
        self.quarantine.get(id).map(String::as_str)
    }

    /// The storage class of an object that is in an archive. Such a backup stays valid: it counts for retention, and a
    /// restore tries to read it.
    pub fn archive_class(&self, object: &str) -> Option<&str> {
        self.archived.get(object).map(String::as_str)
    }

    /// Whether a backup is neither disputed (other members reported a different hash) nor known to be damaged.
    pub fn is_valid(&self, backup: &Manifest) -> bool {
        backup.is_valid_backup() && !self.quarantine.contains_key(&backup.id)
    }

    pub fn valid_backups(&self, timeline: Option<&str>) -> impl Iterator<Item = &Manifest> {
        self.of_timeline(timeline).filter(|backup| self.is_valid(backup))
    }

    pub fn newest_of(&self, timeline: &str) -> Option<&Manifest> {
        self.newest_among(self.valid_backups(Some(timeline)))
    }

    /// The backup that would be the timeline's newest, if it were not marked damaged.
    pub fn damaged_newest(&self, timeline: &str) -> Option<&Manifest> {
        let undisputed = self.of_timeline(Some(timeline)).filter(|backup| backup.is_valid_backup());
        self.newest_among(undisputed).filter(|backup| self.quarantine.contains_key(&backup.id))
    }

    /// Picks the newest backup. Within a timeline revisions only increase, while clocks can be wrong, so revisions are
    /// compared before dates.
    pub fn newest_among<'a>(
        &self,
        all: impl Iterator<Item = &'a Manifest>,
    ) -> Option<&'a Manifest> {
        all.max_by_key(|backup| {
            (backup.snapshot.revision, !self.is_in_future(backup.started_at), backup.started_at)
        })
    }

    pub fn from_future(&self, timeline: Option<&str>) -> impl Iterator<Item = &Manifest> {
        self.of_timeline(timeline).filter(|backup| self.is_in_future(backup.started_at))
    }

    /// The start time of the newest backup that is known to have been up to date when it was taken.
    pub fn last_success(&self, timeline: Option<&str>) -> Option<Timestamp> {
        let current = self.valid_backups(timeline).filter(|backup| backup.has_quorum());
        current.map(|backup| backup.started_at).filter(|at| !self.is_in_future(*at)).max()
    }

    /// The unusable backups of a timeline whose revision is above `revision`.
    pub fn damaged_after(
        &self,
        timeline: &str,
        revision: i64,
    ) -> impl Iterator<Item = &(String, String)> {
        self.damaged.iter().filter(move |(object, _)| {
            object.split('/').next() == Some(timeline)
                && matches!(object_kind(object), ObjectKind::Manifest(id) if id.revision() > revision)
        })
    }

    /// The damaged delta that has the revision after this one.
    pub fn damaged_delta_after(&self, timeline: &str, revision: i64) -> Option<String> {
        let mut deltas = self.damaged.iter().filter_map(|(object, _)| DeltaName::parse(object, 0));
        let is_next = |delta: &DeltaName| delta.after <= revision && revision < delta.last;
        Some(deltas.find(|delta| delta.timeline() == timeline && is_next(delta))?.object)
    }

    /// Snapshots without a manifest that are too old to belong to a running backup.
    pub fn abandoned(&self, now: Timestamp) -> impl Iterator<Item = &StoredObject> {
        let before = now - UNFINISHED_AGE;
        self.unfinished.iter().filter(move |object| object.modified < before)
    }

    /// Forgets a snapshot or delta object that could not be used. Its timeline remains.
    pub fn exclude(&mut self, object: &str) {
        let excluded = self.backups.extract_if(.., |backup| backup.snapshot.object == object);
        self.incomplete.extend(excluded);
        for timeline in self.timelines.values_mut() {
            timeline.deltas.retain(|delta| delta.object != object);
        }
    }

    pub fn pins(&self, id: &BackupId) -> impl Iterator<Item = Pin> {
        self.pins.iter().filter(move |(pinned, _)| pinned == id).map(|(_, pin)| *pin)
    }

    /// Adds pins that are stored elsewhere.
    pub fn add_pins(&mut self, pins: impl IntoIterator<Item = (BackupId, Pin)>) {
        self.pins.extend(pins);
    }

    /// The last revision that the deltas after a backup reach without a gap.
    pub fn recorded_until(&self, backup: &Manifest) -> i64 {
        self.deltas_of(&backup.cluster_id).fold(backup.snapshot.revision, |at, delta| {
            if delta.after <= at { at.max(delta.last) } else { at }
        })
    }

    /// The unacknowledged key loss in a timeline's cluster or its predecessor.
    pub fn key_loss(&self, timeline: &str) -> Option<KeyLoss> {
        let timeline = self.current_timeline(cluster_of(timeline)).unwrap_or(timeline);
        let ids = self.pins.iter().filter(|(_, pin)| *pin == Pin::KeyLoss).map(|(id, _)| id);
        let pinned = ids.filter_map(|id| self.backups.iter().find(|backup| backup.id == *id));
        let mut pinned: Vec<_> = pinned.collect();
        let related = self.related_timelines(timeline);
        pinned.retain(|backup| related.contains(&backup.cluster_id.as_str()));
        // Whether the keys were lost at a timeline switch: the backup is the last one of an earlier timeline.
        let ended_timeline = |backup: &Manifest| {
            let newest = self.newest_of(&backup.cluster_id);
            let has_newer_backup =
                newest.is_some_and(|newest| newest.snapshot.revision > backup.snapshot.revision);
            backup.cluster_id != timeline && !has_newer_backup
        };
        // The backup to restore sorts last: one that ended its timeline if there is one, and among those the newest.
        pinned.sort_by_key(|backup| (ended_timeline(backup), backup.started_at));
        let last_good = pinned.last()?;
        let mut origins = related.iter().filter_map(|timeline| self.origin(timeline));
        let ended_by_break = ended_timeline(last_good)
            && origins.any(|origin| {
                origin.is_break() && origin.parent.as_ref() == Some(&last_good.cluster_id)
            });
        // A recovery may have carried the keys on to another cluster, which has then lost nothing.
        let wiped = cluster_of(&last_good.cluster_id);
        let has_keys =
            |newest: &&Manifest| newest.snapshot.total_keys >= last_good.snapshot.total_keys / 2;
        let heir = if ended_by_break { replacement(self, wiped).filter(has_keys) } else { None };
        if heir.is_some() && cluster_of(timeline) != wiped {
            return None;
        }
        Some(KeyLoss {
            last_good_revision: ended_by_break.then(|| self.recorded_until(last_good)),
            replaced_by: heir.map(|newest| cluster_of(&newest.cluster_id).to_owned()),
            last_good_backup_at: last_good.captured_at(),
            timeline: last_good.cluster_id.clone(),
            keys_before: last_good.snapshot.total_keys,
            pinned: pinned.iter().map(|backup| backup.id.clone()).collect(),
            ended_timeline: ended_timeline(last_good),
            current_timeline: timeline.to_owned(),
            keys_now: self.newest_of(timeline).map_or(0, |newest| newest.snapshot.total_keys),
        })
    }
}

/// Timelines.
impl Catalogue {
    pub fn timelines(&self) -> impl Iterator<Item = &str> {
        self.timelines.keys().map(String::as_str)
    }

    /// A cluster's timelines, oldest first.
    pub fn timelines_of(&self, cluster_id: &str) -> Vec<&str> {
        let mut all: Vec<_> =
            self.timelines().filter(|name| cluster_of(name) == cluster_id).collect();
        all.sort_by_key(|timeline| number(timeline));
        all
    }

    /// The only timeline of a cluster that new backups can continue.
    pub fn current_timeline(&self, cluster_id: &str) -> Option<&str> {
        self.timelines_of(cluster_id).pop()
    }

    pub fn current_timelines(&self) -> Vec<&str> {
        let clusters: BTreeSet<_> = self.timelines().map(cluster_of).collect();
        clusters.into_iter().filter_map(|cluster_id| self.current_timeline(cluster_id)).collect()
    }

    /// The timelines of the predecessor cluster, followed by those of this timeline's cluster.
    pub fn related_timelines(&self, timeline: &str) -> Vec<&str> {
        let cluster_id = cluster_of(timeline);
        let own = self.timelines_of(cluster_id);
        let parent = own.first().and_then(|first| self.origin(first)?.parent.as_deref());
        let names_as_successor =
            |name: &&str| self.notes(name).successors.iter().any(|id| id == cluster_id);
        let predecessor =
            parent.or_else(|| self.timelines().find(names_as_successor)).map(cluster_of);
        let predecessor = predecessor.filter(|id| *id != cluster_id);
        predecessor.into_iter().flat_map(|id| self.timelines_of(id)).chain(own).collect()
    }

    pub fn origin(&self, timeline: &str) -> Option<&Origin> {
        self.timelines.get(timeline)?.origin.as_ref()
    }

    /// How a cluster first appeared in the store.
    pub fn cluster_origin(&self, cluster_id: &str) -> Option<ClusterOrigin> {
        let oldest = *self.timelines_of(cluster_id).first()?;
        let origin = self.origin(oldest);
        origin.and_then(|origin| origin.cluster.clone()).or_else(|| {
            let restored = origin.filter(|origin| origin.cause == Cause::NewCluster);
            let source = restored.and_then(|origin| origin.parent.as_deref()).map(cluster_of);
            Some(ClusterOrigin {
                source: source.map(str::to_owned),
                began_at: self.began_at(oldest)?,
            })
        })
    }

    /// The first timeline since the last known break, by default this one. Retention counts a series' backups together.
    pub fn series<'a>(&'a self, timeline: &'a str) -> &'a str {
        self.origin(timeline).map_or(timeline, |origin| &origin.series)
    }

    /// This timeline and those before it, back to the last known break. Newest first.
    pub fn unbroken_timelines(&self, timeline: &str) -> Vec<&str> {
        let numbers = number(self.series(timeline))..=number(timeline);
        let all = self.timelines_of(cluster_of(timeline)).into_iter().rev();
        all.filter(|name| numbers.contains(&number(name))).collect()
    }

    /// The highest revision of any backup or delta in the timeline, including unusable ones.
    pub fn tip(&self, timeline: &str) -> i64 {
        self.timelines.get(timeline).map_or(0, |timeline| timeline.tip)
    }

    pub fn began_at(&self, timeline: &str) -> Option<Timestamp> {
        let readable = self.manifests(timeline).map(Manifest::captured_at);
        let oldest = || readable.chain(self.unreadable_times(timeline)).min();
        self.origin(timeline).map(|origin| origin.began_at).or_else(oldest)
    }

    /// Unlike [`Self::last_success`], includes unusable backups.
    pub fn last_backup_at(&self, timeline: &str) -> Option<Timestamp> {
        let readable = self.manifests(timeline).map(|backup| backup.started_at);
        readable.chain(self.unreadable_times(timeline)).filter(|at| !self.is_in_future(*at)).max()
    }

    /// The backups whose manifest cannot be read.
    pub fn unreadable_backups(&self, timeline: &str) -> impl Iterator<Item = &BackupId> {
        self.timelines.get(timeline).into_iter().flat_map(|contents| &contents.unreadable)
    }

    fn unreadable_times(&self, timeline: &str) -> impl Iterator<Item = Timestamp> {
        self.unreadable_backups(timeline).filter_map(BackupId::time)
    }

    /// The latest time at which `revision` is known to have still been the cluster's newest.
    pub fn confirmed_until(&self, timeline: &str, revision: i64) -> Option<Timestamp> {
        let backups = self.valid_backups(Some(timeline)).filter(|backup| backup.has_quorum());
        let backups = backups.map(|backup| (backup.snapshot.revision, backup.started_at));
        let recorded = self.checkpoint(timeline).and_then(|checkpoint| checkpoint.confirmed);
        let all = backups.chain(recorded.map(|confirmed| (confirmed.revision, confirmed.at)));
        let times = all.filter(|(at_revision, _)| *at_revision <= revision).map(|(_, at)| at);
        times.filter(|at| !self.is_in_future(*at)).max()
    }

    pub fn deltas(&self) -> impl Iterator<Item = &DeltaName> {
        self.timelines.values().flat_map(|timeline| &timeline.deltas)
    }

    /// Sorted by first revision.
    pub fn deltas_of(&self, timeline: &str) -> std::slice::Iter<'_, DeltaName> {
        self.timelines.get(timeline).map_or(&[][..], |timeline| &timeline.deltas).iter()
    }

    pub fn checkpoint(&self, timeline: &str) -> Option<&Checkpoint> {
        let orphaned = self.orphaned_checkpoints.get(timeline);
        orphaned.or_else(|| self.timelines.get(timeline)?.checkpoint.as_ref())
    }

    /// The cluster's newest timeline that has a checkpoint. It may have nothing else left.
    pub fn last_recorded_timeline(&self, cluster_id: &str) -> Option<&str> {
        let all = self.timelines().chain(self.orphaned_checkpoints.keys().map(String::as_str));
        all.filter(|name| cluster_of(name) == cluster_id && self.checkpoint(name).is_some())
            .max_by_key(|name| number(name))
    }

    /// The IDs of the clusters that were restored from this one, even if its own backups have expired.
    pub fn successors<'a>(&'a self, cluster_id: &'a str) -> impl Iterator<Item = &'a String> {
        self.restores.iter().filter(move |(source, _)| source == cluster_id).map(|(_, new)| new)
    }

    pub fn notes(&self, timeline: &str) -> &Notes {
        static NONE: LazyLock<Notes> = LazyLock::new(Notes::default);
        self.timelines.get(timeline).map_or(&NONE, |timeline| &timeline.notes)
    }

    /// The newest drill since the last known break.
    pub fn last_drill(&self, timeline: &str) -> Option<&PassedDrill> {
        let timelines = self.unbroken_timelines(timeline).into_iter();
        timelines.filter_map(|name| self.notes(name).proved.as_ref()).max_by_key(|drill| drill.at)
    }

    /// The drills of this cluster and of its predecessor that the notes still have: the last of each day, oldest first.
    pub fn passed_drills(&self, timeline: &str) -> Vec<PassedDrill> {
        let notes = self.related_timelines(timeline).into_iter().map(|name| self.notes(name));
        let all = notes.flat_map(|notes| notes.earlier_drills.iter().chain(&notes.proved));
        last_of_each_day(all.cloned().collect())
    }

    /// A failed drill that no passed one has followed, and the timeline whose notes have it.
    pub fn drill_failure<'a>(&'a self, timeline: &'a str) -> Option<(&'a str, &'a Failure)> {
        let passed_at = self.last_drill(timeline).map(|drill| drill.at);
        let timelines = self.unbroken_timelines(timeline).into_iter();
        let failures =
            timelines.filter_map(|name| Some((name, self.notes(name).drill_fails.as_ref()?)));
        failures
            .filter(|(_, failure)| Some(failure.since) > passed_at)
            .max_by_key(|(_, failure)| failure.since)
    }

    /// Looks back to the last known break. Skips timelines without backups, because no prune clears their notes.
    pub fn pruning_failure(&self, timeline: &str) -> Option<&Failure> {
        let mut timelines = self.unbroken_timelines(timeline);
        timelines.retain(|name| self.of_timeline(Some(name)).next().is_some());
        timelines.into_iter().find_map(|name| self.notes(name).pruning_fails.as_ref())
    }

    /// Whether `recover --undo` has abandoned this cluster.
    pub fn is_undone(&self, timeline: &str) -> bool {
        self.notes(timeline).undone.is_some()
    }
}
