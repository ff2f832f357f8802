//! Validates requests without reading the state. These are etcd's static checks, in etcd's order.
//!
//! Source: `etcd:server/etcdserver/api/v3rpc/key.go`.

use bytes::Bytes;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use std::collections::{BTreeMap, HashSet};
use std::ops::Bound;

/// Maximum nesting of transactions. The protobuf decoder allows 100 nested messages. Each nested transaction uses two, and
/// the log entry adds one. An entry that cannot be decoded would stop every member. In etcd, nesting is limited only by
/// `--max-txn-ops`.
const TXN_DEPTH_MAX: usize = 48;

/// Checks a range request.
///
/// # Errors
/// No key, or an unknown sort order or target.
pub fn check_range(request: &RangeRequest) -> Result<(), EtcdError> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if SortOrder::try_from(request.sort_order).is_err()
        || SortTarget::try_from(request.sort_target).is_err()
    {
        return Err(EtcdError::InvalidSortOption);
    }
    Ok(())
}

/// Checks a put request.
///
/// # Errors
/// The key is empty, or the request sets both `ignore_value` and a value, or both `ignore_lease` and a lease.
pub fn check_put(request: &PutRequest) -> Result<(), EtcdError> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(EtcdError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(EtcdError::LeaseProvided);
    }
    Ok(())
}

/// Checks a delete request.
///
/// # Errors
/// No key.
pub fn check_delete_range(request: &DeleteRangeRequest) -> Result<(), EtcdError> {
    if request.key.is_empty() { Err(EtcdError::EmptyKey) } else { Ok(()) }
}

/// Checks a transaction and everything in it. `ops_max` is `--max-txn-ops`.
///
/// # Errors
/// There are too many operations or levels, an operation is invalid, or one branch writes a key twice.
pub fn check_txn(request: &TxnRequest, ops_max: usize) -> Result<(), EtcdError> {
    check_txn_ops(request, ops_max, TXN_DEPTH_MAX)?;
    for branch in [&request.success, &request.failure] {
        written_keys(branch)?;
        check_open_deletes(branch, None)?;
    }
    Ok(())
}

/// Rejects a put with an `ignore_*` option if an earlier open-ended delete (`range_end` is `\0`) removes its key. The
/// duplicate check overlooks such deletes, as etcd's does, and the put would fail after the delete has been applied.
///
/// `deleted_from` is the lowest start of the open-ended deletes before `ops`. Returns the lowest start after them.
fn check_open_deletes<'a>(
    ops: &'a [RequestOp],
    mut deleted_from: Option<&'a [u8]>,
) -> Result<Option<&'a [u8]>, EtcdError> {
    for op in ops {
        let starts = match &op.request {
            Some(Op::RequestPut(put)) if put.ignore_value || put.ignore_lease => {
                if deleted_from.is_some_and(|start| start <= &put.key[..]) {
                    return Err(EtcdError::DuplicateKey);
                }
                continue;
            }
            Some(Op::RequestDeleteRange(delete)) if delete.range_end[..] == [0] => {
                [deleted_from, Some(&delete.key[..])]
            }
            Some(Op::RequestTxn(txn)) => [
                check_open_deletes(&txn.success, deleted_from)?,
                check_open_deletes(&txn.failure, deleted_from)?,
            ],
            _ => continue,
        };
        deleted_from = starts.into_iter().flatten().min();
    }
    Ok(deleted_from)
}

/// Checks the size, depth and individual operations of a transaction. As in etcd, a nested transaction may use only
/// what its parent leaves of `ops_max`.
fn check_txn_ops(request: &TxnRequest, ops_max: usize, depth_max: usize) -> Result<(), EtcdError> {
    let ops = request.compare.len().max(request.success.len()).max(request.failure.len());
    if ops > ops_max {
        return Err(EtcdError::TooManyOps);
    }
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(EtcdError::EmptyKey);
    }
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Op::RequestRange(range)) => check_range(range)?,
            Some(Op::RequestPut(put)) => check_put(put)?,
            Some(Op::RequestDeleteRange(delete)) => check_delete_range(delete)?,
            Some(Op::RequestTxn(_)) if depth_max == 0 => return Err(EtcdError::TooManyOps),
            Some(Op::RequestTxn(txn)) => check_txn_ops(txn, ops_max - ops, depth_max - 1)?,
            None => return Err(EtcdError::KeyNotFound),
        }
    }
    Ok(())
}

