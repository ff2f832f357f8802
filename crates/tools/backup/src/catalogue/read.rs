//! Builds the catalogue from a store's listing. An unreadable object is reported, and does not prevent the
//! others from being read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{OptionFuture, join_all};
use jiff::{SignedDuration, Timestamp};

use super::contents::{Catalogue, Timeline};
use super::index::{Index, UNINDEXED_MAX, is_index};
use crate::catalogue::notes::{Notes, notes_object};
use crate::catalogue::quarantine::{Quarantine, delta_marker, quarantine_object, read_quarantine};
use crate::error::{BackupError, Result};
use crate::format::backup_id::{BackupId, ObjectKind, object_kind};
use crate::format::checkpoint::{Checkpoint, checkpoint_object};
use crate::format::delta::DeltaName;
use crate::format::import_facts::is_imported;
use crate::format::lease::{Holder, lease_object};
use crate::format::manifest::{MANIFEST_SIZE_MAX, Manifest};
use crate::format::pin::Pin;
use crate::format::timeline_name::{cluster_of, number, policy_object};
use crate::store::{
    ReadAhead, Replica, SnapshotStore, StoredObject, repeat_if_damaged, unreadable_directory,
};

/// The largest checkpoint or lease that is read, in bytes.
const STATE_SIZE_MAX: u64 = 64 << 10;
/// An older lease does not show that its cluster is running.
pub(super) const LEASE_AGE_MAX: SignedDuration = SignedDuration::from_mins(5);
/// How long one of several stores may delay the reading of a status object.
const COPY_TIMEOUT: Duration = Duration::from_secs(8);

/// The size of every listed object, by name.
type Sizes<'a> = BTreeMap<&'a str, u64>;

impl Catalogue {
    pub async fn read(store: &dyn SnapshotStore) -> Result<Self> {
        Self::read_as_of(store, Timestamp::now()).await
    }

    /// For a command that needs backups. If there are none, the error names the nearby stores that have some.
    pub async fn read_expecting_backups(store: &dyn SnapshotStore) -> Result<Self> {
        let catalogue = Self::read(store).await?;
        if catalogue.is_empty() && catalogue.timelines.is_empty() {
            return Err(BackupError::EmptyStore { others: store.nearby_stores().await });
        }
        Ok(catalogue)
    }

    /// Dates in the store are compared with `now`.
    pub async fn read_as_of(store: &dyn SnapshotStore, now: Timestamp) -> Result<Self> {
        let n_omissions = Vec::from_iter(store.replicas().iter().map(Replica::n_omissions));
        let objects = store.list().await?;
        let sizes: Sizes<'_> =
            objects.iter().map(|object| (object.name.as_str(), object.size)).collect();
        let size_bytes = sizes.values().sum();
        let mut catalogue = Self { read_at: now, size_bytes, ..Self::default() };
        let with_manifest = catalogue.read_manifests(store, &objects, &sizes).await?;
        for object in &objects {
            if let Some(delta) = DeltaName::parse(&object.name, object.size) {
                let timeline = catalogue.timelines.entry(delta.timeline().to_owned()).or_default();
                timeline.tip = timeline.tip.max(delta.last);
                let marker = delta_marker(&object.name);
                if sizes.contains_key(marker.as_str()) {
                    let reason = format!("its checksum was wrong; delete {marker} to try it again");
                    catalogue.damaged.push((delta.object, reason));
                } else {
                    timeline.deltas.push(delta);
                }
            } else if let ObjectKind::Snapshot(id) = object_kind(&object.name) {
                if is_own(&object.name) && !with_manifest.contains(&id) {
                    catalogue.unfinished.push(object.clone());
                }
            } else if let Some(directory) = unreadable_directory(&object.name) {
                let timeline = directory.split('/').next().unwrap_or(directory);
                catalogue.timelines.entry(timeline.to_owned()).or_default();
                let reason = format!("unreadable: directory {directory}: permission denied");
                catalogue.damaged.push((directory.to_owned(), reason));
            }
            catalogue.pins.extend(Pin::parse(&object.name));
            catalogue
                .archived
                .extend(object.archive_class.clone().map(|class| (object.name.clone(), class)));
        }
        catalogue.backups.sort_by(|a, b| (a.started_at, &a.id).cmp(&(b.started_at, &b.id)));
        let read = |(name, timeline)| Timeline::read_state(timeline, store, name, &sizes);
        let timelines = catalogue.timelines.iter_mut().map(|(name, it)| (name.as_str(), it));
        let quarantines = ReadAhead::new(timelines, |_| 0, read).finish().await?;
        catalogue.quarantine.extend(quarantines.into_iter().flatten());
        for backup in &catalogue.backups {
            if let Some(what) = catalogue.quarantine.get(&backup.id) {
                catalogue.damaged.push((backup.object(), what.clone()));
            }
        }
        for timeline in catalogue.timelines_with_orphaned_checkpoint(&sizes) {
            let checkpoint = newest_checkpoint(store, &checkpoint_object(&timeline)).await;
            catalogue
                .orphaned_checkpoints
                .extend(checkpoint.map(|checkpoint| (timeline, checkpoint)));
        }
        Box::pin(catalogue.read_succession(store, &objects)).await?;
        let mut replicas = store.replicas().iter().zip(n_omissions);
        catalogue.omitted_store = replicas.position(|(replica, n)| replica.n_omissions() != n);
        Ok(catalogue)
    }

