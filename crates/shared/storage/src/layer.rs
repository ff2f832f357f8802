//! The write buffer: rows written since the last flush began, which readers see before the engine has them.
//!
//! The newest layer accepts batches. A flush freezes it, commits it to the engine atomically and drops it. Rows with
//! ascending revision keys go to the [`AppendLog`], and all others to ordered maps. If a key is in both, the map has
//! the newer value.

use super::append_log::AppendLog;
use super::engine::Change;
use super::{Keyspace, Row};
use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Memory overhead of a buffered row, in bytes: slots, map nodes and reference counts.
const ROW_OVERHEAD: usize = 96;

/// The out-of-order rows of one keyspace. `None` is a tombstone.
type Map = BTreeMap<Bytes, Option<Bytes>>;

/// The result of looking up a key in one layer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    /// Not in this layer; check the next one.
    Unknown,
    Removed,
    Present(Bytes),
}

/// Supports one writer and any number of readers.
#[derive(Debug, Default)]
pub(super) struct Layer {
    ascending: AppendLog,
    maps: [KeyspaceMap; Keyspace::ALL.len()],
    n_rows: AtomicUsize,
    bytes: AtomicUsize,
}

#[derive(Debug, Default)]
struct KeyspaceMap {
    rows: RwLock<Map>,
    /// Lets readers skip an empty map without locking it.
    n_rows: AtomicUsize,
}

impl Layer {
    /// Adds the rows of one batch. The rows of each keyspace become visible atomically. Only the writer may call this.
    pub(super) fn write(&self, rows: Vec<Row>) {
        let mut n_rows = 0;
        let mut bytes = 0;
        let mut for_maps: [Vec<(Bytes, Option<Bytes>)>; Keyspace::ALL.len()] = Default::default();
        for row in rows {
            let (keyspace, key, value) = match row {
                Row::Put(keyspace, key, value) => (keyspace, key, Some(value)),
                Row::Delete(keyspace, key) => (keyspace, key, None),
            };
            n_rows += 1;
            bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD;
            let out_of_order = &mut for_maps[position(keyspace)];
            let may_append = keyspace == Keyspace::Key && out_of_order.is_empty();
            let appended =
                may_append && value.as_ref().is_some_and(|value| self.append_in_order(&key, value));
            if !appended {
                out_of_order.push((key, value));
            }
        }
        for (keyspace, rows) in Keyspace::ALL.into_iter().zip(for_maps) {
            let map = &self.maps[position(keyspace)];
            let guard = (!rows.is_empty()).then(|| {
                let mut guard = map.rows.write();
                guard.extend(rows);
                map.n_rows.store(guard.len(), Ordering::Release);
                guard
            });
            if keyspace == Keyspace::Key {
                // If the map also changed, publish under its lock, so that a scan sees both changes or neither.
                self.ascending.publish();
            }
            drop(guard);
        }
        self.n_rows.fetch_add(n_rows, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Appends only if the key is greater than every key in the layer, including those in the map. This guarantees
    /// that, if a key is in both the map and the append log, the map has the newer value.
    fn append_in_order(&self, key: &[u8], value: &Bytes) -> bool {
        let map = &self.maps[position(Keyspace::Key)];
        if map.n_rows.load(Ordering::Relaxed) > 0 {
            let guard = map.rows.read();
            if guard.last_key_value().is_some_and(|(last, _)| last.as_ref() >= key) {
                return false;
            }
        }
        self.ascending.append(key, value)
    }

    pub(super) fn get(&self, keyspace: Keyspace, key: &[u8]) -> Lookup {
        let map = &self.maps[position(keyspace)];
        if map.n_rows.load(Ordering::Acquire) > 0 {
            match map.rows.read().get(key) {
                Some(Some(value)) => return Lookup::Present(value.clone()),
                Some(None) => return Lookup::Removed,
                None => {}
            }
        }
        if keyspace == Keyspace::Key
            && let Some(value) = self.ascending.get(key)
        {
            return Lookup::Present(value.clone());
        }
        Lookup::Unknown
    }

    /// Merges this layer's rows in `from..to` into `into`, overriding its entries.
    pub(super) fn overlay(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        into: &mut Map,
    ) {
        // Lock first, so that a batch that changes both the map and the append log is not seen half applied.
        let guard = self.maps[position(keyspace)].rows.read();
        if keyspace == Keyspace::Key {
            for (key, value) in self.ascending.range(from, to) {
                into.insert(Bytes::copy_from_slice(key), Some(value.clone()));
            }
        }
        let rows =
            guard.range::<[u8], _>((std::ops::Bound::Included(from), std::ops::Bound::Unbounded));
        for (key, value) in rows.take_while(|(key, _)| to.is_none_or(|to| key.as_ref() < to)) {
            into.insert(key.clone(), value.clone());
        }
    }

    /// All rows, sorted by keyspace and key, one per key. The layer must be frozen.
    pub(super) fn changes(&self) -> Vec<Change> {
        let mut changes = Vec::with_capacity(self.n_rows());
        for keyspace in Keyspace::ALL {
            let mut rows = Map::new();
            let map = self.maps[position(keyspace)].rows.read();
            let in_order = keyspace == Keyspace::Key && self.ascending.len() > 0;
            if in_order && map.is_empty() {
                // The common case, which needs no intermediate map.
                changes.extend(self.ascending.range(&[], None).map(|(key, value)| Change {
                    keyspace,
                    key: Bytes::copy_from_slice(key),
                    value: Some(value.clone()),
                }));
                continue;
            }
            drop(map);
            self.overlay(keyspace, &[], None, &mut rows);
            changes.extend(rows.into_iter().map(|(key, value)| Change { keyspace, key, value }));
        }
        changes
    }

    /// Number of rows written, including overwrites.
    pub(super) fn n_rows(&self) -> usize {
        self.n_rows.load(Ordering::Relaxed)
    }

    /// Approximate memory use of the rows, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

fn position(keyspace: Keyspace) -> usize {
    // The discriminants start at one and follow the order of `Keyspace::ALL`.
    keyspace as usize - 1
}
