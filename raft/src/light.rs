//! Which entries are not worth waking the apply thread for. Heartbeats wait while raft's own thread applies them, so they
//! are few and read no row. Where an entry is applied changes nothing of what it does.

use quorate_proto::etcdserverpb::compare::CompareTarget::{Create, Mod, Version};
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use super::core::{Entry, EntryData};

/// Weight of a group, in searches of the index.
const WEIGHT_MAX: usize = 64;
/// Bytes whose copying weighs as much as a search.
const BYTES_PER_WEIGHT: usize = 8 << 10;
/// Whoever adds a key to a lease must have the right to all its keys, which may be many: four such puts at most.
const LEASED_WEIGHT: usize = 16;

/// See the module.
pub(super) fn is_light(entries: &[Entry]) -> bool {
    let of = |entry: &Entry| match &entry.payload {
        EntryData::Command(command) => {
            Some(command.peek(weight)?? + command.bytes().len() / BYTES_PER_WEIGHT)
        }
        EntryData::Blank | EntryData::Change(_) => None,
    };
    entries.len() <= WEIGHT_MAX
        && entries.iter().try_fold(WEIGHT_MAX, |left, entry| left.checked_sub(of(entry)?)).is_some()
}

/// `None` where the request may need more of the state than the index.
fn weight(request: &InternalRaftRequest) -> Option<usize> {
    let Some(txn) = &request.txn else { return put_weight(request.put.as_ref()?) };
    let compares = txn.compare.iter().map(|compare| {
        let is_indexed = matches!(compare.target(), Version | Create | Mod);
        (is_indexed && compare.range_end.is_empty()).then_some(1)
    });
    let ops = txn.success.iter().chain(&txn.failure).map(|op| match &op.request {
        Some(Request::RequestPut(put)) => put_weight(put),
        _ => None,
    });
    compares.chain(ops).sum()
}

fn put_weight(put: &PutRequest) -> Option<usize> {
    let reads_a_row = put.prev_kv || put.ignore_value || put.ignore_lease;
    (!reads_a_row).then_some(if put.lease == 0 { 1 } else { LEASED_WEIGHT })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Draft;
    use crate::core::ORIGIN;
    use quorate_proto::etcdserverpb::compare::CompareTarget::{self, Lease, Value};
    use quorate_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
    use std::sync::Arc;

    /// How many of such a request are light together.
    fn n_light(request: InternalRaftRequest) -> usize {
        let command = Arc::new(Draft::from(request).into_command());
        let entries = vec![Entry { log_id: ORIGIN, payload: EntryData::Command(command) }; 100];
        (1..=100).filter(|n| is_light(&entries[..*n])).count()
    }

    #[test]
    fn puts_are_light_while_they_are_few_and_read_nothing() {
        let n = |put| n_light(InternalRaftRequest { put: Some(put), ..Default::default() });
        assert_eq!(n(PutRequest::default()), 64);
        assert_eq!(n(PutRequest { lease: 7, ..Default::default() }), 4);
        assert_eq!(n(PutRequest { value: vec![0; 1 << 20].into(), ..Default::default() }), 0);
        assert_eq!(n(PutRequest { prev_kv: true, ..Default::default() }), 0);
    }

    #[test]
    fn a_txn_is_light_only_if_neither_branch_reads() {
        let put = || Request::RequestPut(PutRequest::default());
        let n = |target: CompareTarget, range_end: &'static str, otherwise| {
            let (target, range_end) = (target.into(), range_end.into());
            let txn = TxnRequest {
                compare: vec![Compare { target, range_end, ..Default::default() }],
                success: vec![RequestOp { request: Some(put()) }],
                failure: vec![RequestOp { request: Some(otherwise) }],
            };
            n_light(InternalRaftRequest { txn: Some(txn), ..Default::default() })
        };
        assert_eq!(n(Mod, "", put()), 21);
        assert_eq!(n(Mod, "", Request::RequestRange(Default::default())), 0);
        assert_eq!([n(Mod, "z", put()), n(Value, "", put()), n(Lease, "", put())], [0; 3]);
    }
}
