//! Filling a fresh database that nobody depends on yet: one commit is written while the rows of the next are read. Making it the
//! live one is [`super::rewrite`]'s business.

use super::backend::Shared;
use super::engine::{Change, Durability};
use super::generation::{self, Generation};
use super::{EngineError, StorageError};
use quorate_threads::JoinHandle;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Rows and bytes of one commit while a database is filled: large enough to be quick, small in memory.
const FILL_ROWS_MAX: usize = 10_000;
const FILL_BYTES_MAX: usize = 8 << 20;
/// Bytes after which a database that is filled is synced. Gigabytes at once would keep the disk from the log's syncs, and from
/// readers, for seconds.
const UNSYNCED_BYTES_MAX: usize = 32 << 20;

/// A generation being filled. Where it is dropped before it is finished, its files go.
pub(super) struct Fill {
    pub(super) shared: Arc<Shared>,
    generation: Option<Generation>,
    waiting: Vec<Change>,
    bytes: usize,
    /// Bytes that were committed since the last sync.
    unsynced: usize,
    /// The commit that is under way.
    writing: Option<JoinHandle<Result<(), EngineError>>>,
}

impl Fill {
    pub(super) fn new(shared: &Arc<Shared>, generation: Generation) -> Self {
        let (shared, generation) = (shared.clone(), Some(generation));
        Fill { shared, generation, waiting: Vec::new(), bytes: 0, unsynced: 0, writing: None }
    }

    /// Adds a change. An error may be that of earlier ones, and ends the fill.
    pub(super) fn put(&mut self, change: Change) -> Result<(), StorageError> {
        self.bytes += change.bytes();
        self.waiting.push(change);
        if self.waiting.len() >= FILL_ROWS_MAX || self.bytes >= FILL_BYTES_MAX {
            let is_due = self.unsynced + self.bytes >= UNSYNCED_BYTES_MAX;
            self.begin_commit(if is_due { Durability::Synced } else { Durability::Deferred })?;
        }
        Ok(())
    }

    pub(super) fn extend(
        &mut self,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<(), StorageError> {
        changes.into_iter().try_for_each(|change| self.put(change))
    }

    /// Makes all that was added durable.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        self.begin_commit(Durability::Synced)?;
        self.end_commit()
    }

    /// Prepares the exchange of a fill that is synced; returns the generation's number.
    pub(super) fn stage(&mut self) -> Result<u64, StorageError> {
        // Where its last commit is damaged, redb goes back to the one before: that must not be an empty database.
        self.sync()?;
        let number = self.generation().number;
        generation::stage_current(&self.shared.path, &self.shared.options, number)?;
        Ok(number)
    }

    pub(super) fn into_staged(mut self) -> Generation {
        assert!(self.waiting.is_empty() && self.writing.is_none(), "a fill ends with a sync");
        self.generation.take().expect("taken only here, which ends the fill")
    }

    pub(super) fn finish(mut self) -> Result<Generation, StorageError> {
        self.stage()?;
        Ok(self.into_staged())
    }

    /// Has what waits written, sorted, the last word for each row.
    fn begin_commit(&mut self, durability: Durability) -> Result<(), StorageError> {
        let mut changes = std::mem::take(&mut self.waiting);
        if !changes.is_sorted_by(|a, b| a.place() < b.place()) {
            // Stable, reversed first: of equal keys the last added comes first and is the one kept.
            changes.reverse();
            changes.sort_by(|a, b| a.place().cmp(&b.place()));
            changes.dedup_by(|a, b| a.place() == b.place());
        }
        let bytes = std::mem::take(&mut self.bytes);
        self.unsynced = match durability {
            Durability::Synced => 0,
            Durability::Deferred => self.unsynced + bytes,
        };
        self.end_commit()?;
        if self.shared.breaks_rewrites_off.load(Ordering::Relaxed) {
            return Err(StorageError::BrokenOff);
        }
        let engine = self.generation().engine.clone();
        let writing =
            quorate_threads::spawn("state-fill", move || engine.commit(&changes, durability));
        self.writing = Some(writing.map_err(|error| self.failed(error.into()))?);
        Ok(())
    }

    fn end_commit(&mut self) -> Result<(), StorageError> {
        let Some(writing) = self.writing.take() else { return Ok(()) };
        let panicked = |_| Err(EngineError::Other("the storage engine panicked".to_owned()));
        writing.join().unwrap_or_else(panicked).map_err(|error| self.failed(error))
    }

    fn generation(&self) -> &Generation {
        self.generation.as_ref().expect("taken only by what ends the fill")
    }

    fn failed(&self, error: EngineError) -> StorageError {
        StorageError::engine("fill", &self.shared.path, error)
    }
}

impl Drop for Fill {
    fn drop(&mut self) {
        // However it ends, its files go; but not from under it.
        let _ = self.end_commit();
        if let Some(generation) = self.generation.take() {
            generation.files.supersede();
        }
    }
}