    /// Fails if one of several stores was left out, because it may have data that the others lack. It does not help
    /// that the store responds by now.
    pub async fn require_all_stores(&self, store: &dyn SnapshotStore) -> Result<()> {
        let Some(replica) = self.omitted_store.and_then(|index| store.replicas().get(index)) else {
            return Ok(());
        };
        // The store's own error says more, unless it takes a timeout to get it.
        if !replica.is_unavailable() {
            replica.store.list().await?;
        }
        let what = "it could not be read, and may have newer data than the other stores";
        Err(BackupError::store_outage(replica.store.describe(), what))
    }

    /// Reads what tells which of several clusters is current. That includes the notes of pruned timelines, which may
    /// link two clusters that remain, or show that a survivor's cluster has been replaced.
    async fn read_succession(
        &mut self,
        store: &dyn SnapshotStore,
        objects: &[StoredObject],
    ) -> Result<()> {
        let has_several = self.current_timelines().len() > 1;
        for object in objects {
            let Some((directory, _)) = object.name.split_once('/') else { continue };
            if object.name == notes_object(directory) {
                let Notes { successors, replaced_by, is_copy, .. } =
                    match self.timelines.get(directory) {
                        Some(timeline) => timeline.notes.clone(),
                        None => Notes::read(store, directory).await?,
                    };
                let source = cluster_of(directory);
                self.copies.extend(is_copy.then(|| source.to_owned()));
                self.restores.extend(successors.into_iter().map(|new| (source.to_owned(), new)));
                self.recoveries.extend(replaced_by.into_iter().map(|new| (source.to_owned(), new)));
            } else if object.name == policy_object(directory) {
                self.policies.insert(directory.to_owned());
            } else if object.name == lease_object(directory) {
                self.leases_written_at.insert(directory.to_owned(), object.modified);
                if has_several
                    && self.read_at.duration_since(object.modified) <= LEASE_AGE_MAX
                    && let Ok(bytes) = store.get_bytes(&object.name, STATE_SIZE_MAX).await
                    && Holder::decode(&bytes).is_some_and(|holder| holder.has_quorum())
                {
                    self.leases.insert(directory.to_owned(), object.modified);
                }
            }
        }
        Ok(())
    }

    /// The timelines that have no backups or deltas left, but hold their cluster's newest checkpoint.
    fn timelines_with_orphaned_checkpoint(&self, sizes: &Sizes<'_>) -> Vec<String> {
        let suffix = checkpoint_object("");
        let newest = self.current_timelines().into_iter().filter_map(|current| {
            let all = sizes.keys().filter_map(|name| name.strip_suffix(&suffix));
            all.filter(|name| {
                cluster_of(name) == cluster_of(current) && number(name) <= number(current)
            })
            .max_by_key(|name| number(name))
        });
        newest.filter(|name| !self.timelines.contains_key(*name)).map(str::to_owned).collect()
    }

