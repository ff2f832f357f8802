//! Saves the old values of changed rows, to give a stable view on an engine that has no snapshots.
//!
//! A commit saves a row's old value before it changes the row. A reader that reads the row first and checks here
//! afterwards therefore sees the row as it was when the view began.

use super::engine::Change;
use super::{EngineError, Keyspace};
use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A view expires when its saved rows exceed this many bytes.
const UNDO_BYTES_MAX: usize = 256 << 20;
/// Memory overhead of a saved row, in bytes.
const ROW_OVERHEAD: usize = 96;

/// The saved rows of one view. `None` means that the row did not exist.
#[derive(Debug, Default)]
pub(super) struct Undo {
    rows: RwLock<BTreeMap<(Keyspace, Bytes), Option<Bytes>>>,
    bytes: AtomicUsize,
    is_expired: AtomicBool,
}

impl Undo {
    /// Saves a row's old value, unless an older one is already saved.
    pub(super) fn save(&self, change: &Change, old: Option<&Bytes>) {
        if self.is_expired.load(Ordering::SeqCst) {
            return;
        }
        let mut rows = self.rows.write();
        let row_key = (change.keyspace, change.key.clone());
        rows.entry(row_key).or_insert_with(|| {
            let size = change.key.len() + old.map_or(0, Bytes::len) + ROW_OVERHEAD;
            self.bytes.fetch_add(size, Ordering::Relaxed);
            old.cloned()
        });
        if self.bytes.load(Ordering::Relaxed) > UNDO_BYTES_MAX {
            self.is_expired.store(true, Ordering::SeqCst);
            rows.clear();
        }
    }

    /// Returns `None` if the row has not changed, and `Some(None)` if it did not exist when the view began.
    pub(super) fn get(
        &self,
        keyspace: Keyspace,
        key: &[u8],
    ) -> Result<Option<Option<Bytes>>, EngineError> {
        let row_key = (keyspace, Bytes::copy_from_slice(key));
        let old = self.rows.read().get(&row_key).cloned();
        // Check after reading, because an expiring view clears its rows.
        self.check()?;
        Ok(old)
    }

    /// Reverts, in the rows just read into `into`, all changes from `from` (inclusive) to `to` (exclusive).
    pub(super) fn revert(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        into: &mut BTreeMap<Bytes, Option<Bytes>>,
    ) -> Result<(), EngineError> {
        let low = Bound::Included((keyspace, Bytes::copy_from_slice(from)));
        let is_inside = |row_key: &(Keyspace, Bytes)| {
            row_key.0 == keyspace && to.is_none_or(|to| row_key.1.as_ref() < to)
        };
        let rows = self.rows.read();
        let old = rows.range((low, Bound::Unbounded));
        for ((_, key), value) in old.take_while(|(row_key, _)| is_inside(row_key)) {
            match value {
                Some(value) => into.insert(key.clone(), Some(value.clone())),
                None => into.remove(key),
            };
        }
        drop(rows);
        self.check()
    }

    fn check(&self) -> Result<(), EngineError> {
        let is_expired = self.is_expired.load(Ordering::SeqCst);
        if is_expired { Err(EngineError::ViewExpired) } else { Ok(()) }
    }
}