/// The keys that a branch deletes. A request can nest 100,000 operations, so lookups must not be linear.
#[derive(Default)]
struct Deleted<'a> {
    keys: HashSet<&'a [u8]>,
    /// Maps the start of each interval to its end. Intervals neither overlap nor touch.
    intervals: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> Deleted<'a> {
    fn contains(&self, key: &[u8]) -> bool {
        let before = (Bound::Unbounded, Bound::Included(key));
        let interval = self.intervals.range::<[u8], _>(before).next_back();
        self.keys.contains(key) || interval.is_some_and(|(_, end)| key < *end)
    }

    fn insert(&mut self, request: &'a DeleteRangeRequest) {
        if request.range_end.is_empty() {
            self.keys.insert(&request.key);
        } else {
            // etcd treats "\0" as an ordinary end here, which makes the interval empty. Accept what etcd accepts.
            self.insert_interval(&request.key, &request.range_end);
        }
    }

    /// Adds an interval, merging it with all intervals that it overlaps or touches.
    fn insert_interval(&mut self, mut start: &'a [u8], mut end: &'a [u8]) {
        if start >= end {
            return;
        }
        let before = (Bound::Unbounded, Bound::Included(start));
        let reaching = self.intervals.range::<[u8], _>(before).next_back();
        if let Some((earlier, _)) = reaching.filter(|(_, interval_end)| **interval_end >= start) {
            start = earlier;
        }
        let after = |start| (Bound::Included(start), Bound::Unbounded);
        while let Some((&next, &interval_end)) =
            self.intervals.range::<[u8], _>(after(start)).next()
            && next <= end
        {
            self.intervals.remove(next);
            end = end.max(interval_end);
        }
        self.intervals.insert(start, end);
    }

    fn extend(&mut self, other: Deleted<'a>) {
        self.keys.extend(other.keys);
        for (start, end) in other.intervals {
            self.insert_interval(start, end);
        }
    }
}

/// Keys that a branch puts and deletes.
#[derive(Default)]
struct WriteSet<'a> {
    puts: HashSet<&'a Bytes>,
    deletes: Deleted<'a>,
}

impl<'a> WriteSet<'a> {
    /// Adds a put. Fails if this branch already writes the key.
    fn put(&mut self, key: &'a Bytes) -> Result<(), EtcdError> {
        if self.deletes.contains(key) || !self.puts.insert(key) {
            return Err(EtcdError::DuplicateKey);
        }
        Ok(())
    }
}

