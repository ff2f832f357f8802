//! Presents the generations of an overwritten object as one object under its original name.
//!
//! The highest generation is current, unless the original was written since. A process that has listed no generation
//! does that if the original is not full, as after a rejected write or in a copy of the bucket. All others then follow it
//! there.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use jiff::Timestamp;
use tokio::sync::mpsc;

use super::bucket::{Bucket, Detail, Overwrite, Version};
use super::name::{generation_name, generation_prefix, has_generations, parse_generation};
use crate::error::{BackupError, Result, StoreCause};
use crate::store::snapshot_store::{
    ObjectFacts, Observed, RequiredSetting, SnapshotStore, StoredObject,
};
use crate::store::{Cache, ObjectLock};

/// A generation is full at this many versions. Simultaneous writes count as one, so this leaves three uncoordinated
/// agents below 1,000.
pub const VERSIONS_MAX: u32 = 300;
/// The resolution of an object's modification time.
const CLOCK_TICK: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub struct GenerationalStore<B> {
    bucket: B,
    /// The highest generation seen, by original name. An outdated entry leads to a generation that is full or deleted,
    /// or that rejects writes.
    highest: Arc<Mutex<BTreeMap<String, u64>>>,
    /// The originals that were full and superseded. Nobody writes them again, so they need no further read.
    retired: Arc<Mutex<BTreeSet<String>>>,
}

/// The current generation of an object.
struct Current {
    name: String,
    /// `None` if the object does not exist.
    version: Option<Version>,
    /// The generation that will follow it.
    next: u64,
}

impl Current {
    fn n_versions(&self) -> u32 {
        self.version.as_ref().map_or(0, |version| version.number)
    }

    fn is_full(&self) -> bool {
        self.n_versions() >= VERSIONS_MAX
    }

    fn content(&self) -> Option<&Observed> {
        self.version.as_ref()?.content.as_ref()
    }

    /// Whether a write may have failed at the store's own limit. Dell ECS reports that as a plain HTTP 403.
    fn may_be_at_limit(&self, error: &BackupError) -> bool {
        matches!(error, BackupError::Store { retryable: false, cause, .. }
            if self.n_versions() > 0 || *cause == Some(StoreCause::VersionLimit))
    }
}

fn supersedes(generation: &StoredObject, original: Option<&StoredObject>) -> bool {
    original.is_none_or(|original| generation.modified > original.modified)
}

impl<B: Bucket> GenerationalStore<B> {
    pub fn new(bucket: B) -> Self {
        Self { bucket, highest: Arc::default(), retired: Arc::default() }
    }

    #[cfg(test)]
    pub fn bucket(&self) -> &B {
        &self.bucket
    }

