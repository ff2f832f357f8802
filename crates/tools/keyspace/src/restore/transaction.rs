//! Builds the guarded transaction for a batch of steps, and reads why it failed.
//!
//! A `Record` is one step: a key with its old and new value. Its guard is the modification revision
//! that the key must still have.

use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::response_op::Response;
use quorate_proto::etcdserverpb::{self as pb};

use super::frame::Record;

/// Applies all records if every key is as the plan saw it. Otherwise it reads each key's revision, in the same order.
pub(super) fn guarded(records: &[Record]) -> pb::TxnRequest {
    let guard = |record: &Record| pb::Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: record.key.clone(),
        target_union: Some(TargetUnion::ModRevision(record.guard())),
        ..Default::default()
    };
    let write = |record: &Record| {
        let key = record.key.clone();
        match &record.after {
            Some(after) => {
                let (value, lease) = (after.value.clone(), after.lease);
                Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
            }
            None => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
            }
        }
    };
    let read = |record: &Record| {
        let key = record.key.clone();
        Request::RequestRange(pb::RangeRequest { key, keys_only: true, ..Default::default() })
    };
    let operation = |request| pb::RequestOp { request: Some(request) };
    pb::TxnRequest {
        compare: records.iter().map(guard).collect(),
        success: records.iter().map(write).map(operation).collect(),
        failure: records.iter().map(read).map(operation).collect(),
    }
}

/// The positions of the records whose guard failed.
pub(super) fn failed_guards(records: &[Record], response: &pb::TxnResponse) -> Vec<usize> {
    let revisions = response.responses.iter().map(|read| match &read.response {
        Some(Response::ResponseRange(range)) => range.kvs.first().map_or(0, |kv| kv.mod_revision),
        _ => 0,
    });
    let compared = records.iter().zip(revisions).enumerate();
    compared.filter(|(_, (record, found))| record.guard() != *found).map(|(at, _)| at).collect()
}
