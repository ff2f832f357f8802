//! The storage interface for other crates. Writes go to memory, are visible immediately, and become durable shortly
//! after.
//!
//! ```text
//!  write ──► newest layer ──(flush: freeze)──► frozen layer ──(one atomic commit)──► engine ──► durable mark
//!               ▲                                ▲                                    ▲
//!  get, scan ───┴── first ───────────────────────┴── then ────────────────────────────┘ last
//! ```
//! A crash loses unflushed writes. They are recovered from the write-ahead log, which is purged only below the durable
//! mark (the applied mark of the last flush). An entry's rows and its applied mark reach the engine in one commit, so
//! the mark always matches the rows.
//!
//! Lock order: `current`, `writer`, `progress`. Reads take none of these locks.

use super::engine::{EngineView, RowVisitor};
use super::fatal::FatalErrors;
use super::flusher::{self, Progress};
use super::generation::{self, Generation, GenerationFiles};
use super::layer::{Layer, Lookup};
use super::rewrite::CatchUp;
use super::view::PinnedView;
use super::{
    AppliedMark, BackendOptions, Batch, EngineError, Keyspace, Sizes, StorageError, SyncedLog,
    ValueLayout, View, mark,
};
use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_etcd_files::disk::Disk;
use quorate_threads::{Activity, Condvar, IoMutex, JoinHandle};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// A member's persistent state: an in-memory write buffer in front of a storage engine.
pub struct Backend {
    pub(super) shared: Arc<Shared>,
    flusher: Mutex<Option<JoinHandle<()>>>,
}

/// The layers that readers search, newest first. Replaced atomically.
pub(super) struct Layers {
    pub(super) newest: Arc<Layer>,
    pub(super) frozen: Option<Arc<Layer>>,
    pub(super) engine: Arc<dyn EngineView>,
    // Declared after `engine`, so that the files are dropped last.
    pub(super) files: Arc<GenerationFiles>,
}

#[derive(Debug, Default)]
pub(super) struct WriterState {
    /// The newest mark written.
    pub(super) mark: Option<AppliedMark>,
    /// Number of batches written.
    pub(super) n_batches: u64,
}

pub(super) struct Shared {
    pub(super) path: PathBuf,
    pub(super) options: BackendOptions,
    applied_at_open: Option<AppliedMark>,
    pub(super) synced_log: Arc<SyncedLog>,
    pub(super) layers: ArcSwap<Layers>,
    /// One defragmentation or replacement at a time.
    pub(super) is_rewriting: Mutex<bool>,
    /// Notified when a rewrite ends.
    pub(super) rewritten: Condvar,
    /// See [`Backend::cancel_rewrites`].
    pub(super) rewrites_cancelled: AtomicBool,
    /// See [`Backend::is_defragmenting`].
    pub(super) is_defragmenting: AtomicBool,
    /// The live generation (set of database files). Locked while it is written to or replaced.
    pub(super) current: IoMutex<Current>,
    /// Notified when a rewrite takes rows from `Current::catch_up`, or ends.
    pub(super) caught_up: Condvar,
    pub(super) writer: IoMutex<WriterState>,
    /// Commits to the live generation.
    pub(super) commits: Activity,
    /// Bytes in layers, not yet in the engine.
    pub(super) unflushed: AtomicUsize,
    /// Number of batches written. The flusher reads this copy to avoid the writer's lock.
    pub(super) n_written: AtomicU64,
    /// True while the flusher sleeps because there is nothing to flush.
    pub(super) is_idle: AtomicBool,
    pub(super) progress: Mutex<Progress>,
    /// Wakes the flusher.
    pub(super) work: Condvar,
    /// Wakes threads that are waiting for a flush or for buffer space.
    pub(super) flushed: Condvar,
    pub(super) durable: watch::Sender<Option<AppliedMark>>,
    pub(super) fatal: FatalErrors,
    poison: OnceLock<Arc<str>>,
    is_closed: AtomicBool,
    sizes: ArcSwap<Sizes>,
    /// Locks out other processes. Released last.
    _lock: Option<std::fs::File>,
}

