//! The alternative engine: sled 0.34.7 with safeguards. All uses of sled are in this file.
//!
//! Unmodified, sled 0.34.7 can lose flushed data in a power loss, and it has no snapshots. The safeguards (measurements
//! in `docs/adr/0002-state-engine.md`):
//! 1. `quorate-sled-sync` replaces sled's weak sync with `fdatasync`. Every open verifies this, and fails otherwise.
//! 2. Values are split into chunks, so that no page grows large enough for sled to move it to a file that it never
//!    syncs.
//! 3. Files that sled does not sync when it creates a database are synced here. sled panics on damaged files, so
//!    callers of `open` catch panics.
//! 4. An unfinished sled snapshot, left by a crash during an open, is removed first. It would make the next open fail.
//! 5. sled's flush thread is disabled. Only the backend triggers flushes.
//! 6. A view keeps the old value of every row that changes during its lifetime.
//!
//! An *item* is the stored form of a row's value. See `sled_item.rs` for the layout of sled's single tree.

use super::engine::{Change, Durability, Engine, EngineSizes, EngineView, RowVisitor};
use super::sled_item::{CHUNK_BYTES, Item, chunk_key, item_key};
use super::undo::Undo;
use super::{EngineError, Keyspace};
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_files::{OwnerOnly, sync_directory};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Metadata key: the format version.
const FORMAT_VERSION_KEY: &[u8] = b"\0format_version";
/// Metadata key: total bytes of keys and values.
const IN_USE_KEY: &[u8] = b"\0in_use_bytes";
/// Metadata key: the latest stamp. A stamp is a unique number that identifies the chunks of one value.
const STAMP_KEY: &[u8] = b"\0stamp";
/// Metadata key: the number of opens. Written at every open, so that the check of sled's sync has something to flush.
const OPENS_KEY: &[u8] = b"\0opens";
/// The first version.
const FORMAT_VERSION: u64 = 1;
/// Set with the first row of an optional keyspace, so that older releases do not silently ignore it.
const FORMAT_VERSION_WITH_OPTIONAL: u64 = 2;

/// Rows that a pinned view reads at a time, between checks of its undo rows.
const SCAN_ROWS: usize = 256;

/// How long an open waits for the lock of a database that is being closed, and how often it retries.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_INTERVAL: Duration = Duration::from_millis(10);

/// Options for opening a sled database.
#[derive(Clone, Copy, Debug)]
pub struct SledOptions {
    /// Size of the page cache, in bytes. sled treats it as a hint.
    pub cache_bytes: usize,
    /// False turns every sync into a no-op, for all sled databases in the process (`--unsafe-no-fsync`).
    pub syncs: bool,
}

pub struct SledEngine {
    store: Arc<Store>,
}

struct Store {
    database: sled::Db,
    in_use: AtomicU64,
    total: AtomicU64,
    /// The number of commits so far. Locked during a commit, and briefly by code that must exclude commits.
    commits: Mutex<u64>,
    stamp: AtomicU64,
    /// The saved old rows of each pinned view.
    undos: Mutex<Vec<Weak<Undo>>>,
}

impl SledEngine {
    /// Creates a new database in directory `path`.
    pub fn create(path: &Path, options: SledOptions) -> Result<Self, EngineError> {
        fs::DirBuilder::new().owner_only().create(path)?;
        let engine = Self::start(path, options)?;
        engine.store.write_metadata(FORMAT_VERSION_KEY, FORMAT_VERSION)?;
        engine.verify_syncs(0)?;
        sync_tree(path)?;
        Ok(engine)
    }

    /// Opens the database in directory `path`.
    pub fn open(path: &Path, options: SledOptions) -> Result<Self, EngineError> {
        if !path.join("conf").exists() || !path.join("db").exists() {
            return Err(EngineError::Corrupt("the directory lacks sled's files".to_owned()));
        }
        remove_unfinished_snapshots(path)?;
        let engine = Self::start(path, options)?;
        let store = &engine.store;
        match store.metadata_value(FORMAT_VERSION_KEY)? {
            Some(FORMAT_VERSION | FORMAT_VERSION_WITH_OPTIONAL) => {}
            Some(version) => {
                let found = format!(
                    "format version {version}, but this version supports up to {FORMAT_VERSION_WITH_OPTIONAL}"
                );
                return Err(EngineError::Foreign(found));
            }
            None => return Err(EngineError::Foreign("a sled database of another program".into())),
        }
        store
            .in_use
            .store(store.metadata_value(IN_USE_KEY)?.unwrap_or_default(), Ordering::Relaxed);
        store.stamp.store(store.metadata_value(STAMP_KEY)?.unwrap_or_default(), Ordering::Relaxed);
        engine.verify_syncs(store.metadata_value(OPENS_KEY)?.unwrap_or_default())?;
        Ok(engine)
    }