    fn highest(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.highest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn retired(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.retired.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_generation(&self, name: &str, generation: u64) {
        let mut highest = self.highest();
        let known = highest.entry(name.to_owned()).or_default();
        *known = generation.max(*known);
    }

    /// Lists generations only when the known one has ended, because a listing costs as much as a write.
    async fn locate(&self, name: &str, detail: Detail) -> Result<Current> {
        let known = self.highest().get(name).copied().unwrap_or_default();
        let current = self.read(name, known, detail).await?;
        if current.version.is_some() && !current.is_full() {
            return Ok(current);
        }
        Ok(self.relocate(name, &current, detail).await?.unwrap_or(current))
    }

    /// `None` if a listing confirms `last`.
    async fn relocate(
        &self,
        name: &str,
        last: &Current,
        detail: Detail,
    ) -> Result<Option<Current>> {
        let known = last.next - 1;
        let mut highest = self.list_highest(name, known).await?;
        if highest < known {
            // The store has been emptied, and the generations may have started again.
            self.retired().remove(name);
            highest = self.list_highest(name, 0).await?;
        }
        if highest == known {
            return Ok(None);
        }
        self.highest().insert(name.to_owned(), highest);
        self.read(name, highest, detail).await.map(Some)
    }

    /// Starts at the generation `first`, so that the store need not pass years of delete markers. 0 if there is none.
    async fn list_highest(&self, name: &str, first: u64) -> Result<u64> {
        let prefix = generation_prefix(name);
        let after = if first > 1 { generation_name(name, first - 1) } else { prefix.clone() };
        let names = self.bucket.names_after(&prefix, &after).await?;
        let generations = names.iter().filter_map(|name| Some(parse_generation(name)?.1));
        Ok(generations.max().unwrap_or_default())
    }

    /// The current generation, assuming that none is above `highest`.
    async fn read(&self, name: &str, highest: u64, detail: Detail) -> Result<Current> {
        let next = highest + 1;
        if highest > 0 {
            let later = generation_name(name, highest);
            let version = self.bucket.read_version(&later, detail).await?;
            let is_current = match &version {
                Some(version) => self.is_superseded(name, &version.object).await?,
                None => true,
            };
            if is_current {
                return Ok(Current { name: later, version, next });
            }
        }
        let version = self.bucket.read_version(name, detail).await?;
        Ok(Current { name: name.to_owned(), version, next })
    }

    /// Whether `generation` is newer than the original `name`.
    async fn is_superseded(&self, name: &str, generation: &StoredObject) -> Result<bool> {
        if self.retired().contains(name) {
            return Ok(true);
        }
        let Some(original) = self.bucket.read_version(name, Detail::Metadata).await? else {
            return Ok(true);
        };
        let is_superseded = supersedes(generation, Some(&original.object));
        if is_superseded && original.number >= VERSIONS_MAX {
            self.retired().insert(name.to_owned());
        }
        Ok(is_superseded)
    }

    async fn current_name(&self, name: &str) -> Result<String> {
        match has_generations(name) {
            true => Ok(self.locate(name, Detail::Metadata).await?.name),
            false => Ok(name.to_owned()),
        }
    }

    async fn write(&self, name: &str, bytes: Bytes, overwrite: Overwrite<'_>) -> Result<bool> {
        let (detail, create) = match overwrite {
            Overwrite::Always => (Detail::Metadata, Overwrite::Always),
            Overwrite::IfUnchanged(_) => (Detail::Content, Overwrite::IfUnchanged(None)),
        };
        let mut current = self.locate(name, detail).await?;
        loop {
            if let Overwrite::IfUnchanged(previous) = overwrite
                && previous.map(|it| &it.bytes) != current.content().map(|it| &it.bytes)
            {
                return Ok(false);
            }
            if current.is_full() {
                break;
            }
            let number = current.n_versions() + 1;
            match self.bucket.write_version(&current.name, bytes.clone(), number, overwrite).await {
                Err(error) if current.may_be_at_limit(&error) => {}
                result => return result,
            }
            let Some(later) = self.relocate(name, &current, detail).await? else { break };
            current = later;
        }
        if current.name == name {
            // The original stays current unless its successor has a later time.
            tokio::time::sleep(CLOCK_TICK).await;
        }
        let next = generation_name(name, current.next);
        let is_written = self.bucket.write_version(&next, bytes, 1, create).await?;
        self.note_generation(name, current.next);
        Ok(is_written)
    }

    /// Keeps the originals, because a process that has just started reads them first.
    async fn delete_old_generations(&self) -> Result<()> {
        if self.highest().values().all(|highest| *highest <= 1) {
            return Ok(());
        }
        let mut previous = BTreeMap::new();
        for object in self.bucket.list().await? {
            let Some((original, _)) = parse_generation(&object.name) else { continue };
            let Some(old) = previous.insert(original, object.name) else { continue };
            match self.bucket.delete(&old).await {
                // A delete marker would be one more version.
                Err(BackupError::Store { cause: Some(StoreCause::VersionLimit), .. }) => {}
                result => result?,
            }
        }
        Ok(())
    }
}

#[async_trait]
impl<B: Bucket> SnapshotStore for GenerationalStore<B> {
    fn describe(&self) -> String {
        self.bucket.describe()
    }

    fn directory(&self) -> Option<&Path> {
        self.bucket.directory()
    }

    async fn put_file(&self, name: &str, source: &Path, facts: &ObjectFacts) -> Result<()> {
        self.bucket.put_file(name, source, facts).await
    }

    async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<()> {
        match has_generations(name) {
            true => self.write(name, bytes, Overwrite::Always).await.map(drop),
            false => self.bucket.put_bytes(name, bytes).await,
        }
    }

    async fn get_bytes(&self, name: &str, size_max: u64) -> Result<Bytes> {
        self.bucket.get_bytes(&self.current_name(name).await?, size_max).await
    }

    async fn read(&self, name: &str, cache: Cache, chunks: mpsc::Sender<Bytes>) -> Result<()> {
        self.bucket.read(&self.current_name(name).await?, cache, chunks).await
    }

    async fn observe(&self, name: &str) -> Result<Option<Observed>> {
        match has_generations(name) {
            true => Ok(self.locate(name, Detail::Content).await?.content().cloned()),
            false => self.bucket.observe(name).await,
        }
    }

    async fn replace(&self, name: &str, bytes: Bytes, previous: Option<&Observed>) -> Result<bool> {
        match has_generations(name) {
            true => self.write(name, bytes, Overwrite::IfUnchanged(previous)).await,
            false => self.bucket.replace(name, bytes, previous).await,
        }
    }

    async fn stat(&self, name: &str) -> Result<Option<StoredObject>> {
        if !has_generations(name) {
            return self.bucket.stat(name).await;
        }
        let version = self.locate(name, Detail::Metadata).await?.version;
        Ok(version.map(|version| StoredObject { name: name.to_owned(), ..version.object }))
    }

    async fn list(&self) -> Result<Vec<StoredObject>> {
        let (mut objects, mut highest) = (Vec::new(), BTreeMap::new());
        for object in self.bucket.list().await? {
            match parse_generation(&object.name) {
                Some((name, generation)) => drop(highest.insert(name, (generation, object))),
                None => objects.push(object),
            }
        }
        for (name, (generation, object)) in highest {
            self.note_generation(&name, generation);
            let object = StoredObject { name, ..object };
            match objects.binary_search_by(|other| other.name.cmp(&object.name)) {
                Ok(at) if supersedes(&object, objects.get(at)) => objects[at] = object,
                Ok(_) => {}
                Err(at) => objects.insert(at, object),
            }
        }
        Ok(objects)
    }

    async fn delete(&self, name: &str) -> Result<()> {
        debug_assert!(!has_generations(name), "a later generation of {name} would remain");
        self.bucket.delete(name).await
    }

    fn require_lock(&self, lock: Option<ObjectLock>) {
        self.bucket.require_lock(lock);
    }

    async fn locked_until(&self, name: &str) -> Result<Option<Timestamp>> {
        self.bucket.locked_until(&self.current_name(name).await?).await
    }

    async fn required_settings(&self) -> Vec<RequiredSetting> {
        self.bucket.required_settings().await
    }

    async fn nearby_stores(&self) -> Vec<String> {
        self.bucket.nearby_stores().await
    }

    async fn sweep_unfinished(&self, before: Timestamp) -> Result<usize> {
        if let Err(error) = self.delete_old_generations().await {
            tracing::debug!(%error, "cannot delete old generations");
        }
        self.bucket.sweep_unfinished(before).await
    }
}