pub(super) struct Current {
    pub(super) generation: Generation,
    /// During a defragmentation: the commits that its copy still lacks.
    pub(super) catch_up: Option<CatchUp>,
}

impl Backend {
    /// Opens the state in directory `path`, or creates an empty one.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if the directory was not written by this program and engine. [`StorageError::Engine`]
    /// if the state is damaged, unreadable, or open in another process.
    pub fn open(path: &Path, mut options: BackendOptions) -> Result<Arc<Backend>, StorageError> {
        options.flush_rows = options.flush_rows.min(options.engine.commit_rows_max());
        let lock = generation::lock_directory(path, &options)?;
        let generation = generation::open(path, &options)?;
        let failed = |error| StorageError::engine("open", path, error);
        let engine = generation.engine.latest().map_err(failed)?;
        let applied = mark::read(&*engine).map_err(failed)?;
        let synced_log = Arc::new(SyncedLog::open(&*engine).map_err(failed)?);
        let sizes = generation.sizes();
        let layers = Layers {
            newest: Arc::default(),
            frozen: None,
            engine,
            files: generation.files.clone(),
        };
        let shared = Arc::new(Shared {
            path: path.to_owned(),
            options,
            layers: ArcSwap::from_pointee(layers),
            is_rewriting: Mutex::new(false),
            rewritten: Condvar::new(),
            rewrites_cancelled: AtomicBool::new(false),
            is_defragmenting: AtomicBool::new(false),
            current: IoMutex::new(Current { generation, catch_up: None }),
            caught_up: Condvar::new(),
            commits: Activity::default(),
            writer: IoMutex::new(WriterState { mark: applied.clone(), n_batches: 0 }),
            unflushed: AtomicUsize::new(0),
            n_written: AtomicU64::new(0),
            is_idle: AtomicBool::new(false),
            progress: Mutex::default(),
            work: Condvar::new(),
            flushed: Condvar::new(),
            durable: watch::Sender::new(applied.clone()),
            fatal: FatalErrors::new(path.to_owned()),
            applied_at_open: applied,
            synced_log,
            poison: OnceLock::new(),
            is_closed: AtomicBool::new(false),
            sizes: ArcSwap::from_pointee(sizes),
            _lock: lock,
        });
        let flusher = flusher::spawn(shared.clone())
            .map_err(|error| StorageError::engine("start the flusher of", path, error.into()))?;
        Ok(Arc::new(Backend { shared, flusher: Mutex::new(Some(flusher)) }))
    }

    /// Shows whether a commit is waiting for the disk, for stall detection.
    pub fn commits(&self) -> Activity {
        self.shared.commits.clone()
    }

