//! Bulk-loads a new database that is not in use yet. One commit is written while the rows for the next are read.
//! [`super::rewrite`] then makes the database live.

use super::backend::Shared;
use super::engine::{Change, Durability};
use super::generation::{self, Generation};
use super::sizes::Baseline;
use super::{EngineError, Sizes, StorageError};
use quorate_threads::JoinHandle;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Limits per commit: large enough to be fast, small enough to use little memory.
const COMMIT_ROWS_MAX: usize = 10_000;
const COMMIT_BYTES_MAX: usize = 8 << 20;
/// The database is synced after this many bytes. Syncing gigabytes at once would block WAL syncs and reads for seconds.
const UNSYNCED_BYTES_MAX: usize = 32 << 20;

/// A generation being loaded. If it is dropped unfinished, its files are removed.
pub(super) struct BulkLoad {
    pub(super) shared: Arc<Shared>,
    generation: Option<Generation>,
    pending: Vec<Change>,
    pending_bytes: usize,
    /// Committed since the last sync.
    unsynced_bytes: usize,
    /// The commit in progress.
    writing: Option<JoinHandle<Result<(), EngineError>>>,
}

impl BulkLoad {
    pub(super) fn new(shared: &Arc<Shared>, generation: Generation) -> Self {
        let (shared, generation) = (shared.clone(), Some(generation));
        BulkLoad {
            shared,
            generation,
            pending: Vec::new(),
            pending_bytes: 0,
            unsynced_bytes: 0,
            writing: None,
        }
    }

    /// Adds a change. An error may come from an earlier change, and ends the load.
    pub(super) fn put(&mut self, change: Change) -> Result<(), StorageError> {
        self.pending_bytes += change.bytes();
        self.pending.push(change);
        if self.pending.len() >= COMMIT_ROWS_MAX || self.pending_bytes >= COMMIT_BYTES_MAX {
            let is_sync_due = self.unsynced_bytes + self.pending_bytes >= UNSYNCED_BYTES_MAX;
            self.begin_commit(if is_sync_due { Durability::Synced } else { Durability::Deferred })?;
        }
        Ok(())
    }

    pub(super) fn extend(
        &mut self,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<(), StorageError> {
        changes.into_iter().try_for_each(|change| self.put(change))
    }

    /// Makes all added changes durable.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        self.begin_commit(Durability::Synced)?;
        self.wait_for_commit()?;
        let generation = self.generation.as_mut().expect("taken only when the load ends");
        let sizes = generation.engine.sizes();
        // A compaction during the load lowers the packed size but not the file size, so pair the file size with the
        // largest packed size so far.
        let packed = sizes.packed.max(generation.baseline.packed);
        generation.baseline = Baseline { packed, total: sizes.total };
        Ok(())
    }

    /// The sizes as of the last [`BulkLoad::sync`].
    pub(super) fn sizes(&self) -> Sizes {
        self.generation().sizes()
    }

    /// Prepares the loaded and synced database to become the live one, and returns its generation number.
    pub(super) fn stage(&mut self) -> Result<u64, StorageError> {
        // Commit once more: if the last commit is damaged, redb falls back to the previous one, which must not be an
        // empty database.
        self.sync()?;
        let &Generation { number, baseline, .. } = self.generation();
        generation::stage_current(&self.shared.path, &self.shared.options, number, baseline)?;
        Ok(number)
    }

    pub(super) fn into_staged(mut self) -> Generation {
        assert!(self.pending.is_empty() && self.writing.is_none(), "a bulk load ends with a sync");
        self.generation.take().expect("taken only here, which ends the load")
    }

    pub(super) fn finish(mut self) -> Result<Generation, StorageError> {
        self.stage()?;
        Ok(self.into_staged())
    }

    /// Starts committing the pending changes, sorted and with only the last change for each row.
    fn begin_commit(&mut self, durability: Durability) -> Result<(), StorageError> {
        let mut changes = std::mem::take(&mut self.pending);
        if !changes.is_sorted_by(|a, b| a.sort_key() < b.sort_key()) {
            // Reverse before the stable sort, so that among equal keys the last one added comes first and survives the
            // dedup.
            changes.reverse();
            changes.sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
            changes.dedup_by(|a, b| a.sort_key() == b.sort_key());
        }
        let bytes = std::mem::take(&mut self.pending_bytes);
        self.unsynced_bytes = match durability {
            Durability::Synced => 0,
            Durability::Deferred => self.unsynced_bytes + bytes,
        };
        self.wait_for_commit()?;
        if self.shared.rewrites_cancelled.load(Ordering::Relaxed) {
            return Err(StorageError::Cancelled);
        }
        let engine = self.generation().engine.clone();
        let writing =
            quorate_threads::spawn("state-fill", move || engine.commit(&changes, durability));
        self.writing = Some(writing.map_err(|error| self.failed(error.into()))?);
        Ok(())
    }

    fn wait_for_commit(&mut self) -> Result<(), StorageError> {
        let Some(writing) = self.writing.take() else { return Ok(()) };
        let panicked = |_| Err(EngineError::Other("the storage engine panicked".to_owned()));
        writing.join().unwrap_or_else(panicked).map_err(|error| self.failed(error))
    }

    fn generation(&self) -> &Generation {
        self.generation.as_ref().expect("taken only when the load ends")
    }

    fn failed(&self, error: EngineError) -> StorageError {
        StorageError::engine("load rows into", &self.shared.path, error)
    }
}

impl Drop for BulkLoad {
    fn drop(&mut self) {
        // The files are removed whatever the result, but only after the running commit has finished with them.
        let _ = self.wait_for_commit();
        if let Some(generation) = self.generation.take() {
            generation.files.supersede();
        }
    }
}
