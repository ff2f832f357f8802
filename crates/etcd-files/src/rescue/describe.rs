//! Lists the keys that a log entry may change, so that an operator can decide whether to keep the
//! entries after the commit index.

use bytes::Bytes;
use prost::Message;
use quorate_proto::etcdserverpb::{InternalRaftRequest, TxnRequest, request_op::Request};
use quorate_proto::raftpb;

/// The range `[key, range_end)`. An empty `range_end` means a single key, and a zero byte means all
/// keys from `key` on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    pub key: Bytes,
    pub range_end: Bytes,
}

/// The keys that an entry puts or deletes, including both branches of a transaction. Empty for
/// other entries, including lease revocations, which do not list their keys.
pub fn affected_keys(entry: &raftpb::Entry) -> Vec<KeyRange> {
    let mut keys = Vec::new();
    if entry.r#type() != raftpb::EntryType::EntryNormal {
        return keys;
    }
    let data = entry.data.clone().unwrap_or_default();
    if let Ok(request) = InternalRaftRequest::decode(data) {
        let put = request.put.map(|put| KeyRange { key: put.key, range_end: Bytes::new() });
        keys.extend(put);
        keys.extend(request.delete_range.map(|d| KeyRange { key: d.key, range_end: d.range_end }));
        if let Some(txn) = &request.txn {
            collect(txn, &mut keys);
        }
    }
    keys
}

fn collect(txn: &TxnRequest, keys: &mut Vec<KeyRange>) {
    for operation in txn.success.iter().chain(&txn.failure) {
        match &operation.request {
            Some(Request::RequestPut(put)) => {
                keys.push(KeyRange { key: put.key.clone(), range_end: Bytes::new() });
            }
            Some(Request::RequestDeleteRange(delete)) => {
                let (key, range_end) = (delete.key.clone(), delete.range_end.clone());
                keys.push(KeyRange { key, range_end });
            }
            Some(Request::RequestTxn(inner)) => collect(inner, keys),
            Some(Request::RequestRange(_)) | None => {}
        }
    }
}
