//! Applies transactions. The comparisons first select a branch of the transaction and of each nested transaction. The
//! operations in those branches (the path) are then validated and executed.
//!
//! Source of the rules: `etcd:server/etcdserver/txn/txn.go`.

use super::applier::{Applier, Refusal};
use super::kv;
use super::outcome::Reply;
use bytes::Bytes;
use quorate_etcd_files::RequestError;
use quorate_mvcc::{EncodedPair, MvccError, RangeResult, ReadView, WriteTxn};
use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, ResponseHeader, TxnRequest};
use quorate_proto::mvccpb::KeyValue;
use quorate_proto::stored::response_op::Response as OpResponse;
use quorate_proto::stored::{RangeResponse, ResponseOp, TxnResponse};
use quorate_raft::Fatal;
use quorate_state::lease::Lessor;
use quorate_storage::Batch;
use std::cmp::Ordering;

/// The branch selected for each transaction and nested transaction, in execution order.
struct Path {
    /// True for the success branch, false for the failure branch.
    taken: std::collections::VecDeque<bool>,
}

impl Path {
    /// Evaluates all compares, nested ones included, against the state before the transaction.
    fn choose(view: &ReadView<'_>, request: &TxnRequest) -> Result<Path, MvccError> {
        let mut taken = std::collections::VecDeque::new();
        choose_branch(view, request, &mut taken)?;
        Ok(Path { taken })
    }

    fn next(&mut self) -> bool {
        self.taken.pop_front().expect("a choice was made for every transaction on the path")
    }
}

fn choose_branch(
    view: &ReadView<'_>,
    request: &TxnRequest,
    taken: &mut std::collections::VecDeque<bool>,
) -> Result<(), MvccError> {
    let mut holds = true;
    for compare in &request.compare {
        if !compare_holds(view, compare)? {
            holds = false;
            break;
        }
    }
    taken.push_back(holds);
    for op in branch(request, holds) {
        if let Some(Op::RequestTxn(nested)) = &op.request {
            choose_branch(view, nested, taken)?;
        }
    }
    Ok(())
}

fn branch(request: &TxnRequest, holds: bool) -> &[RequestOp] {
    if holds { &request.success } else { &request.failure }
}

/// A comparison succeeds if it holds for every key in its range. If the range contains no keys, the comparison is
/// evaluated as for a missing key.
fn compare_holds(view: &ReadView<'_>, compare: &Compare) -> Result<bool, MvccError> {
    // Avoid reading the value if possible. Every Kubernetes write compares a revision, and a disk read here would delay
    // all later entries.
    let keys_only = !matches!(compare.target(), CompareTarget::Value | CompareTarget::Lease);
    if compare.range_end.is_empty() {
        let pair = if keys_only { view.metadata(&compare.key) } else { view.get(&compare.key)? };
        return Ok(pair_holds(compare, pair.as_ref()));
    }
    let (key, range_end) = (compare.key.clone(), compare.range_end.clone());
    let pairs =
        view.range(&RangeRequest { key, range_end, keys_only, ..RangeRequest::default() })?.kvs;
    if pairs.is_empty() {
        return Ok(pair_holds(compare, None));
    }
    Ok(pairs.iter().all(|pair| pair_holds(compare, Some(pair))))
}

/// As in etcd, an unknown result operator (from a newer client) succeeds, and an unknown target compares as equal.
fn pair_holds(compare: &Compare, pair: Option<&KeyValue>) -> bool {
    // A missing key has no value, not even an empty one. Its numeric fields are all zero.
    if pair.is_none() && compare.target() == CompareTarget::Value {
        return false;
    }
    let ordering = ordering(compare, pair);
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering == Ordering::Equal,
        Ok(CompareResult::NotEqual) => ordering != Ordering::Equal,
        Ok(CompareResult::Greater) => ordering == Ordering::Greater,
        Ok(CompareResult::Less) => ordering == Ordering::Less,
        Err(_) => true,
    }
}

fn ordering(compare: &Compare, pair: Option<&KeyValue>) -> Ordering {
    let Ok(target) = CompareTarget::try_from(compare.target) else { return Ordering::Equal };
    let number = |of: fn(&KeyValue) -> i64| pair.map_or(0, of).cmp(&compare_operand(compare));
    match target {
        CompareTarget::Value => {
            let expected = match &compare.target_union {
                Some(TargetUnion::Value(value)) => value.clone(),
                _ => Bytes::new(),
            };
            pair.map(|pair| pair.value.cmp(&expected)).unwrap_or(Ordering::Less)
        }
        CompareTarget::Version => number(|pair| pair.version),
        CompareTarget::Create => number(|pair| pair.create_revision),
        CompareTarget::Mod => number(|pair| pair.mod_revision),
        CompareTarget::Lease => number(|pair| pair.lease),
    }
}

