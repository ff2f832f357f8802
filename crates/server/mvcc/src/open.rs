//! Opens a store: rebuilds the index from the rows, and the revisions from the rows and compaction marks. The caller
//! reattaches leases using [`Store::for_each_leased`].
//!
//! The current revision is that of the newest row, but at least the compact revision
//! (`etcd:server/storage/mvcc/kvstore.go`).

use super::compaction::Compaction;
use super::index::{Index, Run, Sorter};
use super::rows::{FINISHED_COMPACT, Rows, SCHEDULED_COMPACT};
use super::store::{FIRST_REVISION, NEVER_COMPACTED};
use super::watch::{Hub, WatchLimits};
use super::{Counters, KeyRange, MvccError, Revision, Store, Writer, parallel};
use parking_lot::Mutex;
use quorate_etcd_files::rows::PairMetadata;
use quorate_storage::{Backend, Keyspace};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Revisions that a thread reads at a time. Small, so that the threads together still read the file sequentially.
const REVISIONS_PER_CLAIM: i64 = if cfg!(test) { 4 } else { 2048 };
/// The highest main revision that a scan can reach.
const REVISION_MAX: i64 = i64::MAX - 1;
/// While one thread waits for the disk, another sorts.
const THREADS_PER_CORE: usize = 2;
/// More threads than this do not read faster on any disk.
const THREADS_MAX: usize = 12;

/// An open store, its single writer, and any unfinished compaction.
#[derive(Debug)]
pub struct Opened {
    pub store: Arc<Store>,
    pub writer: Writer,
    /// The physical part of a compaction that the last run did not finish.
    pub compaction: Option<Compaction>,
}

impl Store {
    /// Reads the rows of `backend` and rebuilds the in-memory structures.
    ///
    /// # Errors
    /// Storage fails or a row is damaged.
    pub fn open(backend: Arc<Backend>) -> Result<Opened, MvccError> {
        Store::open_with(backend, WatchLimits::default())
    }

    /// Like [`Store::open`], with custom limits for the watch hub.
    ///
    /// # Errors
    /// See [`Store::open`].
    pub fn open_with(backend: Arc<Backend>, limits: WatchLimits) -> Result<Opened, MvccError> {
        let counters = Arc::new(Counters::default());
        let hub = Arc::new(Hub::new(limits, Arc::clone(&counters)));
        let opened = Store::load(backend, hub, counters)?;
        opened.store.hub.attach(&opened.store);
        Ok(opened)
    }

    /// Opens the store that replaces this retired one, once a snapshot has replaced the rows of `backend`. It inherits
    /// the counters and the watches, which wait for [`Store::resume_watches`].
    ///
    /// # Errors
    /// See [`Store::open`].
    pub fn open_successor(&self, backend: Arc<Backend>) -> Result<Opened, MvccError> {
        debug_assert!(self.is_retired());
        Store::load(backend, Arc::clone(&self.hub), Arc::clone(&self.counters))
    }

    fn load(
        backend: Arc<Backend>,
        hub: Arc<Hub>,
        counters: Arc<Counters>,
    ) -> Result<Opened, MvccError> {
        let rows = Rows::new(backend);
        let (index, newest_row) = rebuild(&rows, &counters)?;
        let finished = rows.compact_mark(FINISHED_COMPACT)?.unwrap_or(NEVER_COMPACTED);
        let scheduled = rows.compact_mark(SCHEDULED_COMPACT)?.unwrap_or(NEVER_COMPACTED);
        let compact = finished.max(scheduled);
        // A restored backup can have a scheduled compaction above its newest row. The current revision is then the
        // compact revision.
        let current = newest_row.max(compact).max(FIRST_REVISION);
        let store = Arc::new(Store::new(rows, index, current, compact, finished, hub, counters));
        let compaction =
            (scheduled > finished).then(|| Compaction::resumed(Arc::clone(&store), scheduled));
        let writer = Writer::new(Arc::clone(&store));
        Ok(Opened { store, writer, compaction })
    }
}

/// Builds the index: threads sort the rows by key into runs, which are then merged. Also returns the newest main
/// revision (0 if there are no rows).
fn rebuild(rows: &Rows, counters: &Counters) -> Result<(Index, i64), MvccError> {
    let n_cores = std::thread::available_parallelism().map_or(1, usize::from);
    let n_threads = (THREADS_PER_CORE * n_cores).min(THREADS_MAX);
    // The lowest main revision that no thread has claimed yet.
    let next_revision = Mutex::new(0);
    let (mut runs, mut newest) = (Vec::new(), 0);
    for sorted in parallel::map(0..n_threads, |_| sort_rows(rows, &next_revision)) {
        let (thread_runs, thread_newest) = sorted?;
        runs.extend(thread_runs);
        newest = newest.max(thread_newest);
    }
    let index = Index::merged(runs, n_threads);
    let mut n_alive = 0;
    index.walk(&KeyRange::all(), |_, history| n_alive += i64::from(history.is_alive()));
    counters.keys.set(n_alive);
    Ok((index, newest))
}

/// One thread's work: claims ranges of revisions until none is left, and sorts their rows by key. Returns the sorted
/// runs and the newest main revision that it read.
fn sort_rows(rows: &Rows, next_revision: &Mutex<i64>) -> Result<(Vec<Run>, i64), MvccError> {
    let (mut sorter, mut newest) = (Sorter::default(), 0);
    while let Some((from, to)) = claim_revisions(rows, next_revision)? {
        let mut outcome = Ok(());
        rows.scan(from, to, |row, key, value| {
            let Some(metadata) = PairMetadata::of(value) else {
                outcome = Err(MvccError::damaged(Keyspace::Key, key));
                return ControlFlow::Break(());
            };
            newest = row.revision.main;
            sorter.push(row, metadata);
            ControlFlow::Continue(())
        })?;
        outcome?;
    }
    Ok((sorter.finish(), newest))
}

/// Claims the range of revisions that starts at `next_revision`, and advances `next_revision` past it. Returns the
/// inclusive bounds, or `None` if no rows remain. The range's length is counted from the first existing row, because
/// compactions and restores can leave gaps of billions of revisions.
fn claim_revisions(
    rows: &Rows,
    next_revision: &Mutex<i64>,
) -> Result<Option<(Revision, i64)>, MvccError> {
    let mut next_revision = next_revision.lock();
    let from = Revision { main: *next_revision, sub: 0 };
    let mut claimed = None;
    rows.scan(from, REVISION_MAX, |row, _, _| {
        // Never move backwards, even if a damaged page returns an older row.
        let to =
            row.revision.main.max(from.main).saturating_add(REVISIONS_PER_CLAIM).min(REVISION_MAX);
        *next_revision = to + 1;
        claimed = Some((from, to));
        ControlFlow::Break(())
    })?;
    Ok(claimed)
}