/// Collects the keys that a branch writes, nested branches included. Fails if it puts a key twice, or puts and deletes
/// it.
fn written_keys(ops: &[RequestOp]) -> Result<WriteSet<'_>, EtcdError> {
    let mut written = WriteSet::default();
    // A single put or range cannot conflict with anything.
    if let [RequestOp { request: Some(Op::RequestPut(_) | Op::RequestRange(_)) }] = ops {
        if let Some(Op::RequestPut(put)) = &ops[0].request {
            written.puts.insert(&put.key);
        }
        return Ok(written);
    }
    for op in ops {
        if let Some(Op::RequestDeleteRange(delete)) = &op.request {
            written.deletes.insert(delete);
        }
    }
    for op in ops {
        let Some(Op::RequestTxn(txn)) = &op.request else { continue };
        let then = written_keys(&txn.success)?;
        let otherwise = written_keys(&txn.failure)?;
        for key in &then.puts {
            written.put(key)?;
        }
        for key in &otherwise.puts {
            // Only one of the two branches is taken, so they may put the same key.
            if !then.puts.contains(key) || written.deletes.contains(key) {
                written.put(key)?;
            }
        }
        written.deletes.extend(then.deletes);
        written.deletes.extend(otherwise.deletes);
    }
    for op in ops {
        if let Some(Op::RequestPut(put)) = &op.request {
            written.put(&put.key)?;
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &'static str) -> RequestOp {
        let put = PutRequest { key: key.into(), ..PutRequest::default() };
        RequestOp { request: Some(Op::RequestPut(put)) }
    }

    fn delete(key: &'static str, range_end: &'static str) -> RequestOp {
        let delete =
            DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false };
        RequestOp { request: Some(Op::RequestDeleteRange(delete)) }
    }

    fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
        TxnRequest { compare: vec![], success, failure }
    }

    fn nested(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        RequestOp { request: Some(Op::RequestTxn(txn(success, failure))) }
    }

    /// A key may be written once per path through the transaction, including nested ones.
    #[test]
    fn duplicate_keys() {
        let duplicate = Err(EtcdError::DuplicateKey);
        for ops in [
            vec![put("a"), put("a")],
            vec![put("b"), delete("a", "c")],
            vec![delete("a", "c"), put("b")],
            vec![put("a"), nested(vec![put("a")], vec![])],
            vec![nested(vec![put("a")], vec![]), nested(vec![], vec![put("a")])],
            vec![nested(vec![delete("a", "")], vec![]), put("a")],
        ] {
            assert_eq!(check_txn(&txn(ops.clone(), vec![]), 128), duplicate, "{ops:?}");
        }
        for ops in [
            vec![put("a"), put("b")],
            vec![put("c"), delete("a", "c")],
            vec![nested(vec![put("a")], vec![put("a")])],
            vec![delete("a", "c"), delete("b", "")],
            vec![put("z"), delete("a", "\0")],
        ] {
            assert_eq!(check_txn(&txn(ops.clone(), vec![]), 128), Ok(()), "{ops:?}");
        }
        assert_eq!(check_txn(&txn(vec![put("a")], vec![put("a")]), 128), Ok(()));
    }

    #[test]
    fn put_cannot_keep_the_value_of_a_key_that_an_open_ended_delete_removed() {
        let keep = |key: &'static str| {
            let put = PutRequest { key: key.into(), ignore_value: true, ..PutRequest::default() };
            RequestOp { request: Some(Op::RequestPut(put)) }
        };
        for ops in [
            vec![delete("d", "\0"), keep("d")],
            vec![delete("d", "\0"), delete("x", "\0"), nested(vec![], vec![keep("e")])],
            vec![nested(vec![], vec![delete("\0", "\0")]), keep("e")],
        ] {
            let outcome = check_txn(&txn(vec![], ops.clone()), 128);
            assert_eq!(outcome, Err(EtcdError::DuplicateKey), "{ops:?}");
        }
        for ops in [
            vec![delete("d", "\0"), keep("c")],
            vec![delete("d", "\0"), put("e")],
            vec![keep("e"), delete("d", "\0")],
            vec![nested(vec![delete("d", "\0")], vec![keep("e")])],
        ] {
            assert_eq!(check_txn(&txn(ops.clone(), vec![]), 128), Ok(()), "{ops:?}");
        }
    }

    /// A nested transaction may have only as many operations as its parent has left of `--max-txn-ops`.
    #[test]
    fn too_many_ops() {
        let ops = vec![put("a"), nested(vec![put("b"), put("c")], vec![])];
        assert_eq!(check_txn(&txn(ops.clone(), vec![]), 4), Ok(()));
        assert_eq!(check_txn(&txn(ops, vec![]), 3), Err(EtcdError::TooManyOps));
    }

    /// Overlapping, adjacent and nested deletes merge into one interval, in any order.
    #[test]
    fn deleted_intervals_are_merged() {
        let spans =
            [("c", "e"), ("g", "h"), ("a", "b"), ("d", "g"), ("x", "x"), ("z", "y"), ("d", "e")];
        for turn in 0..spans.len() {
            let mut deleted = Deleted::default();
            for n in 0..spans.len() {
                let (start, end) = spans[(n + turn) % spans.len()];
                deleted.insert_interval(start.as_bytes(), end.as_bytes());
            }
            let held: String =
                ('a'..='z').filter(|c| deleted.contains(c.to_string().as_bytes())).collect();
            assert_eq!(held, "acdefg");
            assert_eq!(deleted.intervals.len(), 2);
        }
    }

    /// The deepest accepted transaction can be decoded as a log entry, and one more level is rejected.
    #[test]
    fn the_deepest_txn_can_be_decoded() {
        use prost::Message;
        use quorate_proto::etcdserverpb::InternalRaftRequest;
        let of_depth = |depth: usize| {
            let innermost = txn(vec![put("a")], vec![]);
            (0..depth).fold(innermost, |inner, _| {
                let inner = RequestOp { request: Some(Op::RequestTxn(inner)) };
                txn(vec![], vec![inner])
            })
        };
        let deepest = of_depth(TXN_DEPTH_MAX);
        assert_eq!(check_txn(&deepest, 128), Ok(()));
        let entry = InternalRaftRequest { txn: Some(deepest), ..Default::default() };
        assert_eq!(InternalRaftRequest::decode(&*entry.encode_to_vec()).unwrap(), entry);
        assert_eq!(check_txn(&of_depth(TXN_DEPTH_MAX + 1), 128), Err(EtcdError::TooManyOps));
    }

    /// An operation without a request is reported as etcd reports it.
    #[test]
    fn empty_operations() {
        let request = txn(vec![RequestOp { request: None }], vec![]);
        assert_eq!(check_txn(&request, 128), Err(EtcdError::KeyNotFound));
        assert_eq!(check_txn(&txn(vec![put("")], vec![]), 128), Err(EtcdError::EmptyKey));
    }
}
