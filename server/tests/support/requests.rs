//! The plainest form of each request. A test sets further fields with `..`.

use bytes::Bytes;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::watch_request::RequestUnion;

/// Shorthand for bytes.
pub fn b(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn put(key: &str, value: impl AsRef<[u8]>) -> pb::PutRequest {
    let value = Bytes::copy_from_slice(value.as_ref());
    pb::PutRequest { key: b(key), value, ..Default::default() }
}

/// Reads `[key, end)`, or one key if `end` is empty.
pub fn range(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: b(key), range_end: b(end), ..Default::default() }
}

pub fn delete(key: &str, end: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: b(key), range_end: b(end), prev_kv: false }
}

pub fn txn(compare: Vec<pb::Compare>, success: Vec<Op>, failure: Vec<Op>) -> pb::TxnRequest {
    let ops = |list: Vec<Op>| list.into_iter().map(|op| pb::RequestOp { request: Some(op) });
    pb::TxnRequest { compare, success: ops(success).collect(), failure: ops(failure).collect() }
}

/// An unconditional transaction.
pub fn always(ops: Vec<Op>) -> pb::TxnRequest {
    txn(Vec::new(), ops, Vec::new())
}

/// A watch from now on, for [`create`].
pub fn watch_of(key: &str, end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: b(key), range_end: b(end), ..Default::default() }
}

pub fn create(watch: pb::WatchCreateRequest) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(watch)) }
}

/// Reads the response to a snapshot request to its end.
pub async fn download(
    response: tonic::Response<tonic::Streaming<pb::SnapshotResponse>>,
) -> Vec<u8> {
    let mut stream = response.into_inner();
    let mut file = Vec::new();
    while let Some(chunk) = stream.message().await.unwrap() {
        file.extend_from_slice(&chunk.blob);
    }
    file
}
