//! A store in memory, with outages, damage, an archive and versions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use async_trait::async_trait;
use bytes::Bytes;
use jiff::Timestamp;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::script::Corruption;
use crate::error::{BackupError, Result};
use crate::store::Cache;
use crate::store::generations::{Bucket, Detail, GenerationalStore, Overwrite, Version};
use crate::store::{ObjectFacts, SnapshotStore, StoredObject};

pub type MemoryStore = GenerationalStore<MemoryBucket>;

/// Clones share their contents.
#[derive(Clone, Debug, Default)]
pub struct MemoryBucket(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
pub struct Contents {
    pub objects: BTreeMap<String, (Bytes, Timestamp)>,
    /// How many more writes succeed before every request fails.
    pub outage_after: Option<usize>,
    pub archived: BTreeSet<String>,
    pub is_denied: bool,
    pub now: Timestamp,
    pub versioning: Option<Versioning>,
}

/// No version is ever removed, as under a default retention.
#[derive(Debug)]
pub struct Versioning {
    /// The versions and delete markers of each name.
    pub counts: BTreeMap<String, u32>,
    /// The metadata of each current version.
    numbers: BTreeMap<String, u32>,
    pub limit: u32,
    pub may_delete: bool,
    /// The time for which an agent sleeps passes in the bucket too.
    since: Instant,
}

impl Default for Versioning {
    fn default() -> Self {
        let (counts, numbers) = Default::default();
        Self { counts, numbers, limit: u32::MAX, may_delete: true, since: Instant::now() }
    }
}

impl Versioning {
    /// `number` is `None` for a delete marker.
    fn add(&mut self, name: &str, number: Option<u32>) -> Result<()> {
        let count = self.counts.entry(name.to_owned()).or_default();
        if *count >= self.limit || (number.is_none() && !self.may_delete) {
            return Err(BackupError::store_failure("memory".to_owned(), "access denied"));
        }
        *count += 1;
        self.numbers.extend(number.map(|number| (name.to_owned(), number)));
        Ok(())
    }
}

impl MemoryStore {
    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.bucket().0.lock().expect("not poisoned")
    }

    /// Damages one object and returns its name. Pins are never chosen, because a deleted pin looks like an
    /// operator's `unpin`.
    pub fn damage(&self, pick: usize, how: Corruption) -> Option<String> {
        let Contents { objects, now, .. } = &mut *self.contents();
        let names: Vec<_> = objects.keys().filter(|name| !name.ends_with(".pin")).collect();
        let name = names[pick.checked_rem(names.len())?].clone();
        let mut bytes = objects.remove(&name)?.0.to_vec();
        let middle = bytes.len() / 2;
        match how {
            Corruption::FlipByte => *bytes.get_mut(middle)? ^= 1,
            Corruption::Truncate => bytes.truncate(middle),
            Corruption::Delete => return Some(name),
        }
        objects.insert(name.clone(), (bytes.into(), *now));
        Some(name)
    }
}

impl MemoryBucket {
    fn request(&self, is_write: bool) -> Result<MutexGuard<'_, Contents>> {
        let mut contents = self.0.lock().expect("not poisoned");
        if contents.is_denied {
            return Err(BackupError::store_failure(self.describe(), "access denied"));
        }
        match &mut contents.outage_after {
            Some(0) => return Err(BackupError::store_outage(self.describe(), "outage")),
            Some(n_left) => *n_left -= usize::from(is_write),
            None => {}
        }
        Ok(contents)
    }
}

impl Contents {
    fn listed(&self, (name, (bytes, modified)): (&String, &(Bytes, Timestamp))) -> StoredObject {
        let archive_class = self.archived.contains(name).then(|| "GLACIER".to_owned());
        StoredObject {
            name: name.clone(),
            size: bytes.len() as u64,
            modified: *modified,
            sha256: None,
            archive_class,
        }
    }
}

#[async_trait]
impl Bucket for MemoryBucket {
    async fn read_version(&self, name: &str, detail: Detail) -> Result<Option<Version>> {
        let Some(object) = self.stat(name).await? else { return Ok(None) };
        let content = if detail == Detail::Content { self.observe(name).await? } else { None };
        let number = self.request(false)?.versioning.as_ref().map_or(0, |it| it.numbers[name]);
        Ok(Some(Version { object, number, content }))
    }

    async fn write_version(
        &self,
        name: &str,
        bytes: Bytes,
        number: u32,
        overwrite: Overwrite<'_>,
    ) -> Result<bool> {
        if let Overwrite::IfUnchanged(previous) = overwrite
            && self.observe(name).await?.as_ref() != previous
        {
            return Ok(false);
        }
        let contents = &mut *self.request(true)?;
        let mut now = contents.now;
        if let Some(versioning) = &mut contents.versioning {
            versioning.add(name, Some(number))?;
            now += versioning.since.elapsed();
        }
        contents.objects.insert(name.to_owned(), (bytes, now));
        Ok(true)
    }

    async fn names_after(&self, prefix: &str, after: &str) -> Result<Vec<String>> {
        let is_listed = |name: &&String| name.starts_with(prefix) && name.as_str() > after;
        Ok(self.request(false)?.objects.keys().filter(is_listed).cloned().collect())
    }
}

#[async_trait]
impl SnapshotStore for MemoryBucket {
    fn describe(&self) -> String {
        "memory".to_owned()
    }

    async fn put_file(&self, name: &str, source: &Path, _: &ObjectFacts) -> Result<()> {
        let bytes = std::fs::read(source).map_err(BackupError::io("read", source))?;
        self.put_bytes(name, bytes.into()).await
    }

    async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.write_version(name, bytes, 1, Overwrite::Always).await.map(drop)
    }

    async fn get_bytes(&self, name: &str, _: u64) -> Result<Bytes> {
        let contents = self.request(false)?;
        if contents.archived.contains(name) {
            return Err(BackupError::store_failure(self.describe(), "InvalidObjectState"));
        }
        let found = contents.objects.get(name).map(|(bytes, _)| bytes.clone());
        found.ok_or_else(|| BackupError::NotFound { what: format!("{name} not found") })
    }

    async fn read(&self, name: &str, _: Cache, chunks: mpsc::Sender<Bytes>) -> Result<()> {
        let _ = chunks.send(self.get_bytes(name, u64::MAX).await?).await;
        Ok(())
    }

    async fn stat(&self, name: &str) -> Result<Option<StoredObject>> {
        let contents = self.request(false)?;
        Ok(contents.objects.get_key_value(name).map(|object| contents.listed(object)))
    }

    async fn list(&self) -> Result<Vec<StoredObject>> {
        let contents = self.request(false)?;
        Ok(contents.objects.iter().map(|object| contents.listed(object)).collect())
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let contents = &mut *self.request(true)?;
        if let Some(versioning) = &mut contents.versioning {
            versioning.add(name, None)?;
        }
        contents.objects.remove(name);
        Ok(())
    }

    async fn sweep_unfinished(&self, _: Timestamp) -> Result<usize> {
        Ok(0)
    }
}
