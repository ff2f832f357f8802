//! The writer's unpublished changes. Their rows are in a batch, not yet in storage, and are invisible to other readers.

use super::{Change, Changes, Revision};
use bytes::Bytes;
use std::sync::Arc;

/// Unpublished transactions in revision order, without gaps; the last one may still be open.
#[derive(Debug, Default)]
pub(super) struct Pending {
    finished: Vec<Arc<Changes>>,
    open: Changes,
    /// The encoded rows of all unpublished puts, in revision order.
    rows: Vec<(Revision, Bytes)>,
}

impl Pending {
    /// Whether all of the writer's changes have been published.
    pub(super) fn is_empty(&self) -> bool {
        self.finished.is_empty() && self.open.changes.is_empty()
    }

    /// The changes of the open transaction.
    pub(super) fn open(&self) -> &[Change] {
        &self.open.changes
    }

    /// Adds a change to the open transaction, which has or will have this revision.
    pub(super) fn push(&mut self, revision: i64, change: Change) {
        self.open.revision = revision;
        if self.open.changes.is_empty() {
            // Most transactions make one change, and the watch hub keeps thousands of them.
            self.open.changes.reserve_exact(1);
        }
        self.open.changes.push(change);
    }

    /// Ends the open transaction.
    pub(super) fn close(&mut self) -> Arc<Changes> {
        let changes = Arc::new(std::mem::take(&mut self.open));
        self.finished.push(Arc::clone(&changes));
        changes
    }

    /// Takes the finished transactions, for publishing.
    pub(super) fn take(&mut self) -> Vec<Arc<Changes>> {
        debug_assert!(
            self.open.changes.is_empty(),
            "a transaction is finished before it is published"
        );
        self.rows = Vec::new();
        std::mem::take(&mut self.finished)
    }

    /// Keeps the row of the newest put.
    pub(super) fn push_row(&mut self, revision: Revision, row: Bytes) {
        self.rows.push((revision, row));
    }

    /// The row that was put at `revision`, if it is still pending.
    pub(super) fn row(&self, revision: Revision) -> Option<&Bytes> {
        let position = self.rows.binary_search_by_key(&revision, |(put_at, _)| *put_at).ok()?;
        Some(&self.rows[position].1)
    }
}
