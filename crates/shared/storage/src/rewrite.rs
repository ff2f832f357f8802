//! Builds a new database next to the live one and switches to it. Used for defragmentation and for installing a
//! snapshot.
//!
//! Defragmentation copies a view while the member keeps serving. Commits made in the meantime are queued and replayed,
//! and only the last few are replayed under the lock. The pause is therefore one small commit and one rename.

use super::backend::{Backend, Current, Layers, Shared};
use super::bulk_load::BulkLoad;
use super::engine::Change;
use super::generation::{self, Generation};
use super::layer::Layer;
use super::{AppliedMark, Keyspace, Sizes, StorageError, mark};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Flushes block while a rewrite's backlog exceeds this size.
const CATCH_UP_BYTES_MAX: usize = 256 << 20;
/// A backlog below this size is replayed under the lock, which takes a few milliseconds.
const LAST_CATCH_UP_BYTES: usize = 1 << 20;
/// After this many rounds the disk evidently cannot outrun the writes, so the backlog is replayed under the lock
/// whatever its size.
const CATCH_UP_ROUNDS_MAX: usize = 20;

/// The result of a defragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefragmentReport {
    pub before: Sizes,
    pub after: Sizes,
    /// Total duration, including the copy.
    pub elapsed: Duration,
    /// How long flushes were blocked. Reads and writes continued during that time.
    pub pause: Duration,
}

/// The backlog of commits that a running rewrite has yet to replay.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    commits: Vec<Vec<Change>>,
    bytes: usize,
}

impl CatchUp {
    pub(super) fn push(&mut self, changes: Vec<Change>) {
        self.bytes += changes.iter().map(Change::bytes).sum::<usize>();
        self.commits.push(changes);
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > CATCH_UP_BYTES_MAX
    }

    fn replay_into(self, loader: &mut BulkLoad) -> Result<(), StorageError> {
        if self.commits.is_empty() {
            return Ok(());
        }
        loader.extend(self.commits.into_iter().flatten())?;
        loader.sync()
    }
}

impl Backend {
    /// Copies the live rows into a new database and switches to it, while serving. A crash leaves either the old or the
    /// new database. Takes seconds per GiB, so do not call it from async tasks.
    pub fn defragment(&self) -> Result<DefragmentReport, StorageError> {
        self.defragment_within(u64::MAX)
    }

    /// Like [`Backend::defragment`], with a size limit, because a change of the value layout can enlarge the database.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`] if the copy's [`Sizes::quota_bytes`] exceeds `bytes_max`. The old database stays in use.
    pub fn defragment_within(&self, bytes_max: u64) -> Result<DefragmentReport, StorageError> {
        let shared = &self.shared;
        let _permit = RewritePermit::wait(shared);
        shared.flush()?;
        let start = Instant::now();
        let before = self.sizes();
        shared.is_defragmenting.store(true, Ordering::Relaxed);
        let outcome = defragment(shared, bytes_max);
        shared.is_defragmenting.store(false, Ordering::Relaxed);
        shared.current.lock().catch_up = None;
        shared.caught_up.notify_all();
        let pause = outcome?;
        Ok(DefragmentReport { before, after: self.sizes(), elapsed: start.elapsed(), pause })
    }

    /// Whether a defragmentation is running. Never waits for the disk.
    pub fn is_defragmenting(&self) -> bool {
        self.shared.is_defragmenting.load(Ordering::Relaxed)
    }

    /// Replaces the whole state with `rows` from a leader's snapshot, whose last entry is `applied`. A crash leaves
    /// either the old or the new state. Existing views keep seeing the old state. Unflushed writes are discarded.
    ///
    /// Nothing else may write in the meantime, neither the apply thread nor housekeeping.
    ///
    /// # Errors
    /// [`StorageError::BadReplacement`], or any error from `rows`. The old state is then unchanged.
    pub fn replace_all<I>(&self, rows: I, applied: AppliedMark) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Result<(Keyspace, Bytes, Bytes), StorageError>>,
    {
        let mut replacement = self.begin_replacement()?;
        for row in rows {
            let (keyspace, key, value) = row?;
            replacement.put(keyspace, key, value)?;
        }
        replacement.install(applied)
    }

    /// Cancels any running defragmentation or replacement, and all later ones, leaving the old state unchanged. Called
    /// at shutdown, so that the member does not wait for gigabytes of copying. Other operations are not affected.
    pub fn cancel_rewrites(&self) {
        self.shared.rewrites_cancelled.store(true, Ordering::Relaxed);
    }

    /// Starts an incremental [`Backend::replace_all`]. Dropping the result leaves the state unchanged.
    pub fn begin_replacement(&self) -> Result<Replacement, StorageError> {
        let permit = RewritePermit::wait(&self.shared);
        self.shared.check()?;
        let next = next_generation(&self.shared)?;
        Ok(Replacement { loader: BulkLoad::new(&self.shared, next), _permit: permit })
    }
}

/// The exclusive right to build the next generation.
struct RewritePermit(Arc<Shared>);

impl RewritePermit {
    fn wait(shared: &Arc<Shared>) -> RewritePermit {
        let mut is_rewriting = shared.is_rewriting.lock();
        while *is_rewriting {
            shared.rewritten.wait(&mut is_rewriting);
        }
        *is_rewriting = true;
        RewritePermit(shared.clone())
    }
}

impl Drop for RewritePermit {
    fn drop(&mut self) {
        *self.0.is_rewriting.lock() = false;
        self.0.rewritten.notify_one();
    }
}

