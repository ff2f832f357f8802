//! The physical part of a compaction, in steps that a background task can spread over time. The logical part, which
//! determines what clients see, is [`super::Writer::compact`].
//!
//! The history is hashed before any row is removed, so that a revision has the same hash on every member at all times
//! (see [`super::Store::hash_kv`]). A compaction is crash-safe: `finishedCompactRev` is written last, so the next
//! startup finds any remaining rows again.

use super::hash::hash_some;
use super::index::CompactCursor;
use super::rows::{FINISHED_COMPACT, compact_mark, row_key};
use super::{MvccError, Revision, RevisionKey, Store};
use quorate_etcd_files::hash::{KeepSet, KvHasher};
use quorate_storage::{Batch, Keyspace};
use std::num::NonZeroUsize;
use std::sync::Arc;

/// Rows collected before removal starts: 24 MiB. Sorting this many makes the removals sequential in storage.
const COLLECTED_ROWS_MAX: usize = 1 << 20;

/// The state of a compaction after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More work remains. The caller may pause to let others use the disk.
    Working,
    /// All rows are removed and `finishedCompactRev` is written (durable after the next flush), or the store was
    /// retired.
    Done,
}

/// The physical part of one compaction. Compactions must run one at a time, in order of revision.
#[derive(Debug)]
pub struct Compaction {
    store: Arc<Store>,
    revision: i64,
    /// The compact revision before this one.
    previous: i64,
    /// Whether to compute and store a hash. As in etcd, this is true only if the previous compaction had finished when
    /// this one was requested. Otherwise the hash would not cover the whole history.
    stores_hash: bool,
    phase: Phase,
    n_removed: u64,
}

#[derive(Debug)]
enum Phase {
    Scheduled,
    /// The history is being hashed; the next row is at or after `from`.
    Hashing {
        hasher: KvHasher,
        from: Revision,
    },
    /// Alternates between walking the index to collect obsolete rows in `to_remove`, and deleting those rows.
    Removing {
        cursor: CompactCursor,
        to_remove: Vec<RevisionKey>,
        is_walk_done: bool,
    },
    Done,
}

impl Compaction {
    /// A new compaction, following the one at `previous`.
    pub(super) fn scheduled(store: Arc<Store>, revision: i64, previous: i64) -> Compaction {
        let stores_hash = store.finished_compact_revision() == previous;
        let phase = Phase::Scheduled;
        Compaction { store, revision, previous, stores_hash, phase, n_removed: 0 }
    }

    /// A compaction that the previous run of the server did not finish.
    pub(super) fn resumed(store: Arc<Store>, revision: i64) -> Compaction {
        let (previous, stores_hash) = (store.finished_compact_revision(), false);
        let phase = Phase::Scheduled;
        Compaction { store, revision, previous, stores_hash, phase, n_removed: 0 }
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Rows removed so far.
    pub fn n_removed(&self) -> u64 {
        self.n_removed
    }

    /// Whether the next step walks the index, in chunks, instead of removing rows.
    pub fn is_walk_next(&self) -> bool {
        matches!(&self.phase, Phase::Removing { to_remove, is_walk_done: false, .. } if to_remove.is_empty())
    }

    /// Tells the store to expect this compaction's hash, if there will be one. Called when the compaction is published.
    pub(super) fn announce(&self) {
        if self.stores_hash {
            self.store.compact_hashes.expect(self.revision, self.previous);
        }
    }

    /// Does a bounded piece of work: removes at most `batch_limit` rows.
    ///
    /// # Errors
    /// Storage fails. The compaction can be dropped; the next startup resumes it.
    pub fn step(&mut self, batch_limit: NonZeroUsize) -> Result<Progress, MvccError> {
        if self.store.is_retired() {
            return Ok(Progress::Done);
        }
        match &mut self.phase {
            Phase::Scheduled => {
                self.phase = self.first_phase();
                Ok(Progress::Working)
            }
            Phase::Hashing { hasher, from } => {
                match hash_some(&self.store.rows, hasher, self.revision, *from)? {
                    Some(next) => *from = next,
                    None => self.store_hash(),
                }
                Ok(Progress::Working)
            }
            Phase::Removing { .. } => self.remove_some(batch_limit.get()),
            Phase::Done => Ok(Progress::Done),
        }
    }

    /// Runs all steps without a pause.
    ///
    /// # Errors
    /// See [`Compaction::step`].
    pub fn run(&mut self, batch_limit: NonZeroUsize) -> Result<(), MvccError> {
        while self.step(batch_limit)? == Progress::Working {}
        Ok(())
    }

    fn first_phase(&self) -> Phase {
        if !self.stores_hash {
            return Phase::removing();
        }
        let kept = self.store.kept_revisions(|history| history.kept_row(self.revision));
        let kept = KeepSet::new(kept, self.previous);
        let hasher = KvHasher::new(self.revision, self.previous, kept);
        Phase::Hashing { hasher, from: Revision::default() }
    }

    fn store_hash(&mut self) {
        let phase = std::mem::replace(&mut self.phase, Phase::removing());
        if let Phase::Hashing { hasher, .. } = phase {
            self.store.compact_hashes.store(hasher.finish());
        }
    }

    /// Refills `to_remove` from the index if it is empty, and otherwise deletes up to `batch_limit` of its rows.
    fn remove_some(&mut self, batch_limit: usize) -> Result<Progress, MvccError> {
        let Phase::Removing { cursor, to_remove, is_walk_done } = &mut self.phase else {
            return Ok(Progress::Done);
        };
        if to_remove.is_empty() && !*is_walk_done {
            while to_remove.len() < COLLECTED_ROWS_MAX && !*is_walk_done {
                let index = &self.store.index;
                *is_walk_done =
                    !index.compact_chunk(self.revision, cursor, COLLECTED_ROWS_MAX, to_remove);
            }
            // Descending, so that the lowest rows are taken off the end.
            to_remove.sort_unstable_by(|a, b| b.cmp(a));
            return Ok(Progress::Working);
        }
        let mut batch = Batch::housekeeping();
        let n = batch_limit.min(to_remove.len());
        for row in to_remove.drain(to_remove.len() - n..).rev() {
            batch.delete(Keyspace::Key, row_key(row));
        }
        self.n_removed += n as u64;
        self.store.counters.compacted_rows.add(n as u64);
        let is_done = to_remove.is_empty() && *is_walk_done;
        if is_done {
            batch.put(Keyspace::Meta, FINISHED_COMPACT, compact_mark(self.revision));
        }
        self.store.rows.backend().write(batch)?;
        if !is_done {
            return Ok(Progress::Working);
        }
        self.store.finish_compact(self.revision);
        self.phase = Phase::Done;
        Ok(Progress::Done)
    }
}

impl Phase {
    fn removing() -> Phase {
        Phase::Removing {
            cursor: CompactCursor::default(),
            to_remove: Vec::new(),
            is_walk_done: false,
        }
    }
}