    fn start(path: &Path, options: SledOptions) -> Result<Self, EngineError> {
        if !options.syncs {
            quorate_sled_sync::skip_syncs();
        }
        let config = sled::Config::new()
            .path(path)
            .cache_capacity(options.cache_bytes as u64)
            .flush_every_ms(None);
        let database = open_when_free(&config)?;
        let store = Store {
            total: AtomicU64::new(database.size_on_disk().map_err(sled_error)?),
            database,
            in_use: AtomicU64::new(0),
            commits: Mutex::new(0),
            stamp: AtomicU64::new(0),
            undos: Mutex::default(),
        };
        Ok(SledEngine { store: Arc::new(store) })
    }

    /// Flushes a write and verifies that the flush used the replacement sync.
    fn verify_syncs(&self, n_opens: u64) -> Result<(), EngineError> {
        let before = quorate_sled_sync::n_syncs();
        self.store.write_metadata(OPENS_KEY, n_opens + 1)?;
        self.store.database.flush().map_err(sled_error)?;
        if quorate_sled_sync::IS_NEEDED && quorate_sled_sync::n_syncs() == before {
            let message =
                "this build of the program does not sync sled's writes; use --storage-engine=redb";
            return Err(EngineError::Other(message.to_owned()));
        }
        Ok(())
    }
}

