//! The store's single writer, its transactions, and publishing. `apply` decides what a request may write.
//!
//! The write protocol, enforced by the types where possible:
//!
//! 1. [`Writer::txn`] opens a transaction on a batch. The transaction borrows the store's only [`Writer`], so
//!    transactions never overlap. Each change adds its row to the batch and its revision to the index. This and later
//!    transactions see it immediately; other readers do not.
//! 2. [`WriteTxn::finish`] ends the transaction, and so does dropping it. There is no rollback, so all checks that can
//!    reject a request must run before the first change.
//! 3. The caller writes the batch. If that fails, the member must stop, because the index is ahead of storage.
//! 4. [`Writer::publish`] makes all finished transactions visible to readers and passes them to the watch hub.

use super::compaction::Compaction;
use super::pending::Pending;
use super::rows::{SCHEDULED_COMPACT, compact_mark, encode_pair, row_key};
use super::{Change, ChangeKind, Changes, KeyRange, MvccError, RangeResult, ReadView, Revision};
use super::{Pair, RevisionKey, Store};
use bytes::Bytes;
use prost::Message;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::RangeRequest;
use quorate_proto::mvccpb::KeyValue;
use quorate_storage::{Batch, Keyspace};
use std::sync::Arc;

/// The only writer of a store. Created by [`Store::open`] and owned by the apply thread.
#[derive(Debug)]
pub struct Writer {
    store: Arc<Store>,
    /// Revision of the newest finished transaction, published or not.
    head: i64,
    /// The newest compact revision, published or not.
    compact: i64,
    pending: Pending,
    compactions: Vec<Compaction>,
}

/// What [`Writer::publish`] made visible.
#[derive(Debug)]
#[must_use = "compactions do nothing unless their steps are run"]
pub struct Published {
    /// The store's new revision.
    pub revision: i64,
    /// The physical parts of the published compactions. They must run one at a time, in this order.
    pub compactions: Vec<Compaction>,
}

impl Writer {
    pub(super) fn new(store: Arc<Store>) -> Writer {
        let (head, compact) = (store.revision(), store.compact_revision());
        Writer { store, head, compact, pending: Pending::default(), compactions: Vec::new() }
    }

    /// The revision of the newest finished transaction, whether it is published or not.
    pub fn revision(&self) -> i64 {
        self.head
    }

    /// Begins a write transaction whose rows go into `batch`.
    pub fn txn<'a>(&'a mut self, batch: &'a mut Batch) -> WriteTxn<'a> {
        WriteTxn { writer: self, batch, n_ops: 0 }
    }

    /// Logically compacts the history below `revision`. The `scheduledCompactRev` row goes into `batch`, and reads of
    /// older revisions fail after the next publish. [`Writer::publish`] returns the physical part.
    ///
    /// # Errors
    /// The revision is already compacted or in the future. Nothing is changed in that case.
    pub fn compact(&mut self, batch: &mut Batch, revision: i64) -> Result<(), EtcdError> {
        if revision <= self.compact {
            return Err(EtcdError::Compacted);
        }
        if revision > self.head {
            return Err(EtcdError::FutureRevision);
        }
        batch.put(Keyspace::Meta, SCHEDULED_COMPACT, compact_mark(revision));
        let compaction = Compaction::scheduled(Arc::clone(&self.store), revision, self.compact);
        self.compactions.push(compaction);
        self.compact = revision;
        Ok(())
    }

    /// Makes all finished transactions and compactions visible. Call it after their batch is written.
    pub fn publish(&mut self) -> Published {
        let changes = self.pending.take();
        let compactions = std::mem::take(&mut self.compactions);
        let store = &self.store;
        store.hub.publish(changes, || store.publish(self.head, self.compact));
        for compaction in &compactions {
            compaction.announce();
        }
        Published { revision: self.head, compactions }
    }
}

/// A write transaction. If it changes anything, it uses the next revision.
#[derive(Debug)]
pub struct WriteTxn<'a> {
    writer: &'a mut Writer,
    batch: &'a mut Batch,
    /// Number of operations so far. The metrics count only transactions with more than one.
    n_ops: u32,
}

