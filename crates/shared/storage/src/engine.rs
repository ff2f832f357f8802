//! The minimal interface that a storage engine must implement.
//!
//! An engine is one ordered map per [`Keyspace`], with atomic, durable commits. It knows nothing about applied marks,
//! buffers or revisions. The [`super::Backend`] guarantees one writer at a time. Engines do not implement
//! defragmentation or snapshot installation: the backend copies rows into a new database, which works the same for all
//! engines.

use super::{EngineError, Keyspace, ValueLayout};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;

/// One row change in a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub keyspace: Keyspace,
    pub key: Bytes,
    /// The new value; `None` removes the row.
    pub value: Option<Bytes>,
}

impl Change {
    /// Size of the key and the value, in bytes.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    /// The sort key for the changes in a commit.
    pub fn sort_key(&self) -> (Keyspace, &[u8]) {
        (self.keyspace, &self.key)
    }
}

/// Whether a commit survives a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Durable as soon as the commit returns.
    Synced,
    /// Durable only after the next synced commit. For loading a database that is not in use yet.
    Deferred,
}

/// Sizes of a database, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineSizes {
    /// The part of the files that has been written. It does not depend on how the file system stores them.
    pub total: u64,
    /// Keys and values of live rows.
    pub data: u64,
    /// An estimate of `total` for a new database with the same rows.
    pub packed: u64,
}

/// Receives rows in ascending key order until it returns `Break`.
pub type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Like [`RowVisitor`], but receives only the length of each value.
pub type LengthVisitor<'a> = dyn FnMut(&[u8], usize) -> ControlFlow<()> + 'a;

/// The rows as of one commit.
pub trait EngineView: Send + Sync {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Calls `found` with the position and value of each key that exists. Fastest if the keys ascend.
    fn get_many(
        &self,
        keyspace: Keyspace,
        keys: &[&[u8]],
        found: &mut dyn FnMut(usize, Bytes),
    ) -> Result<(), EngineError> {
        for (position, key) in keys.iter().enumerate() {
            if let Some(value) = self.get(keyspace, key)? {
                found(position, value);
            }
        }
        Ok(())
    }

    /// Visits the rows from `from` (included) to `to` (excluded; `None` means the end).
    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), EngineError>;

    /// Visits all rows of a keyspace, without reading their values if the engine can avoid it.
    fn scan_lengths(
        &self,
        keyspace: Keyspace,
        visit: &mut LengthVisitor<'_>,
    ) -> Result<(), EngineError> {
        self.scan(keyspace, &[], None, &mut |key, value| visit(key, value.len()))
    }
}

/// An open database.
pub trait Engine: Send + Sync {
    /// Writes all changes or none. Changes are sorted by keyspace and key, at most one for each row.
    ///
    /// After an error the outcome is unknown, and the caller must stop using the engine.
    fn commit(&self, changes: &[Change], durability: Durability) -> Result<(), EngineError>;

    /// A view of the last commit, for short reads. On an engine without snapshots, `get` can see later commits, and
    /// `scan` returns [`EngineError::Moved`] instead of mixing two commits.
    fn latest(&self) -> Result<Arc<dyn EngineView>, EngineError>;

    /// A view of the last commit that later commits do not affect. Must not be called during a commit.
    fn pin(&self) -> Result<Arc<dyn EngineView>, EngineError>;

    /// Sizes after the last commit. Cheap.
    fn sizes(&self) -> EngineSizes;

    fn value_layout(&self) -> ValueLayout {
        ValueLayout::Inline
    }
}
