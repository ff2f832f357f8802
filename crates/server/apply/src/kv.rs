//! Applies the entries that affect keys: put, delete, compaction and leases. Transactions are in `txn`.
//!
//! Source of the rules: `etcd:server/etcdserver/txn/{put,delete}.go`, `etcd:server/lease/lessor.go`.

use super::applier::{Applier, Refusal};
use super::outcome::Reply;
use bytes::Bytes;
use quorate_mvcc::{Changes, KeyRange, WriteTxn};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseCheckpointRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest, RangeRequest, ResponseHeader,
};
use quorate_proto::stored::{DeleteRangeResponse, PutResponse};
use quorate_state::lease;
use quorate_storage::{Batch, Keyspace};

/// A header with only the revision, as used by responses inside a transaction.
pub(super) fn revision_header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

/// Checks a put's preconditions: its lease must exist, and so must its key if an `ignore_*` option is set.
pub(super) fn check_put(
    txn: &WriteTxn<'_>,
    lessor: &lease::Lessor,
    request: &PutRequest,
) -> Result<(), Refusal> {
    if request.lease != 0 && !lessor.exists(request.lease) {
        return Err(EtcdError::LeaseNotFound.into());
    }
    let needs_key = request.ignore_value || request.ignore_lease;
    if needs_key && txn.view().metadata(&request.key).is_none() {
        return Err(EtcdError::KeyNotFound.into());
    }
    Ok(())
}

/// Executes a put that has passed [`check_put`].
pub(super) fn put(txn: &mut WriteTxn<'_>, request: &PutRequest) -> Result<PutResponse, Refusal> {
    let prev_kv = if request.prev_kv { txn.view().get(&request.key)? } else { None };
    let (mut value, mut lease) = (request.value.clone(), request.lease);
    if request.ignore_value || request.ignore_lease {
        let previous = txn.get(&request.key)?.ok_or(EtcdError::KeyNotFound)?;
        if request.ignore_value {
            value = previous.value;
        }
        if request.ignore_lease {
            lease = previous.lease;
        }
    }
    txn.put(request.key.clone(), value, lease);
    Ok(PutResponse {
        header: revision_header(txn.revision()),
        prev_kv: prev_kv.unwrap_or_default(),
    })
}

pub(super) fn delete_range(
    txn: &mut WriteTxn<'_>,
    request: &DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Refusal> {
    let mut prev_kvs = Vec::new();
    if request.prev_kv {
        let (key, range_end) = (request.key.clone(), request.range_end.clone());
        let range = RangeRequest { key, range_end, ..RangeRequest::default() };
        prev_kvs = txn.view().range(&range)?.kvs;
    }
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let deleted = txn.delete_range(&range);
    Ok(DeleteRangeResponse { header: revision_header(txn.revision()), deleted, prev_kvs })
}

impl Applier {
    pub(super) fn apply_put(
        &mut self,
        batch: &mut Batch,
        request: &PutRequest,
    ) -> Result<Reply, Refusal> {
        self.check_writable(true)?;
        let lessor = self.state.lessor.clone();
        let mut txn = self.writer.txn(batch);
        check_put(&txn, &lessor, request)?;
        let response = put(&mut txn, request)?;
        let changes = txn.finish();
        self.move_leases(&changes);
        Ok(Reply::Put(response))
    }

    pub(super) fn apply_delete_range(
        &mut self,
        batch: &mut Batch,
        request: &DeleteRangeRequest,
    ) -> Result<Reply, Refusal> {
        self.check_writable(false)?;
        let mut txn = self.writer.txn(batch);
        let response = delete_range(&mut txn, request)?;
        let changes = txn.finish();
        self.move_leases(&changes);
        Ok(Reply::DeleteRange(response))
    }

    pub(super) fn apply_compaction(
        &mut self,
        batch: &mut Batch,
        request: &CompactionRequest,
    ) -> Result<Reply, Refusal> {
        self.check_writable(false)?;
        self.writer.compact(batch, request.revision)?;
        Ok(Reply::Done { revision: self.writer.revision() })
    }

    pub(super) fn apply_lease_grant(
        &mut self,
        batch: &mut Batch,
        request: &LeaseGrantRequest,
    ) -> Result<Reply, Refusal> {
        self.check_writable(true)?;
        let (id, ttl) = (request.id, request.ttl);
        self.state.lessor.grant(id, ttl)?;
        batch.put(Keyspace::Lease, lease::row_key(id), lease::encode_row(id, ttl, 0));
        Ok(Reply::LeaseGrant { revision: self.writer.revision(), id, ttl })
    }

    pub(super) fn apply_lease_revoke(
        &mut self,
        batch: &mut Batch,
        request: &LeaseRevokeRequest,
    ) -> Result<Reply, Refusal> {
        self.check_corrupt()?;
        let Some(keys) = self.state.lessor.revoke(request.id) else {
            return Err(EtcdError::LeaseNotFound.into());
        };
        batch.delete(Keyspace::Lease, lease::row_key(request.id));
        let mut txn = self.writer.txn(batch);
        for key in keys {
            txn.delete_range(&KeyRange::new(key, Bytes::new()));
        }
        let revision = txn.revision();
        txn.finish();
        Ok(Reply::Done { revision })
    }

    pub(super) fn apply_lease_checkpoint(
        &mut self,
        batch: &mut Batch,
        request: &LeaseCheckpointRequest,
    ) -> Reply {
        for checkpoint in &request.checkpoints {
            let (id, remaining) = (checkpoint.id, checkpoint.remaining_ttl);
            if let Some(granted) = self.state.lessor.checkpoint(id, remaining) {
                let row = lease::encode_row(id, granted, remaining.clamp(0, granted));
                batch.put(Keyspace::Lease, lease::row_key(id), row);
            }
        }
        Reply::Done { revision: self.writer.revision() }
    }

    /// Updates the lessor for keys whose lease changed.
    pub(super) fn move_leases(&self, changes: &Changes) {
        for change in &changes.changes {
            self.state.lessor.move_key(&change.kv.key, change.previous_lease, change.kv.lease);
        }
    }
}