/// A new state that is being loaded and is not live yet.
pub struct Replacement {
    loader: BulkLoad,
    _permit: RewritePermit,
}

impl Replacement {
    /// Adds a row. Sorted rows are written fastest.
    pub fn put(
        &mut self,
        keyspace: Keyspace,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), StorageError> {
        let key = key.into();
        if key.is_empty() {
            let place = keyspace.name();
            return Err(StorageError::BadReplacement(format!("a key in {place} is empty")));
        }
        // Skip the rows that store the applied mark, because `install` writes them.
        if keyspace == Keyspace::Meta && mark::is_mark_key(&key) {
            return Ok(());
        }
        self.loader.put(Change { keyspace, key, value: Some(value.into()) })
    }

    /// Makes the new state live.
    pub fn install(mut self, applied: AppliedMark) -> Result<(), StorageError> {
        self.loader.extend(mark::changes(&applied))?;
        self.loader.sync()?;
        let shared = self.loader.shared.clone();
        let next = self.loader.finish()?;
        let mut current = shared.current.lock();
        let mut writer = shared.writer.lock();
        let old = current.exchange(&shared, next)?;
        // Unflushed rows belong to the old state, so start with an empty layer.
        current.publish_to_readers(&shared, Arc::default())?;
        shared.unflushed.store(0, Ordering::Relaxed);
        writer.mark = Some(applied.clone());
        shared.publish_durable(Some(applied));
        shared.progress.lock().mark_flushed(writer.n_batches);
        shared.flushed.notify_all();
        drop((writer, current));
        drop(old);
        Ok(())
    }
}

/// Copies the rows and switches databases. Returns how long flushes were blocked.
fn defragment(shared: &Arc<Shared>, bytes_max: u64) -> Result<Duration, StorageError> {
    let read_error = |error| shared.fatal.read_failed(error);
    let view = {
        let mut current = shared.current.lock();
        current.catch_up = Some(CatchUp::default());
        current.generation.engine.pin().map_err(read_error)?
    };
    let mut loader = BulkLoad::new(shared, next_generation(shared)?);
    for keyspace in Keyspace::ALL {
        let mut outcome = Ok(());
        let mut copy = |key: &[u8], value: &[u8]| {
            let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            outcome = loader.put(Change { keyspace, key, value: Some(value) });
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        view.scan(keyspace, &[], None, &mut copy).map_err(read_error)?;
        outcome?;
    }
    drop(view);
    loader.sync()?;
    let bytes = loader.sizes().quota_bytes();
    if bytes > bytes_max {
        return Err(StorageError::TooLarge { bytes });
    }
    for _ in 0..CATCH_UP_ROUNDS_MAX {
        shared.check()?;
        let backlog = take_catch_up(shared);
        let is_small = backlog.bytes < LAST_CATCH_UP_BYTES;
        backlog.replay_into(&mut loader)?;
        if is_small {
            break;
        }
    }
    // Stage now, so that only a rename remains to be done under the lock.
    let number = loader.stage()?;
    let start = Instant::now();
    let mut current = shared.current.lock();
    debug_assert_eq!(number, current.generation.number + 1, "one rewrite at a time");
    // Flushes wait for this lock, so a hang from here on stalls the backend.
    let busy = shared.commits.begin();
    let rest = current.catch_up.take().unwrap_or_default();
    rest.replay_into(&mut loader)?;
    let next = loader.into_staged();
    let old = current.exchange(shared, next)?;
    let writer = shared.writer.lock();
    // The newest layer stays: its rows are in neither database yet.
    let newest = shared.layers.load().newest.clone();
    current.publish_to_readers(shared, newest)?;
    drop((busy, writer, current));
    let pause = start.elapsed();
    drop(old);
    Ok(pause)
}

fn take_catch_up(shared: &Shared) -> CatchUp {
    let mut current = shared.current.lock();
    let backlog = current.catch_up.replace(CatchUp::default());
    shared.caught_up.notify_all();
    backlog.unwrap_or_default()
}

fn next_generation(shared: &Shared) -> Result<Generation, StorageError> {
    let (number, layout) = {
        let live = &shared.current.lock().generation;
        (live.number + 1, live.engine.value_layout())
    };
    generation::create(&shared.path, &shared.options, number, layout)
}

impl Current {
    /// Makes the staged `next` the live generation. Readers keep using the old generation until [`Current::publish_to_readers`] is
    /// called. Closing the old generation is slow, so it is returned for the caller to close outside the lock.
    fn exchange(&mut self, shared: &Shared, next: Generation) -> Result<Generation, StorageError> {
        shared.check()?;
        if let Err(error) = generation::switch_current(&shared.path, &shared.options) {
            // It is now unknown which generation a restart would open.
            shared.poison(&error.without_advice());
            return Err(error);
        }
        let old = std::mem::replace(&mut self.generation, next);
        old.files.supersede();
        shared.publish_sizes(&self.generation);
        Ok(old)
    }

    /// Switches readers to the live generation, with `newest` layered on top.
    fn publish_to_readers(&self, shared: &Shared, newest: Arc<Layer>) -> Result<(), StorageError> {
        let path = self.generation.files.path();
        let engine = self.generation.engine.latest();
        let engine = engine.map_err(|error| StorageError::engine("read", path, error));
        // Readers must not keep using a database that is no longer live.
        let engine = engine.inspect_err(|error| shared.poison(&error.without_advice()))?;
        let files = self.generation.files.clone();
        shared.layers.store(Arc::new(Layers { newest, frozen: None, engine, files }));
        Ok(())
    }
}