impl WriteTxn<'_> {
    /// The revision for this transaction's response: the next revision if it has changed anything.
    pub fn revision(&self) -> i64 {
        self.writer.head + i64::from(!self.writer.pending.open().is_empty())
    }

    /// A view that includes this transaction's changes and those of earlier unpublished transactions.
    pub fn view(&self) -> ReadView<'_> {
        let writer = &*self.writer;
        ReadView::unpublished(&writer.store, self.revision(), writer.compact, &writer.pending)
    }

    /// The pair of `key`, if the key exists.
    ///
    /// # Errors
    /// Storage fails.
    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, MvccError> {
        self.view().get(key)
    }

    /// Executes a range request; see [`ReadView::range`].
    ///
    /// # Errors
    /// The revision is compacted or in the future, or storage fails.
    pub fn range<P: Pair>(&mut self, request: &RangeRequest) -> Result<RangeResult<P>, MvccError> {
        self.n_ops += 1;
        self.view().range(request)
    }

    /// Puts a pair. Lease 0 means none. The caller must have checked that the lease exists.
    ///
    /// A transaction must not put a key twice, or put a key that it deletes. The server's `api` module rejects such
    /// requests.
    pub fn put(&mut self, key: Bytes, value: Bytes, lease: i64) {
        self.n_ops += 1;
        let store = &self.writer.store;
        store.counters.puts.add(1);
        store.counters.put_bytes.add((key.len() + value.len()) as i64);
        let revision = self.next_revision();
        let metadata = store.index.put(&key, revision, lease);
        store.counters.keys.add(i64::from(metadata.version == 1));
        let kv = KeyValue {
            key,
            create_revision: metadata.created,
            mod_revision: revision.main,
            version: metadata.version,
            value,
            lease,
        };
        let (row, kv) = encode_pair(kv);
        let key = row_key(RevisionKey { revision, is_tombstone: false });
        self.writer.pending.push_row(revision, row.clone());
        self.batch.put(Keyspace::Key, key, row);
        let change = Change { kind: ChangeKind::Put, kv, previous_lease: metadata.previous_lease };
        self.writer.pending.push(revision.main, change);
    }

    /// Deletes the keys in `range` and returns how many there were. Events come in key order.
    pub fn delete_range(&mut self, range: &KeyRange) -> i64 {
        self.n_ops += 1;
        self.writer.store.counters.deletes.add(1);
        let mut keys = Vec::new();
        self.writer.store.index.walk(range, |key, history| {
            if history.is_alive() {
                keys.push(Bytes::from(key.to_vec()));
            }
        });
        let n_deleted = keys.len() as i64;
        for key in keys {
            self.delete(key);
        }
        self.writer.store.counters.keys.add(-n_deleted);
        n_deleted
    }

    fn delete(&mut self, key: Bytes) {
        let revision = self.next_revision();
        let previous_lease = self.writer.store.index.tombstone(&key, revision);
        let row = KeyValue { key: key.clone(), ..KeyValue::default() }.encode_to_vec();
        let row_key = row_key(RevisionKey { revision, is_tombstone: true });
        self.batch.put(Keyspace::Key, row_key, row);
        let kv = KeyValue { key, mod_revision: revision.main, ..KeyValue::default() };
        let change = Change { kind: ChangeKind::Delete, kv, previous_lease };
        self.writer.pending.push(revision.main, change);
    }

    fn next_revision(&self) -> Revision {
        let sub = self.writer.pending.open().len() as i64;
        Revision { main: self.writer.head + 1, sub }
    }

    /// Ends the transaction. The changes carry its revision, or the store's revision if it changed nothing.
    pub fn finish(mut self) -> Arc<Changes> {
        self.close()
    }

    fn close(&mut self) -> Arc<Changes> {
        if std::mem::take(&mut self.n_ops) > 1 {
            self.writer.store.counters.txns.add(1);
        }
        if self.writer.pending.open().is_empty() {
            return Arc::new(Changes { revision: self.writer.head, changes: Vec::new() });
        }
        self.writer.head += 1;
        self.writer.pending.close()
    }
}

impl Drop for WriteTxn<'_> {
    fn drop(&mut self) {
        // After `finish` nothing is left to count or to close.
        if self.n_ops > 0 {
            self.close();
        }
    }
}
