//! The store that all readers share: the index, the revisions and the rows. All writes go through the single
//! [`super::Writer`].

use super::bounded_read::Meter;
use super::compact_hash::CompactHashes;
use super::index::Index;
use super::rows::Rows;
use super::watch::Hub;
use super::{Counters, EncodedPair, MvccError, RangeResult, ReadView};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::RangeRequest;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// The revision of a store that has never been written to.
pub const FIRST_REVISION: i64 = 1;
/// The compact revision of a store that was never compacted.
pub const NEVER_COMPACTED: i64 = -1;

/// The key-value store as readers see it: everything up to the published revision.
///
/// The compact revision is never above the published one. Both only grow.
#[derive(Debug)]
pub struct Store {
    pub(super) rows: Rows,
    pub(super) index: Index,
    /// The newest revision that readers may see.
    current: AtomicI64,
    /// History below this revision is no longer readable.
    compact: AtomicI64,
    /// The newest compact revision whose rows have all been removed from storage.
    finished_compact: AtomicI64,
    is_retired: AtomicBool,
    pub(super) compact_hashes: CompactHashes,
    pub(super) hub: Arc<Hub>,
    pub(super) counters: Arc<Counters>,
}

impl Store {
    pub(super) fn new(
        rows: Rows,
        index: Index,
        current: i64,
        compact: i64,
        finished_compact: i64,
        hub: Arc<Hub>,
        counters: Arc<Counters>,
    ) -> Store {
        Store {
            rows,
            index,
            current: AtomicI64::new(current),
            compact: AtomicI64::new(compact),
            finished_compact: AtomicI64::new(finished_compact),
            is_retired: AtomicBool::new(false),
            compact_hashes: CompactHashes::default(),
            hub,
            counters,
        }
    }

    /// The published revision: what a response header carries.
    pub fn revision(&self) -> i64 {
        self.current.load(Ordering::Acquire)
    }

    /// The revision of the last compaction, [`NEVER_COMPACTED`] before the first.
    pub fn compact_revision(&self) -> i64 {
        self.compact.load(Ordering::Acquire)
    }

    /// The revision of the last compaction that has removed all its rows, [`NEVER_COMPACTED`] before the first.
    pub fn finished_compact_revision(&self) -> i64 {
        self.finished_compact.load(Ordering::Acquire)
    }

    pub fn counters(&self) -> &Arc<Counters> {
        &self.counters
    }

    /// Runs `read` on a view that is pinned to the published revision, so that several reads see one state.
    ///
    /// If a compaction overtakes the view, `read` runs again on a newer one, so it must not have side effects.
    ///
    /// # Errors
    /// Any error from `read`.
    pub fn read<T>(
        &self,
        read: impl Fn(&ReadView<'_>) -> Result<T, MvccError>,
    ) -> Result<T, MvccError> {
        self.read_metered(None, read)
    }

    pub(super) fn read_metered<T>(
        &self,
        meter: Option<&Meter>,
        read: impl Fn(&ReadView<'_>) -> Result<T, MvccError>,
    ) -> Result<T, MvccError> {
        loop {
            let view = ReadView::published(self).metered(meter);
            let outcome = read(&view);
            if self.is_retired() {
                // The underlying rows may already belong to a different state.
                return Err(EtcdError::Stopped.into());
            }
            if !view.is_stale() {
                return outcome;
            }
        }
    }

    /// Retires this store before a snapshot replaces its rows. Reads then fail as if the member were stopping, and
    /// compactions do nothing. The caller then calls [`Store::open_successor`].
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
    }

    /// Continues the watches of the retired store on this one, before the first write. They receive the events that
    /// they have missed, unless those are compacted.
    pub fn resume_watches(self: &Arc<Self>) {
        self.hub.attach(self);
    }

    /// Whether [`Store::retire`] was called.
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::SeqCst)
    }

    /// Executes a range request as etcd does.
    ///
    /// # Errors
    /// The revision is compacted or in the future, or storage fails.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, MvccError> {
        self.read(|view| view.range(request))
    }

    /// Like [`Store::range`], with the pairs in their wire encoding.
    ///
    /// # Errors
    /// See [`Store::range`].
    pub fn range_encoded(
        &self,
        request: &RangeRequest,
    ) -> Result<RangeResult<EncodedPair>, MvccError> {
        self.read(|view| view.range(request))
    }

    /// Calls `visit` with each live key that has a lease, and its lease ID. Used to rebuild the lessor's key sets.
    pub fn for_each_leased(&self, mut visit: impl FnMut(&[u8], i64)) {
        self.index.walk(&super::KeyRange::all(), |key, history| {
            if history.lease() != 0 {
                visit(&key.to_vec(), history.lease());
            }
        });
    }

    /// Makes writes up to `current` visible. The current revision is stored first, so that the compact revision is
    /// never above it.
    pub(super) fn publish(&self, current: i64, compact: i64) {
        debug_assert!(compact <= current);
        self.current.store(current, Ordering::Release);
        self.compact.store(compact, Ordering::Release);
    }

    /// Records that the rows of the compaction at `revision` are gone.
    pub(super) fn finish_compact(&self, revision: i64) {
        self.finished_compact.store(revision, Ordering::Release);
    }

    /// Checks that a requested revision is between the compact and the current revision.
    pub(super) fn check_revision(
        revision: i64,
        current: i64,
        compact: i64,
    ) -> Result<(), EtcdError> {
        if revision > current {
            Err(EtcdError::FutureRevision)
        } else if revision < compact {
            Err(EtcdError::Compacted)
        } else {
            Ok(())
        }
    }
}