/// Opens a database, waiting briefly for its lock. sled's threads can keep the lock for a while after this process, or
/// one that just exited, has closed the database.
fn open_when_free(config: &sled::Config) -> Result<sled::Db, EngineError> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match config.open().map_err(sled_error) {
            Err(EngineError::InUse) if Instant::now() < deadline => {
                std::thread::sleep(LOCK_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

/// Removes sled snapshots that a crash left unfinished. sled writes them as `snap.N.generating` and renames them once
/// synced, but the next open treats such a file as the newest snapshot and reports corruption.
fn remove_unfinished_snapshots(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if path.extension().is_some_and(|suffix| suffix == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Syncs a new database's files, its directory and its parent directory. Also makes the files private to their owner.
fn sync_tree(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let file = fs::File::open(&path)?;
        if file.metadata()?.is_file() {
            quorate_files::protect(&file)?;
        }
        file.sync_all()?;
    }
    sync_directory(path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

impl Engine for SledEngine {
    fn commit(&self, changes: &[Change], durability: Durability) -> Result<(), EngineError> {
        let store = &self.store;
        let mut commits = store.commits.lock();
        let undos: Vec<_> = {
            let mut undos = store.undos.lock();
            undos.retain(|undo| undo.strong_count() > 0);
            undos.iter().filter_map(Weak::upgrade).collect()
        };
        let mut batch = sled::Batch::default();
        let mut in_use = store.in_use.load(Ordering::Relaxed);
        for change in changes {
            let tree_key = item_key(change.keyspace, &change.key);
            let old = store.database.get(&tree_key).map_err(sled_error)?;
            if !undos.is_empty() {
                let value = match &old {
                    Some(old) => Some(store.resolve(change.keyspace, &change.key, old)?),
                    None => None,
                };
                undos.iter().for_each(|undo| undo.save(change, value.as_ref()));
            }
            if let Some(old) = &old {
                in_use -= (change.key.len() + Item::read(old)?.length()) as u64;
                remove_chunks(&mut batch, change, old)?;
            }
            match &change.value {
                Some(value) => {
                    in_use += (change.key.len() + value.len()) as u64;
                    store.insert(&mut batch, tree_key, change, value);
                }
                None => batch.remove(tree_key),
            }
        }
        if changes.last().is_some_and(|last| last.keyspace.is_optional()) {
            batch.insert(FORMAT_VERSION_KEY, &FORMAT_VERSION_WITH_OPTIONAL.to_be_bytes());
        }
        batch.insert(IN_USE_KEY, &in_use.to_be_bytes());
        batch.insert(STAMP_KEY, &store.stamp.load(Ordering::Relaxed).to_be_bytes());
        store.database.apply_batch(batch).map_err(sled_error)?;
        if durability == Durability::Synced {
            store.database.flush().map_err(sled_error)?;
            let total = store.database.size_on_disk().map_err(sled_error)?;
            store.total.store(total, Ordering::Relaxed);
        }
        store.in_use.store(in_use, Ordering::Relaxed);
        *commits += 1;
        Ok(())
    }

    fn latest(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        let commit = *self.store.commits.lock();
        Ok(Arc::new(LatestView { store: self.store.clone(), commit }))
    }

    fn pin(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        let commits = self.store.commits.lock();
        let view = PinnedView::begin(&self.store);
        drop(commits);
        Ok(Arc::new(view))
    }

    fn sizes(&self) -> EngineSizes {
        let data = self.store.in_use.load(Ordering::Relaxed);
        EngineSizes { total: self.store.total.load(Ordering::Relaxed), data, packed: data }
    }
}

impl Store {
    /// Adds a row to a batch, in chunks if it is long.
    fn insert(&self, batch: &mut sled::Batch, tree_key: Vec<u8>, change: &Change, value: &Bytes) {
        if value.len() <= CHUNK_BYTES {
            batch.insert(tree_key, Item::whole(value));
            return;
        }
        let stamp = self.stamp.fetch_add(1, Ordering::Relaxed) + 1;
        let mut n_chunks = 0_u32;
        for chunk in value.chunks(CHUNK_BYTES) {
            batch.insert(chunk_key(change.keyspace, &change.key, stamp, n_chunks), chunk);
            n_chunks += 1;
        }
        batch.insert(tree_key, Item::chunked(stamp, n_chunks, value.len()));
    }

    /// The latest value of a row. Safe to call during a commit.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let tree_key = item_key(keyspace, key);
        let Some(mut item) = self.database.get(&tree_key).map_err(sled_error)? else {
            return Ok(None);
        };
        loop {
            match self.resolve(keyspace, key, &item) {
                Ok(value) => return Ok(Some(value)),
                Err(error) => {
                    // The row may have been replaced after its item was read. Retry if the item has changed.
                    match self.database.get(&tree_key).map_err(sled_error)? {
                        None => return Ok(None),
                        Some(now) if now == item => return Err(error),
                        Some(now) => item = now,
                    }
                }
            }
        }
    }

    /// Returns an item's value, reassembling it from chunks if necessary.
    fn resolve(&self, keyspace: Keyspace, key: &[u8], item: &[u8]) -> Result<Bytes, EngineError> {
        let (stamp, n_chunks, length) = match Item::read(item)? {
            Item::Whole(value) => return Ok(Bytes::copy_from_slice(value)),
            Item::Chunked { stamp, n_chunks, length } => (stamp, n_chunks, length),
        };
        let mut value = Vec::with_capacity(length);
        for number in 0..n_chunks {
            let chunk = self.database.get(chunk_key(keyspace, key, stamp, number));
            let chunk = chunk.map_err(sled_error)?;
            let chunk = chunk.ok_or_else(|| {
                EngineError::Corrupt(format!("a row of {} lacks a chunk", keyspace.name()))
            })?;
            value.extend_from_slice(&chunk);
        }
        if value.len() != length {
            let place = keyspace.name();
            return Err(EngineError::Corrupt(format!("a row of {place} has the wrong length")));
        }
        Ok(Bytes::from(value))
    }

    fn metadata_value(&self, name: &[u8]) -> Result<Option<u64>, EngineError> {
        let Some(value) = self.database.get(name).map_err(sled_error)? else { return Ok(None) };
        let bytes = <[u8; 8]>::try_from(value.as_ref())
            .map_err(|_| EngineError::Corrupt("a metadata value is not 8 bytes long".to_owned()))?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }

    fn write_metadata(&self, name: &[u8], number: u64) -> Result<(), EngineError> {
        self.database.insert(name, &number.to_be_bytes()).map_err(sled_error)?;
        Ok(())
    }
}

fn remove_chunks(batch: &mut sled::Batch, change: &Change, old: &[u8]) -> Result<(), EngineError> {
    match Item::read(old)? {
        Item::Whole(_) => {}
        Item::Chunked { stamp, n_chunks, .. } => {
            for number in 0..n_chunks {
                batch.remove(chunk_key(change.keyspace, &change.key, stamp, number));
            }
        }
    }
    Ok(())
}

/// A view of the current rows. Only `scan` needs a stable snapshot.
struct LatestView {
    store: Arc<Store>,
    commit: u64,
}

impl EngineView for LatestView {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        // sled does its own I/O and does not reveal what it has cached.
        if super::nonblocking::is_active() {
            return Err(super::nonblocking::give_up());
        }
        self.store.get(keyspace, key)
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), EngineError> {
        let commits = self.store.commits.lock();
        if *commits != self.commit {
            return Err(EngineError::Moved);
        }
        let view = PinnedView::begin(&self.store);
        drop(commits);
        view.scan(keyspace, from, to, visit)
    }
}

/// The rows as of one commit: the current rows, with later changes undone.
struct PinnedView {
    store: Arc<Store>,
    undo: Arc<Undo>,
}

impl PinnedView {
    /// The caller holds `Store::commits`.
    fn begin(store: &Arc<Store>) -> Self {
        let undo = Arc::new(Undo::default());
        store.undos.lock().push(Arc::downgrade(&undo));
        PinnedView { store: store.clone(), undo }
    }

    /// Reads up to [`SCAN_ROWS`] items starting at `from`. A value that could not be reassembled is `None`.
    fn read_some(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Result<Vec<(Bytes, Option<Bytes>)>, EngineError> {
        let low = item_key(keyspace, from);
        let high = match to {
            Some(to) => item_key(keyspace, to),
            None => vec![keyspace as u8 + 1],
        };
        if low >= high {
            return Ok(Vec::new());
        }
        let mut rows = Vec::new();
        for row in self.store.database.range(low..high).take(SCAN_ROWS) {
            let (item_key, item) = row.map_err(sled_error)?;
            let key = Bytes::copy_from_slice(&item_key[1..]);
            // Chunks removed by a later commit do not matter, because the undo rows have the value.
            let value = self.store.resolve(keyspace, &key, &item).ok();
            rows.push((key, value));
        }
        Ok(rows)
    }
}

impl EngineView for PinnedView {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        // Read the tree before the undo rows. A commit saves the old value before it changes the tree, so if the tree
        // has already changed, the undo rows have the old value.
        let now = self.store.get(keyspace, key);
        match self.undo.get(keyspace, key)? {
            Some(old) => Ok(old),
            None => now,
        }
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), EngineError> {
        let mut from = Bytes::copy_from_slice(from);
        loop {
            let found = self.read_some(keyspace, &from, to)?;
            let next = (found.len() == SCAN_ROWS)
                .then(|| found.last().map(|(key, _)| next_key(key)))
                .flatten();
            let end = next.as_deref().or(to);
            let mut rows: BTreeMap<_, _> = found.into_iter().collect();
            self.undo.revert(keyspace, &from, end, &mut rows)?;
            for (key, value) in rows {
                let value = value.ok_or_else(|| {
                    EngineError::Corrupt(format!("a row of {} lacks a chunk", keyspace.name()))
                })?;
                if visit(&key, &value).is_break() {
                    return Ok(());
                }
            }
            match next {
                Some(next) => from = Bytes::from(next),
                None => return Ok(()),
            }
        }
    }
}

/// The smallest key greater than `key`.
fn next_key(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn sled_error(error: sled::Error) -> EngineError {
    match error {
        sled::Error::Io(error) if error.kind() == io::ErrorKind::WouldBlock => EngineError::InUse,
        // When the lock is already held, sled returns an error without a specific kind.
        sled::Error::Io(error) if error.to_string().contains("could not acquire lock") => {
            EngineError::InUse
        }
        sled::Error::Io(error) => EngineError::Io(error),
        sled::Error::Corruption { .. } => EngineError::Corrupt("sled reports corruption".into()),
        sled::Error::Unsupported(what) => EngineError::Foreign(what),
        sled::Error::CollectionNotFound(_) | sled::Error::ReportableBug(_) => {
            EngineError::Other(error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: SledOptions = SledOptions { cache_bytes: 1 << 20, syncs: true };

    /// A snapshot that a crash left unfinished does not prevent the next open.
    #[test]
    fn unfinished_snapshot_is_not_corruption() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        drop(SledEngine::create(&path, OPTIONS).unwrap());
        fs::write(path.join("snap.7FFFFFFFFFFFFFFF.generating"), "").unwrap();
        SledEngine::open(&path, OPTIONS).unwrap();
    }

    /// A sled database from another program is not accepted as a Quorate state.
    #[test]
    fn foreign_database_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        drop(sled::Config::new().path(&path).flush_every_ms(None).open().unwrap());
        let outcome = SledEngine::open(&path, OPTIONS);
        assert!(matches!(outcome, Err(EngineError::Foreign(_))));
    }
}
