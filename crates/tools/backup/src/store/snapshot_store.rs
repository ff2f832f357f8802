//! The interface of a store. Implementations must make each object visible atomically.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use async_trait::async_trait;
use bytes::Bytes;
use jiff::Timestamp;
use quorate_advice::Flag;
use tokio::sync::mpsc;

use super::download::{self, Cache};
use super::options::ObjectLock;
use crate::error::{BackupError, Result};
use crate::policy::RetentionPolicy;

/// The largest object that [`SnapshotStore::observe`] reads, in bytes.
pub(super) const SMALL_OBJECT_MAX: u64 = 1 << 20;

/// A small object as it was when it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    pub bytes: Bytes,
    pub etag: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// Name relative to the store's prefix, `/` between its parts.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// By the store's clock.
    pub modified: Timestamp,
    /// SHA-256 in hexadecimal, if the store keeps it as metadata.
    pub sha256: Option<String>,
    /// Its storage class, if it has to be retrieved from an archive before it can be read. Only a listing sets this.
    pub archive_class: Option<String>,
}

/// The size and hash of a file to upload.
#[derive(Clone, Debug)]
pub struct ObjectFacts {
    /// Size in bytes.
    pub size: u64,
    /// SHA-256 in hexadecimal.
    pub sha256: String,
}

/// A setting that a provider needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredSetting {
    pub flag: Flag,
    pub value: String,
    pub reason: &'static str,
}

/// One of several stores.
#[derive(Clone, Debug)]
pub struct Replica {
    pub store: Arc<dyn SnapshotStore>,
    /// Keep rules that override the common ones.
    pub keep: Option<RetentionPolicy>,
    /// Shared by all clones. `availability` sets and clears it.
    pub(super) unavailable: Arc<AtomicBool>,
    /// How many requests have skipped this store. Shared by all clones.
    pub(super) omissions: Arc<AtomicU64>,
}

impl Replica {
    pub fn new(store: Arc<dyn SnapshotStore>, keep: Option<RetentionPolicy>) -> Self {
        Self { store, keep, unavailable: Arc::default(), omissions: Arc::default() }
    }
}

/// The underlying stores, or the store itself if there is only one. A single store is always available.
pub fn replicas(store: &Arc<dyn SnapshotStore>) -> Vec<Replica> {
    match store.replicas() {
        [] => vec![Replica::new(Arc::clone(store), None)],
        several => several.to_vec(),
    }
}

/// An object store.
#[async_trait]
pub trait SnapshotStore: Send + Sync + std::fmt::Debug {
    /// The store as `s3://bucket/prefix` or `file:///path`, without secrets.
    fn describe(&self) -> String;

    /// The underlying stores. Empty for a single store.
    fn replicas(&self) -> &[Replica] {
        &[]
    }

    /// `None` unless this is a single directory store.
    fn directory(&self) -> Option<&Path> {
        None
    }

    /// How many stores must have a backup for it to succeed.
    fn n_needed(&self) -> usize {
        1
    }

    /// Uploads a file atomically.
    async fn put_file(&self, name: &str, source: &Path, facts: &ObjectFacts) -> Result<()>;

    /// Uploads a small object atomically.
    async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<()>;

    /// Reads a small object. Fails if it is larger than `size_max` bytes.
    async fn get_bytes(&self, name: &str, size_max: u64) -> Result<Bytes>;

    /// Sends an object's bytes, resuming where a connection broke. Stops without an error if the receiver is gone.
    async fn read(&self, name: &str, cache: Cache, chunks: mpsc::Sender<Bytes>) -> Result<()>;

    /// Downloads an object into a new file of mode 0600. The file is not synced, because most are deleted before they
    /// would reach the disk.
    async fn get_file(&self, name: &str, target: &Path) -> Result<()> {
        download::into_file(self, name, target).await
    }

    /// Reads a small object in order to replace it. `None` if it does not exist.
    async fn observe(&self, name: &str) -> Result<Option<Observed>> {
        if self.stat(name).await?.is_none() {
            return Ok(None);
        }
        Ok(Some(Observed { bytes: self.get_bytes(name, SMALL_OBJECT_MAX).await?, etag: None }))
    }

    /// Writes an object only if it has not changed since it was read as `previous`. Returns whether it was written.
    ///
    /// This is atomic only in a store with conditional writes. Elsewhere two writers can both succeed, and only a later read shows
    /// which one was last.
    async fn replace(&self, name: &str, bytes: Bytes, previous: Option<&Observed>) -> Result<bool> {
        if self.observe(name).await?.as_ref() != previous {
            return Ok(false);
        }
        self.put_bytes(name, bytes).await.map(|()| true)
    }

    /// Returns `None` if the object does not exist. With several stores, that requires a response from all of them.
    async fn stat(&self, name: &str) -> Result<Option<StoredObject>>;

    /// Lists all objects, sorted by name. With several stores, those that fail are skipped.
    async fn list(&self) -> Result<Vec<StoredObject>>;

    /// Whether [`SnapshotStore::list`] would return the object, without the cost of a listing.
    async fn is_listed(&self, name: &str) -> Result<bool> {
        Ok(self.stat(name).await?.is_some())
    }

    /// Removes an object. A missing object is not an error.
    async fn delete(&self, name: &str) -> Result<()>;

    /// Locks later backups at least this well, unless the store's URL says otherwise.
    fn require_lock(&self, _lock: Option<ObjectLock>) {}

    /// When the object's lock expires. `None` if it is not locked.
    async fn locked_until(&self, _name: &str) -> Result<Option<Timestamp>> {
        Ok(None)
    }

    /// The settings to change together, according to the provider's responses to earlier writes and to a test request.
    async fn required_settings(&self) -> Vec<RequiredSetting> {
        Vec::new()
    }

    /// The URLs of other stores with backups, in the same bucket or in the directories nearby.
    async fn nearby_stores(&self) -> Vec<String> {
        Vec::new()
    }

    /// Removes unfinished uploads started before `before`, and returns their number. Also removes the store's other leftovers.
    async fn sweep_unfinished(&self, before: Timestamp) -> Result<usize>;
}

/// Rejects a name that could escape the store's prefix.
pub fn check_name(name: &str) -> Result<()> {
    let is_safe = |part: &str| !part.is_empty() && part != "." && part != "..";
    if name.split('/').all(is_safe) && !name.contains('\0') {
        return Ok(());
    }
    Err(BackupError::damaged(format!("object name {name:?} points outside the store")))
}
