//! Describes what a log entry may change, so that an operator can decide whether to keep the
//! entries after the commit index.

use bytes::Bytes;
use prost::Message;
use quorate_input::go_quote::quote;
use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::{Compare, InternalRaftRequest, TxnRequest, request_op::Request};
use quorate_proto::raftpb;

use crate::request::v2_request;

/// Longest key in the description of an entry.
const KEY_SHOWN_MAX: usize = 60;

/// The range `[key, range_end)`. An empty `range_end` means a single key, and a zero byte means all
/// keys from `key` on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    pub key: Bytes,
    pub range_end: Bytes,
}

/// The v3 request in an entry, if it has one.
pub fn request_of(entry: &raftpb::Entry) -> Option<InternalRaftRequest> {
    let data = entry.data.clone().filter(|_| entry.r#type() == raftpb::EntryType::EntryNormal)?;
    InternalRaftRequest::decode(data).ok()
}

/// The keys that an entry puts or deletes, including both branches of a transaction. Empty for
/// other entries, including lease revocations, which do not list their keys.
pub fn affected_keys(entry: &raftpb::Entry) -> Vec<KeyRange> {
    let range = |write| match write {
        Request::RequestPut(put) => Some(KeyRange { key: put.key, range_end: Bytes::new() }),
        Request::RequestDeleteRange(delete) => {
            Some(KeyRange { key: delete.key, range_end: delete.range_end })
        }
        Request::RequestRange(_) | Request::RequestTxn(_) => None,
    };
    request_of(entry).iter().flat_map(writes).filter_map(range).collect()
}

/// Whether a request can create a revision.
pub fn may_write(request: &InternalRaftRequest) -> bool {
    request.lease_revoke.is_some() || !writes(request).is_empty()
}

/// The puts and deletes of a request, including each branch of a transaction that can run.
pub(super) fn writes(request: &InternalRaftRequest) -> Vec<Request> {
    let mut found = Vec::from_iter(request.put.clone().map(Request::RequestPut));
    found.extend(request.delete_range.clone().map(Request::RequestDeleteRange));
    request.txn.iter().for_each(|txn| collect_writes(txn, &mut found));
    found
}

/// No version is negative. A recovery ends with a test write under this condition.
fn is_never_true(compare: &Compare) -> bool {
    compare.target() == CompareTarget::Version
        && compare.result() == CompareResult::Less
        && compare.target_union == Some(TargetUnion::Version(0))
}

fn collect_writes(txn: &TxnRequest, found: &mut Vec<Request>) {
    let success = if txn.compare.iter().any(is_never_true) { &[] } else { &txn.success[..] };
    for operation in success.iter().chain(&txn.failure) {
        match &operation.request {
            Some(Request::RequestTxn(inner)) => collect_writes(inner, found),
            Some(Request::RequestRange(_)) | None => {}
            Some(write) => found.push(write.clone()),
        }
    }
}

/// What an entry would do, for example `put "/registry/x"`.
pub fn describe(entry: &raftpb::Entry) -> String {
    let short = |key: &[u8]| quote(&key[..key.len().min(KEY_SHOWN_MAX)]);
    if entry.r#type() != raftpb::EntryType::EntryNormal {
        return "change the membership".into();
    }
    if entry.data().is_empty() {
        return "nothing (a new leader's first entry)".into();
    }
    let request = request_of(entry);
    if let Some(v2) = v2_request(entry).or_else(|| Some(*request.as_ref()?.v2.clone()?)) {
        // Users' keys lie below `/1`.
        let path = v2.path.strip_prefix(b"/1").unwrap_or(&v2.path);
        return match v2.method.as_str() {
            "SYNC" => "expire v2 API keys".into(),
            method => format!("{method} {} in the v2 API", short(path)),
        };
    }
    let Some(request) = request else { return "an entry that cannot be read".into() };
    let ranges = affected_keys(entry);
    let keys = ranges.iter().map(|range| short(&range.key)).collect::<Vec<_>>().join(", ");
    let is_range = ranges.iter().any(|range| !range.range_end.is_empty());
    let kinds = [
        (request.put.is_some(), &*format!("put {keys}")),
        (request.txn.is_some(), &format!("txn on {keys}")),
        (is_range, &format!("delete {keys} and a range after it")),
        (request.delete_range.is_some(), &format!("delete {keys}")),
        (request.lease_grant.is_some(), "grant a lease"),
        (request.lease_revoke.is_some(), "revoke a lease"),
        (request.lease_checkpoint.is_some(), "checkpoint leases"),
        (request.compaction.is_some(), "compact"),
        (request.alarm.is_some(), "set or clear an alarm"),
        (request.cluster_member_attr_set.is_some(), "publish a member's client URLs"),
        (request.cluster_version_set.is_some(), "set the cluster version"),
    ];
    let known = kinds.iter().find(|(matches, _)| *matches);
    known.map_or("a change of users, roles or settings", |(_, what)| what).to_owned()
}