/// The number to compare with, or 0 if the union's variant does not match the target.
fn compare_operand(compare: &Compare) -> i64 {
    match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    }
}

/// Validates the operations on the path: the preconditions of puts and the revisions of ranges.
fn check_path(
    txn: &WriteTxn<'_>,
    lessor: &Lessor,
    request: &TxnRequest,
    path: &mut Path,
) -> Result<(), Refusal> {
    let holds = path.next();
    for op in branch(request, holds) {
        match &op.request {
            Some(Op::RequestPut(put)) => kv::check_put(txn, lessor, put)?,
            Some(Op::RequestRange(range)) => txn.view().check_revision(range.revision)?,
            Some(Op::RequestTxn(nested)) => check_path(txn, lessor, nested, path)?,
            Some(Op::RequestDeleteRange(_)) => {}
            // A transaction with an empty operation is never proposed. So this operation is of a kind that this release
            // does not know, and the decoder skipped it.
            None => return Err(Refusal::Fatal(Fatal::new(RequestError::Unknown))),
        }
    }
    Ok(())
}

fn execute(
    txn: &mut WriteTxn<'_>,
    request: &TxnRequest,
    path: &mut Path,
) -> Result<TxnResponse, Refusal> {
    let succeeded = path.next();
    let mut responses = Vec::with_capacity(branch(request, succeeded).len());
    for op in branch(request, succeeded) {
        let response = match &op.request {
            Some(Op::RequestRange(range)) => {
                Some(OpResponse::ResponseRange(range_response(txn.range(range)?)))
            }
            Some(Op::RequestPut(put)) => Some(OpResponse::ResponsePut(kv::put(txn, put)?)),
            Some(Op::RequestDeleteRange(delete)) => {
                Some(OpResponse::ResponseDeleteRange(kv::delete_range(txn, delete)?))
            }
            Some(Op::RequestTxn(nested)) => {
                let mut response = execute(txn, nested, path)?;
                response.header = Some(ResponseHeader::default());
                Some(OpResponse::ResponseTxn(response))
            }
            None => None,
        };
        responses.push(ResponseOp { response });
    }
    Ok(TxnResponse { header: None, succeeded, responses })
}

fn range_response(result: RangeResult<EncodedPair>) -> RangeResponse {
    RangeResponse {
        header: kv::revision_header(result.revision),
        kvs: result.kvs,
        more: result.more,
        count: result.count,
    }
}

/// Executes a transaction that contains only ranges on a read view, without going through the log.
///
/// # Errors
/// A revision is compacted or in the future, or storage fails.
pub fn read_only_txn(view: &ReadView<'_>, request: &TxnRequest) -> Result<TxnResponse, MvccError> {
    let mut path = Path::choose(view, request)?;
    let succeeded = path.next();
    let ops = branch(request, succeeded);
    for op in ops {
        if let Some(Op::RequestRange(range)) = &op.request {
            view.check_revision(range.revision)?;
        }
    }
    let mut responses = Vec::with_capacity(ops.len());
    for op in ops {
        if let Some(Op::RequestRange(range)) = &op.request {
            let response = OpResponse::ResponseRange(range_response(view.range(range)?));
            responses.push(ResponseOp { response: Some(response) });
        }
    }
    let header = kv::revision_header(view.revision());
    Ok(TxnResponse { header, succeeded, responses })
}

/// True if either branch contains a put, which the NOSPACE alarm forbids.
pub(super) fn may_put(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|op| match &op.request {
        Some(Op::RequestPut(_)) => true,
        Some(Op::RequestTxn(nested)) => may_put(nested),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => false,
    })
}

impl Applier {
    pub(super) fn apply_txn(
        &mut self,
        batch: &mut Batch,
        request: &TxnRequest,
    ) -> Result<Reply, Refusal> {
        self.check_writable(may_put(request))?;
        let lessor = self.state.lessor.clone();
        let mut txn = self.writer.txn(batch);
        let mut path = Path::choose(&txn.view(), request)?;
        let mut path_copy = Path { taken: path.taken.clone() };
        check_path(&txn, &lessor, request, &mut path_copy)?;
        let mut response = execute(&mut txn, request, &mut path)?;
        response.header = kv::revision_header(txn.revision());
        let changes = txn.finish();
        self.move_leases(&changes);
        Ok(Reply::Txn(response))
    }
}