    /// Returns the IDs of all backups that have a manifest, readable or not.
    async fn read_manifests<'a>(
        &mut self,
        store: &dyn SnapshotStore,
        objects: &'a [StoredObject],
        sizes: &Sizes<'_>,
    ) -> Result<BTreeSet<BackupId>> {
        let mut index = Index::default();
        let indexes = objects.iter().filter(|object| is_index(&object.name));
        let mut reads = ReadAhead::new(indexes, |it| it.size, |it| Index::read(store, &it.name));
        while let Some(other) = reads.next().await {
            index.merge(other);
        }
        // Each entry: the backup's ID, its manifest object, and the index's cached copy, if any.
        let mut manifests = Vec::new();
        let mut with_manifest = BTreeSet::new();
        for object in objects {
            let ObjectKind::Manifest(id) = object_kind(&object.name) else { continue };
            // Even a manifest that was moved away keeps its snapshot from being pruned as unfinished.
            with_manifest.insert(id.clone());
            if is_own(&object.name) {
                manifests.push((id, object, index.take(object)));
            }
        }
        let read = |(id, object, copy): (_, &'a StoredObject, _)| async move {
            match copy {
                Some(copy) => (id, Ok(copy), object, true),
                None => {
                    let read = repeat_if_damaged(|_| read_manifest(store, &object.name)).await;
                    (id, read, object, false)
                }
            }
        };
        let mut reads = ReadAhead::new(manifests, |(_, object, _)| object.size, read);
        while let Some((id, read, object, is_indexed)) = reads.next().await {
            match read {
                Ok(manifest) => self.add(manifest, object.clone(), is_indexed, sizes),
                // Another agent has pruned it since the listing.
                Err(BackupError::NotFound { .. }) => {}
                Err(error) if error.is_unreadable_object() => {
                    // The manifest is unreadable, but its object name still shows that the timeline exists and
                    // has reached the revision in the name.
                    if let [directory, _] = object.name.split('/').collect::<Vec<_>>()[..] {
                        let timeline = self.timelines.entry(directory.to_owned()).or_default();
                        timeline.tip = timeline.tip.max(id.revision());
                        timeline.unreadable.push(id);
                    }
                    let reason = match error {
                        BackupError::Integrity { .. } => error.to_string(),
                        _ => format!("unreadable: {error}"),
                    };
                    self.damaged.push((object.name.clone(), reason));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(with_manifest)
    }

    /// Files a manifest under `backups`, or under `incomplete` if its snapshot is missing or truncated.
    fn add(
        &mut self,
        manifest: Manifest,
        object: StoredObject,
        is_indexed: bool,
        sizes: &Sizes<'_>,
    ) {
        let timeline = self.timelines.entry(manifest.cluster_id.clone()).or_default();
        if manifest.is_valid_backup() {
            timeline.tip = timeline.tip.max(manifest.snapshot.revision);
        }
        if timeline.origin.is_none() {
            timeline.origin = manifest.lineage.as_ref().and_then(|lineage| lineage.origin.clone());
        }
        if let Some(what) = damage(&manifest, sizes) {
            self.damaged.push((object.name, what));
            self.incomplete.push(manifest);
            return;
        }
        timeline.n_unindexed += usize::from(!is_indexed);
        self.objects.insert(manifest.id.clone(), object);
        self.backups.push(manifest);
    }

    /// Reads a timeline's notes from the store again, so that an update does not start from a stale copy.
    pub async fn fresh_notes(&self, store: &dyn SnapshotStore, timeline: &str) -> Notes {
        if let Ok(Some(_)) = store.stat(&notes_object(timeline)).await
            && let Ok(notes) = Notes::read(store, timeline).await
        {
            return notes;
        }
        self.notes(timeline).clone()
    }

    /// Records that the cluster `new_id` was restored from `timeline`. An imported file is no cluster, and has no successor.
    pub async fn record_successor(
        &self,
        store: &dyn SnapshotStore,
        timeline: &str,
        new_id: String,
    ) -> Result<()> {
        if is_imported(timeline) {
            return Ok(());
        }
        let mut notes = self.fresh_notes(store, timeline).await;
        notes.add_successor(new_id);
        notes.write(store, timeline).await
    }

    /// Records that the cluster `new_id` is a copy, before its first backup would show that it descends from the original.
    pub async fn record_copy(&self, store: &dyn SnapshotStore, new_id: &str) -> Result<()> {
        Notes { is_copy: true, ..self.fresh_notes(store, new_id).await }.write(store, new_id).await
    }

    /// Rewrites a timeline's index if it lacks many manifests. Without an index everything works, only slower.
    pub async fn refresh_index(&self, store: &dyn SnapshotStore, timeline: &str) {
        if self.timelines.get(timeline).is_none_or(|contents| contents.n_unindexed < UNINDEXED_MAX)
        {
            return;
        }
        let mut index = Index::default();
        for backup in self.of_timeline(Some(timeline)) {
            if let Some(object) = self.objects.get(&backup.id) {
                index.add(object, backup);
            }
        }
        if let Err(error) = index.write(store, timeline).await {
            tracing::warn!(%error, "cannot write the index");
        }
    }
}

impl Timeline {
    /// Reads the notes and the checkpoint, and returns the damaged backups. Call after the listing, so that the checkpoint
    /// is at least as new as the listed deltas.
    async fn read_state(
        &mut self,
        store: &dyn SnapshotStore,
        name: &str,
        sizes: &Sizes<'_>,
    ) -> Result<Quarantine> {
        self.deltas.sort();
        let is_listed = |object: &str| sizes.contains_key(object);
        let checkpoint = checkpoint_object(name);
        let notes = is_listed(&notes_object(name)).then(|| Notes::read(store, name));
        let checkpoint = is_listed(&checkpoint).then(|| newest_checkpoint(store, &checkpoint));
        let quarantine = is_listed(&quarantine_object(name)).then(|| read_quarantine(store, name));
        let (notes, checkpoint, quarantine) = tokio::join!(
            OptionFuture::from(notes),
            OptionFuture::from(checkpoint),
            OptionFuture::from(quarantine)
        );
        self.notes = notes.transpose()?.unwrap_or_default();
        self.checkpoint = checkpoint.flatten();
        Ok(quarantine.unwrap_or_default())
    }
}

/// A backup's objects are directly in their timeline's directory. At another depth, they belong to a store above or below this one.
fn is_own(name: &str) -> bool {
    name.matches('/').count() == 1
}

/// Every store's copy of a status object, with its modification time. A store that rejects writes keeps an old one.
///
/// # Errors
/// No store responds.
pub(super) async fn read_copies(
    store: &dyn SnapshotStore,
    object: &str,
) -> Result<Vec<(Timestamp, Bytes)>> {
    let available = store.replicas().iter().filter(|replica| !replica.is_unavailable());
    let reads = available.map(|replica| read_copy(replica.store.as_ref(), object));
    let reads = Vec::from_iter(reads.map(|read| tokio::time::timeout(COPY_TIMEOUT, read)));
    let results = join_all(reads).await;
    let copies: Vec<_> = results.into_iter().flatten().filter_map(Result::ok).collect();
    if copies.is_empty() {
        return read_copy(store, object).await.map(Vec::from_iter);
    }
    Ok(copies.into_iter().flatten().collect())
}

async fn read_copy(store: &dyn SnapshotStore, object: &str) -> Result<Option<(Timestamp, Bytes)>> {
    let Some(stored) = store.stat(object).await? else { return Ok(None) };
    Ok(Some((stored.modified, store.get_bytes(object, STATE_SIZE_MAX).await?)))
}

/// Reads every store's copy, because a store that rejects writes keeps an old one.
async fn newest_checkpoint(store: &dyn SnapshotStore, object: &str) -> Option<Checkpoint> {
    let available = store.replicas().iter().filter(|replica| !replica.is_unavailable());
    let mut stores: Vec<_> = available.map(|replica| replica.store.as_ref()).collect();
    if stores.is_empty() {
        stores.push(store);
    }
    let reads = stores.into_iter().map(|store| store.get_bytes(object, STATE_SIZE_MAX));
    let copies = join_all(reads).await.into_iter().flatten();
    let copies = copies.filter_map(|bytes| serde_json::from_slice::<Checkpoint>(&bytes).ok());
    copies.min_by_key(|copy| {
        Reverse(copy.confirmed.map(|confirmed| (confirmed.revision, confirmed.at)))
    })
}

/// Detects a missing or truncated snapshot from the store listing.
fn damage(manifest: &Manifest, sizes: &Sizes<'_>) -> Option<String> {
    let (object, stored) = (&manifest.snapshot.object, manifest.snapshot.object_bytes());
    match sizes.get(object.as_str()) {
        None => Some(format!("snapshot {object} is missing")),
        Some(size) if *size != stored => {
            Some(format!("snapshot {object} has {size} bytes, {stored} were stored"))
        }
        Some(_) => None,
    }
}

async fn read_manifest(store: &dyn SnapshotStore, name: &str) -> Result<Manifest> {
    let bytes = match store.get_bytes(name, MANIFEST_SIZE_MAX).await {
        Ok(bytes) => bytes,
        Err(error) => {
            return match store.stat(name).await {
                Ok(None) => Err(BackupError::NotFound { what: format!("{name} is gone") }),
                _ => Err(error),
            };
        }
    };
    let manifest = Manifest::decode(name, &bytes)?;
    // A manifest that was moved or copied would lead prune and restore to the wrong objects.
    if manifest.object() != name {
        return Err(BackupError::damaged(format!("manifest {name} belongs to {}", manifest.id)));
    }
    Ok(manifest)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::store::{DirectoryStore, MultiStore};

    #[tokio::test]
    async fn a_store_that_was_left_out_counts_although_it_is_back() {
        let directory = tempfile::tempdir().unwrap();
        let [near, far] = ["near", "far"].map(|name| directory.path().join(name));
        let replicas =
            [&near, &far].map(|root| Replica::new(Arc::new(DirectoryStore::new(root)), None));
        let both = MultiStore::new(Vec::from(replicas), 1);
        std::fs::write(&far, "not a directory").unwrap();
        let partial = Catalogue::read(&both).await.unwrap();
        std::fs::remove_file(&far).unwrap();
        let error = partial.require_all_stores(&both).await.unwrap_err().to_string();
        assert!(error.contains("may have newer data"), "{error}");
        Catalogue::read(&both).await.unwrap().require_all_stores(&both).await.unwrap();
    }
}