    /// The disk that holds the state.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.shared.options.disk
    }

    /// Writes a batch. It is visible to all later reads and becomes durable with a later flush. Blocks while the write
    /// buffer is full, so do not call it from async tasks.
    ///
    /// The apply thread is the main writer; housekeeping may write from another thread between its batches. The rows
    /// that store the applied mark become readable only after the flush, but [`Backend::applied`] returns the mark
    /// immediately.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] after any failed flush.
    pub fn write(&self, batch: Batch) -> Result<(), StorageError> {
        let shared = &*self.shared;
        shared.wait_for_room()?;
        let mark = batch.mark().cloned();
        let is_full = {
            let mut writer = shared.writer.lock();
            let layers = shared.layers.load();
            let before = layers.newest.bytes();
            layers.newest.write(batch.into_rows());
            let added = layers.newest.bytes() - before;
            shared.unflushed.fetch_add(added, Ordering::Relaxed);
            writer.mark = mark.or_else(|| writer.mark.take());
            writer.n_batches += 1;
            let n_rows = layers.newest.n_rows();
            shared.n_written.store(writer.n_batches, Ordering::SeqCst);
            n_rows >= shared.options.flush_rows || before + added >= shared.options.flush_bytes
        };
        shared.note_written(is_full);
        Ok(())
    }

    pub fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.shared.check()?;
        let layers = self.shared.layers.load();
        match layers.find(keyspace, key) {
            Lookup::Present(value) => Ok(Some(value)),
            Lookup::Removed => Ok(None),
            Lookup::Unknown => {
                layers.engine.get(keyspace, key).map_err(|error| self.read_error(error))
            }
        }
    }

    /// Returns the values in the order of `keys`. Much cheaper than repeated [`Backend::get`] calls if the keys ascend.
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        keyspace: Keyspace,
        keys: &[K],
    ) -> Result<Vec<Option<Bytes>>, StorageError> {
        self.shared.check()?;
        let layers = self.shared.layers.load();
        let mut values = vec![None; keys.len()];
        let mut unbuffered = Vec::with_capacity(keys.len());
        let mut positions = Vec::with_capacity(keys.len());
        for (position, key) in keys.iter().enumerate() {
            match layers.find(keyspace, key.as_ref()) {
                Lookup::Present(value) => values[position] = Some(value),
                Lookup::Removed => {}
                Lookup::Unknown => {
                    unbuffered.push(key.as_ref());
                    positions.push(position);
                }
            }
        }
        let mut found = |position: usize, value| values[positions[position]] = Some(value);
        let outcome = layers.engine.get_many(keyspace, &unbuffered, &mut found);
        outcome.map_err(|error| self.read_error(error))?;
        Ok(values)
    }

    /// Visits the rows of a keyspace in ascending order, from `from` (inclusive) to `to` (exclusive; `None` means the
    /// end), on a consistent view. Intended for small keyspaces, short ranges and startup.
    pub fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        loop {
            self.shared.check()?;
            let layers = self.shared.layers.load_full();
            match generation::catch_panic(|| layers.scan(keyspace, from, to, visit)) {
                // The engine has no snapshots and a flush intervened. No row has been visited yet, so retry.
                Err(EngineError::Moved) => std::thread::yield_now(),
                outcome => return outcome.map_err(|error| self.read_error(error)),
            }
        }
    }

    /// Makes everything written so far durable. Blocks on the disk, so do not call it from async tasks.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if this or an earlier flush failed.
    pub fn flush(&self) -> Result<AppliedMark, StorageError> {
        self.shared.flush()?;
        Ok(self.shared.durable.borrow().clone().unwrap_or_default())
    }

    /// Subscribes to the durable mark, below which the write-ahead log may be purged. `None` before the first applied
    /// entry.
    pub fn durable(&self) -> watch::Receiver<Option<AppliedMark>> {
        self.shared.durable.subscribe()
    }

    /// The mark of the last batch written, durable or not.
    pub fn applied(&self) -> Option<AppliedMark> {
        self.shared.writer.lock().mark.clone()
    }

    /// The mark found at open, where log replay starts. `None` for a new state.
    pub fn applied_at_open(&self) -> Option<AppliedMark> {
        self.shared.applied_at_open.clone()
    }

    /// Set once, when a write has failed or a read has found the files unreadable: the member must stop.
    pub fn fatal(&self) -> watch::Receiver<Option<StorageError>> {
        self.shared.fatal.subscribe()
    }

    /// A consistent view of the whole state at the current mark, for snapshots and hashes. Flushes first, so do not
    /// call it from async tasks.
    pub fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        self.shared.flush()?;
        let current = self.shared.current.lock();
        let failed = |error| self.read_error(error);
        let engine = current.generation.engine.pin().map_err(failed)?;
        let applied = mark::read(&*engine).map_err(failed)?.unwrap_or_default();
        let files = current.generation.files.clone();
        let fatal = self.shared.fatal.clone();
        Ok(Arc::new(PinnedView { applied, engine, fatal, _files: files }))
    }

    /// Sizes after the last flush. Cheap enough for every request.
    pub fn sizes(&self) -> Sizes {
        **self.shared.sizes.load()
    }

    /// The layout of the live database.
    pub fn value_layout(&self) -> ValueLayout {
        self.shared.current.lock().generation.engine.value_layout()
    }

    /// The synced position of the write-ahead log. The WAL writer updates it, and every flush stores it.
    pub fn synced_log(&self) -> Arc<SyncedLog> {
        self.shared.synced_log.clone()
    }

    /// The directory of the state.
    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    /// Flushes and stops the flusher. All later calls fail. Dropping the backend does the same, but only logs an error.
    pub fn close(&self) -> Result<(), StorageError> {
        let outcome = self.shared.flush();
        self.stop();
        outcome
    }

    fn stop(&self) {
        self.shared.is_closed.store(true, Ordering::SeqCst);
        flusher::stop(&self.shared);
        let flusher = self.flusher.lock().take();
        if flusher.is_some_and(|flusher| flusher.join().is_err()) {
            tracing::error!(path = %self.shared.path.display(), "the flusher panicked");
        }
    }

    fn read_error(&self, error: EngineError) -> StorageError {
        self.shared.fatal.read_failed(error)
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        if !self.shared.is_closed.load(Ordering::SeqCst)
            && let Err(error) = self.close()
        {
            tracing::error!(%error, "the state was closed with unflushed writes");
        }
    }
}

