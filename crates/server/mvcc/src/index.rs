//! The ordered map from keys to their histories, shared by the one writer and many readers. It holds no values.
//!
//! Entries carry revisions, so a reader pinned to a published revision does not see what the writer adds after it. The
//! writer can therefore update the index before its batch is on disk, and a long walk can release the lock between
//! chunks and stay consistent. Only a compaction beyond the pinned revision can disturb such a walk;
//! [`super::ReadView`] checks for that afterwards.

mod key_index;
mod leaf;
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
pub(super) use run::{Run, Sorter, put_varint};

use super::{KeyRange, Revision, RevisionKey};
use key_index::RowRef;
use leaf::Tally;
use node::Node;
use parking_lot::{RwLock, RwLockWriteGuard};
use std::borrow::Cow;
use std::ops::ControlFlow;

/// Keys visited per lock acquisition: about 30 µs, which bounds how long a writer waits for a reader.
const WALK_CHUNK: usize = 512;

/// What the index computes for a put: the key's create revision, its new version, and its previous lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PutMetadata {
    pub(super) created: i64,
    pub(super) version: i64,
    pub(super) previous_lease: i64,
}

/// Maps each key to its history.
#[derive(Debug, Default)]
pub(super) struct Index {
    root: RwLock<Node>,
}

/// The position of a chunked index compaction. All keys before `next` are done.
#[derive(Debug, Default)]
pub(super) struct CompactCursor {
    next: Vec<u8>,
}

impl Index {
    /// Builds the index from the rows in `runs`, using up to `n_threads` threads.
    pub(super) fn merged(runs: Vec<Run>, n_threads: usize) -> Index {
        Index { root: RwLock::new(Node::from_leaves(merge::leaves(runs, n_threads))) }
    }

    /// Records a put and returns the metadata for its row.
    pub(super) fn put(&self, key: &[u8], revision: Revision, lease: i64) -> PutMetadata {
        let first_put = PutMetadata { created: revision.main, version: 1, previous_lease: 0 };
        let update = |history: &mut KeyIndex| {
            let previous_lease = history.lease();
            let before = history.newest();
            history.put(revision, lease);
            match before {
                Some(Found { created, version, .. }) => {
                    PutMetadata { created, version: version + 1, previous_lease }
                }
                None => PutMetadata { previous_lease, ..first_put },
            }
        };
        let create = || (KeyIndex::created(revision, lease), first_put);
        self.root.write().write(key, update, create)
    }

    /// Records the deletion of a live key, and returns the lease that it was attached to.
    pub(super) fn tombstone(&self, key: &[u8], revision: Revision) -> i64 {
        let delete = |history: &mut KeyIndex| {
            let lease = history.lease();
            let was_alive = history.tombstone(revision);
            debug_assert!(was_alive, "a key is deleted once per generation");
            lease
        };
        let missing = || unreachable!("only keys that the index has just listed are deleted");
        self.root.write().write(key, delete, missing)
    }

    /// The revision of the row that holds `key` as of main revision `at`.
    pub(super) fn row_at(&self, key: &[u8], at: i64) -> Option<Revision> {
        self.root.read().read(key, |history| history.row_at(at))?
    }

    /// The metadata of `key` as of main revision `at`.
    pub(super) fn get(&self, key: &[u8], at: i64) -> Option<Found> {
        self.root.read().read(key, |history| history.get(at))?
    }

    /// The oldest `n_max` rows of `key` between main revisions `from` and `to`, inclusive.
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

    /// Like [`Self::walk`], but stops when `visit` returns `Break`.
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

    /// Visits a few leaves starting at `from`, and returns where to resume.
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
            let (slots, positions) = (leaf.slots(), leaf.positions(Some(&from), end));
            positions.clone().for_each(|position| slots.item(position).prefetch());
            for position in positions {
                n_visited += 1;
                if visit(slots.key(position), &slots.item(position).history()).is_break() {
                    return None;
                }
            }
            let next = next.map(Key::to_vec);
            from = Cow::Owned(next.filter(|next| end.is_none_or(|end| &**next < end))?);
        }
        Some(from.into_owned())
    }

    /// The number of keys in `range` at main revision `at`. `admit` gets the number of entries that each chunk has
    /// visited. If it returns false, counting stops and the result is incomplete.
    pub(super) fn count(&self, range: &KeyRange, at: i64, admit: impl Fn(usize) -> bool) -> usize {
        if let Some(key) = range.as_single() {
            return usize::from(admit(1) && self.row_at(key, at).is_some());
        }
        let (mut n_keys, end) = (0, range.end().map(|end| &**end));
        let mut next = (!range.is_empty()).then(|| range.start().to_vec());
        while let Some(from) = next {
            let mut tally = Tally::default();
            let rest = self.root.read().count(Some(&from), end, at, &mut tally);
            n_keys += tally.n_keys;
            next = if admit(tally.n_visited) { rest.break_value() } else { None };
        }
        n_keys
    }

    /// Compacts the next keys at revision `at`, until `removed` has grown by about `n_rows_max` or the lock has been
    /// held long enough. Returns false after the last key.
    pub(super) fn compact_chunk(
        &self,
        at: i64,
        cursor: &mut CompactCursor,
        n_rows_max: usize,
        removed: &mut Vec<RevisionKey>,
    ) -> bool {
        let mut root = self.root.write();
        let removed_max = removed.len() + n_rows_max;
        let mut n_visited = 0;
        while n_visited < WALK_CHUNK && removed.len() < removed_max {
            let mut next = root.leaf(&cursor.next).1.map(Key::to_vec);
            root.trim(&cursor.next, |leaf| {
                let mut position = leaf.find(&cursor.next).unwrap_or_else(|place| place);
                while position < leaf.len() && removed.len() < removed_max {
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
        // The compaction relocks immediately, so let a waiting writer go first.
        RwLockWriteGuard::unlock_fair(root);
        true
    }
}
