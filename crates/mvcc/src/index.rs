//! The ordered map from keys to their histories, shared by the one writer and many readers. It holds no values.
//!
//! Entries carry revisions, so a reader that is pinned to a published revision does not see what the writer adds
//! above it. That allows two things: the writer updates the index before its batch is on disk, and a long walk lets
//! go of the lock between chunks without losing its consistent picture. Only a compaction above the pinned revision
//! can disturb such a walk; [`super::ReadView`] checks for that when it is done.

mod key_index;
mod merge;
mod node;
mod packed;
mod run;
mod slot;
#[cfg(test)]
mod tests;
mod tournament;

pub(super) use key_index::{Found, KeyIndex};
pub(super) use packed::Key;
pub(super) use run::{Run, Sorter};

use super::{KeyRange, Revision, RevisionKey};
use key_index::RowRef;
use node::Node;
use parking_lot::{RwLock, RwLockWriteGuard};
use std::borrow::Cow;
use std::ops::ControlFlow;

/// Keys visited under one hold of the lock: some 30 µs, which is what a writer may have to wait for a reader.
const WALK_CHUNK: usize = 512;

/// What a put found out about its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PutFacts {
    pub(super) created: i64,
    pub(super) version: i64,
    pub(super) previous_lease: i64,
}

/// Key → history.
#[derive(Debug, Default)]
pub(super) struct Index {
    root: RwLock<Node>,
}

/// Where a chunked compaction of the index stands: no key before this one is left to do.
#[derive(Debug, Default)]
pub(super) struct CompactCursor {
    next: Vec<u8>,
}

impl Index {
    /// The index of all rows in `runs`, built by up to `n_threads` threads.
    pub(super) fn merged(runs: Vec<Run>, n_threads: usize) -> Index {
        Index { root: RwLock::new(Node::above(merge::leaves(runs, n_threads))) }
    }

    /// Records a put and returns what its row must say.
    pub(super) fn put(&self, key: &[u8], revision: Revision, lease: i64) -> PutFacts {
        let first = PutFacts { created: revision.main, version: 1, previous_lease: 0 };
        let grow = |history: &mut KeyIndex| {
            let previous_lease = history.lease();
            let before = history.newest();
            history.put(revision, lease);
            match before {
                Some(Found { created, version, .. }) => {
                    PutFacts { created, version: version + 1, previous_lease }
                }
                None => PutFacts { previous_lease, ..first },
            }
        };
        let create = || (KeyIndex::created(revision, lease), first);
        self.root.write().write(key, grow, create)
    }

    /// Records a delete of a key that is alive; returns the lease that the key was attached to.
    pub(super) fn tombstone(&self, key: &[u8], revision: Revision) -> i64 {
        let delete = |history: &mut KeyIndex| {
            let lease = history.lease();
            let was_alive = history.tombstone(revision);
            debug_assert!(was_alive, "a key is deleted once in a life");
            lease
        };
        let missing = || unreachable!("only keys that the index has just listed are deleted");
        self.root.write().write(key, delete, missing)
    }

    /// The row that holds the pair of `key` at main revision `at`.
    pub(super) fn row_at(&self, key: &[u8], at: i64) -> Option<Revision> {
        self.root.read().read(key, |history| history.row_at(at))?
    }

    /// What is known here of the pair of `key` at main revision `at`.
    pub(super) fn get(&self, key: &[u8], at: i64) -> Option<Found> {
        self.root.read().read(key, |history| history.get(at))?
    }

    /// The rows of `key` from main revision `from` to `to`, both included; the oldest `n_max` of them.
    pub(super) fn rows_between(
        &self,
        key: &[u8],
        from: i64,
        to: i64,
        n_max: usize,
    ) -> Vec<RevisionKey> {
        let rows = self.root.read().read(key, |history| {
            let rows = history.rows_since(from).iter().take(n_max).map(|row| row.row_key());
            rows.take_while(|row| row.revision.main <= to).collect()
        });
        rows.unwrap_or_default()
    }

    /// Visits the histories in `range` in key order, a chunk at a time.
    pub(super) fn walk(&self, range: &KeyRange, mut visit: impl FnMut(Key<'_>, &KeyIndex)) {
        self.walk_while(range, |key, history| {
            visit(key, history);
            ControlFlow::Continue(())
        });
    }

    /// Visits the histories in `range` in key order, a chunk at a time, until `visit` has enough.
    pub(super) fn walk_while(
        &self,
        range: &KeyRange,
        mut visit: impl FnMut(Key<'_>, &KeyIndex) -> ControlFlow<()>,
    ) {
        if range.is_empty() {
            return;
        }
        if let Some(key) = range.as_single() {
            self.root.read().read(key, |history| visit(Key::whole(key), history));
            return;
        }
        let mut next = Some(range.start().to_vec());
        while let Some(from) = next {
            next = self.walk_chunk(&from, range.end().map(|end| &**end), &mut visit);
        }
    }

    /// Visits some leaves from a key on; returns where to go on.
    fn walk_chunk(
        &self,
        from: &[u8],
        end: Option<&[u8]>,
        visit: &mut impl FnMut(Key<'_>, &KeyIndex) -> ControlFlow<()>,
    ) -> Option<Vec<u8>> {
        let root = self.root.read();
        let (mut n_visited, mut from) = (0, Cow::Borrowed(from));
        while n_visited < WALK_CHUNK {
            let (leaf, next) = root.leaf(&from);
            let place = |key: &[u8]| leaf.find(key).unwrap_or_else(|place| place);
            for position in place(&from)..end.map_or(leaf.len(), place) {
                n_visited += 1;
                if visit(leaf.key(position), &leaf.item(position).history()).is_break() {
                    return None;
                }
            }
            let next = next.map(Key::to_vec);
            from = Cow::Owned(next.filter(|next| end.is_none_or(|end| &**next < end))?);
        }
        Some(from.into_owned())
    }

    /// Trims the next keys to what a compaction at `at` leaves until `removed` has grown by about `n_rows_max` or the lock
    /// was held long enough. Returns false when the last key is done.
    pub(super) fn compact_chunk(
        &self,
        at: i64,
        cursor: &mut CompactCursor,
        n_rows_max: usize,
        removed: &mut Vec<RevisionKey>,
    ) -> bool {
        let mut root = self.root.write();
        let enough = removed.len() + n_rows_max;
        let mut n_visited = 0;
        while n_visited < WALK_CHUNK && removed.len() < enough {
            let mut next = root.leaf(&cursor.next).1.map(Key::to_vec);
            root.trim(&cursor.next, |leaf| {
                let mut position = leaf.find(&cursor.next).unwrap_or_else(|place| place);
                while position < leaf.len() && removed.len() < enough {
                    n_visited += 1;
                    let slot = leaf.item_mut(position);
                    if slot.compact(at, |row: RowRef| removed.push(row.row_key())) {
                        position += 1;
                    } else {
                        leaf.remove(position);
                    }
                }
                if position < leaf.len() {
                    next = Some(leaf.key(position).to_vec());
                }
            });
            let Some(next) = next else { return false };
            cursor.next = next;
        }
        // The compaction comes back at once; a writer that waits goes first.
        RwLockWriteGuard::unlock_fair(root);
        true
    }
}