impl Layers {
    fn find(&self, keyspace: Keyspace, key: &[u8]) -> Lookup {
        match (self.newest.get(keyspace, key), &self.frozen) {
            (Lookup::Unknown, Some(frozen)) => frozen.get(keyspace, key),
            (lookup, _) => lookup,
        }
    }

    /// Merges the buffered rows, which take precedence, into a scan of the engine.
    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), EngineError> {
        let mut overlay = BTreeMap::new();
        if let Some(frozen) = &self.frozen {
            frozen.overlay(keyspace, from, to, &mut overlay);
        }
        self.newest.overlay(keyspace, from, to, &mut overlay);
        let mut overlay = overlay.into_iter().peekable();
        let mut flow = ControlFlow::Continue(());
        self.engine.scan(keyspace, from, to, &mut |key, value| {
            while let Some((new_key, value)) = overlay.next_if(|(next, _)| next.as_ref() < key) {
                flow = visit_present(&new_key, value.as_ref(), visit);
                if flow.is_break() {
                    return flow;
                }
            }
            flow = match overlay.next_if(|(next, _)| next.as_ref() == key) {
                Some((_, newer)) => visit_present(key, newer.as_ref(), visit),
                None => visit(key, value),
            };
            flow
        })?;
        while let (ControlFlow::Continue(()), Some((key, value))) = (flow, overlay.next()) {
            flow = visit_present(&key, value.as_ref(), visit);
        }
        Ok(())
    }
}

/// Visits a layer's row, unless it is a tombstone.
fn visit_present(key: &[u8], value: Option<&Bytes>, visit: &mut RowVisitor<'_>) -> ControlFlow<()> {
    value.map_or(ControlFlow::Continue(()), |value| visit(key, value))
}

impl Shared {
    /// Fails if the backend is poisoned or closed.
    pub(super) fn check(&self) -> Result<(), StorageError> {
        if let Some(reason) = self.poison.get() {
            return Err(self.poisoned(reason));
        }
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(StorageError::Closed);
        }
        Ok(())
    }

    fn poisoned(&self, reason: &Arc<str>) -> StorageError {
        StorageError::Poisoned { path: self.path.clone(), reason: reason.clone() }
    }

    /// Makes all further operations fail, because the contents of the disk are now unknown.
    pub(super) fn poison(&self, error: &dyn std::fmt::Display) {
        let reason = self.poison.get_or_init(|| Arc::from(error.to_string()));
        let fatal = self.poisoned(reason);
        tracing::error!(error = %fatal, "storage write failed; the state is poisoned and can no longer be used");
        self.fatal.report(&fatal);
        let _progress = self.progress.lock();
        self.flushed.notify_all();
        self.caught_up.notify_all();
    }

    /// Publishes the sizes of the live generation.
    pub(super) fn publish_sizes(&self, generation: &Generation) {
        self.sizes.store(Arc::new(generation.sizes()));
    }
}
