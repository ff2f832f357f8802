//! The atomic unit of change. A batch that holds an entry's rows cannot be built without that entry's applied mark.

use super::Keyspace;
use bytes::Bytes;

/// Identifies the last applied log entry. It is committed in the same batch as that entry's rows.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct AppliedMark {
    /// Term of the last applied entry.
    pub term: u64,
    /// Log index of the last applied entry (etcd's consistent index).
    pub index: u64,
    /// The member that was leader when the entry was proposed.
    pub leader_member_id: u64,
}

/// A put or a delete of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Row {
    /// Writes a row, replacing any existing one.
    Put(Keyspace, Bytes, Bytes),
    /// Removes a row if it exists.
    Delete(Keyspace, Bytes),
}

/// Rows that become visible and durable together.
#[derive(Clone, Debug)]
pub struct Batch {
    applied: Option<AppliedMark>,
    rows: Vec<Row>,
}

impl Batch {
    /// Starts a batch that holds the rows of all entries up to and including `applied`.
    pub fn applied(applied: AppliedMark) -> Batch {
        Batch { applied: Some(applied), rows: Vec::new() }
    }

    /// Starts a batch for background work, such as the physical part of a compaction. It does not change the applied
    /// mark, so it may hold only changes whose loss or repetition is invisible to clients.
    pub fn housekeeping() -> Batch {
        Batch { applied: None, rows: Vec::new() }
    }

    pub fn put(&mut self, keyspace: Keyspace, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.rows.push(Row::Put(keyspace, key.into(), value.into()));
    }

    pub fn delete(&mut self, keyspace: Keyspace, key: impl Into<Bytes>) {
        self.rows.push(Row::Delete(keyspace, key.into()));
    }

    /// Advances the mark to include one more complete entry.
    pub fn advance(&mut self, applied: AppliedMark) {
        debug_assert!(self.applied.as_ref().is_none_or(|old| old.index < applied.index));
        self.applied = Some(applied);
    }

    /// The mark; `None` for a housekeeping batch.
    pub fn mark(&self) -> Option<&AppliedMark> {
        self.applied.as_ref()
    }

    /// The rows in the order they were added; a later one overrides an earlier one.
    pub fn rows(&self) -> &[Row] {
        &self.rows
    }

    pub fn into_rows(self) -> Vec<Row> {
        self.rows
    }
}
