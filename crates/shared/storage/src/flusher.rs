//! The thread that makes written rows durable: after the flush interval, when enough is pending, or on request.
//!
//! Until then, the rows are in the layers of the write buffer. The mark is the applied position that they reach.

use super::backend::{Layers, Shared};
use super::engine::Durability;
use super::layer::Layer;
use super::{AppliedMark, StorageError, mark};
use quorate_threads::JoinHandle;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::Instant;

/// The flusher's progress and pending requests. Batches are counted since the backend was opened.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Batches that are durable.
    n_flushed: u64,
    /// Batches that a caller is waiting to have flushed.
    n_wanted: u64,
    /// Set when the layer is full, to flush before the interval ends.
    is_urgent: bool,
    is_stopping: bool,
}

impl Progress {
    /// Treats the first `n_batches` batches as flushed. Also used when a snapshot replaces the state.
    pub(super) fn mark_flushed(&mut self, n_batches: u64) {
        self.n_flushed = self.n_flushed.max(n_batches);
    }
}

enum Wake {
    Flush,
    Stop,
}

pub(super) fn spawn(shared: Arc<Shared>) -> io::Result<JoinHandle<()>> {
    quorate_threads::spawn("state-flusher", move || run(&shared))
}

/// Asks the flusher to exit without another flush.
pub(super) fn stop(shared: &Shared) {
    shared.progress.lock().is_stopping = true;
    shared.work.notify_all();
    shared.flushed.notify_all();
}

fn run(shared: &Shared) {
    while let Wake::Flush = wait(shared) {
        // An engine panic must not leave other threads waiting for a flush forever.
        match catch_unwind(AssertUnwindSafe(|| flush_once(shared))) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return shared.poison(&error.without_advice()),
            Err(_) => return shared.poison(&"the storage engine panicked"),
        }
    }
}

/// Blocks until a flush is due or the flusher must stop.
fn wait(shared: &Shared) -> Wake {
    let mut progress = shared.progress.lock();
    let mut deadline = None;
    loop {
        if progress.is_stopping {
            return Wake::Stop;
        }
        let has_work = || shared.n_written.load(Ordering::SeqCst) > progress.n_flushed;
        if !has_work() {
            shared.is_idle.store(true, Ordering::SeqCst);
            // Check again after setting `is_idle`, to catch a writer that wrote before it could see the flag.
            if !has_work() {
                shared.work.wait(&mut progress);
            }
            shared.is_idle.store(false, Ordering::SeqCst);
            continue;
        }
        if progress.is_urgent || progress.n_wanted > progress.n_flushed {
            progress.is_urgent = false;
            return Wake::Flush;
        }
        let until = *deadline.get_or_insert_with(|| Instant::now() + shared.options.flush_interval);
        if shared.work.wait_until(&mut progress, until) {
            return Wake::Flush;
        }
    }
}

/// Commits all pending rows and their applied mark atomically.
fn flush_once(shared: &Shared) -> Result<(), StorageError> {
    let failed = |error| StorageError::engine("flush", &shared.path, error);
    let mut current = shared.current.lock();
    // A running defragmentation must replay each commit in its copy, and its backlog is bounded.
    while current.catch_up.as_ref().is_some_and(|catch_up| catch_up.is_full()) {
        shared.caught_up.wait(&mut current);
        shared.check()?;
    }
    let (frozen, mark, n_batches) = freeze(shared);
    let mut changes = frozen.changes();
    if let Some(mark) = &mark {
        mark::insert(&mut changes, mark, shared.synced_log.change());
    }
    let start = Instant::now();
    let busy = shared.commits.begin();
    current.generation.engine.commit(&changes, Durability::Synced).map_err(failed)?;
    drop(busy);
    if let Some(observe) = &shared.options.on_commit {
        observe(start.elapsed());
    }
    let engine = current.generation.engine.latest().map_err(failed)?;
    let newest = shared.layers.load().newest.clone();
    let files = current.generation.files.clone();
    shared.layers.store(Arc::new(Layers { newest, frozen: None, engine, files }));
    shared.publish_sizes(&current.generation);
    if let Some(catch_up) = &mut current.catch_up {
        catch_up.push(changes);
    }
    shared.unflushed.fetch_sub(frozen.bytes(), Ordering::Relaxed);
    shared.publish_durable(mark);
    drop(current);
    shared.progress.lock().mark_flushed(n_batches);
    shared.flushed.notify_all();
    Ok(())
}

/// Freezes the newest layer and starts a new one. Returns the frozen layer, its mark and the count of batches so far.
fn freeze(shared: &Shared) -> (Arc<Layer>, Option<AppliedMark>, u64) {
    let writer = shared.writer.lock();
    let layers = shared.layers.load_full();
    shared.layers.store(Arc::new(Layers {
        newest: Arc::default(),
        frozen: Some(layers.newest.clone()),
        engine: layers.engine.clone(),
        files: layers.files.clone(),
    }));
    (layers.newest.clone(), writer.mark.clone(), writer.n_batches)
}

impl Shared {
    /// Wakes the flusher if it is idle or the layer is full.
    pub(super) fn note_written(&self, is_full: bool) {
        let was_idle =
            self.is_idle.load(Ordering::SeqCst) && self.is_idle.swap(false, Ordering::SeqCst);
        if was_idle || is_full {
            self.progress.lock().is_urgent |= is_full;
            self.work.notify_one();
        }
    }

    /// Waits until all batches written before the call are durable.
    pub(super) fn flush(&self) -> Result<(), StorageError> {
        let wanted = self.n_written.load(Ordering::SeqCst);
        let mut progress = self.progress.lock();
        loop {
            self.check()?;
            if progress.n_flushed >= wanted {
                return Ok(());
            }
            progress.n_wanted = progress.n_wanted.max(wanted);
            self.work.notify_one();
            self.flushed.wait(&mut progress);
        }
    }

    /// Whether a batch can be written without waiting for a flush.
    fn has_room(&self) -> bool {
        self.unflushed.load(Ordering::Relaxed) <= self.options.unflushed_bytes_max
    }

    /// Waits while the layers hold more than their limit.
    pub(super) fn wait_for_room(&self) -> Result<(), StorageError> {
        self.check()?;
        if self.has_room() {
            return Ok(());
        }
        let mut progress = self.progress.lock();
        while !self.has_room() {
            self.check()?;
            progress.is_urgent = true;
            self.work.notify_one();
            self.flushed.wait(&mut progress);
        }
        Ok(())
    }

    pub(super) fn publish_durable(&self, mark: Option<AppliedMark>) {
        self.durable.send_if_modified(|known| {
            let has_changed = *known != mark;
            *known = mark;
            has_changed
        });
    }
}
