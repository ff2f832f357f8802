//! Finds the leases of a lock's keys, which etcd 3.7 omits from a listing without values.

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use super::Source;
use crate::query::Entry;

/// Servers choose long IDs. This spares a request for names such as `1` or `db`.
const ID_DIGITS_MIN: usize = 8;

/// A lock's keys are named after their leases. If the server confirms that for the first such key, it is assumed for the
/// others. If that fails, the keys are only not shown as a lock.
pub async fn fill(source: &mut Source, entries: &mut [Entry]) {
    let candidates = entries.iter_mut().filter_map(|entry| match entry {
        Entry::Key(row) if row.lease == 0 => Some((lease_in_name(&row.key)?, row)),
        Entry::Key(_) | Entry::Folder { .. } | Entry::Gap { .. } => None,
    });
    let candidates = Vec::from_iter(candidates);
    let Some((lease, first)) = candidates.first() else { return };
    if source.txn(has_lease(&first.key, *lease)).await.is_ok_and(|answer| answer.succeeded) {
        for (lease, row) in candidates {
            row.lease = lease;
        }
    }
}

fn lease_in_name(key: &[u8]) -> Option<i64> {
    let name = std::str::from_utf8(key.rsplit(|byte| *byte == b'/').next()?).ok()?;
    let lease = i64::from_str_radix(name, 16).ok()?;
    (name.len() >= ID_DIGITS_MIN && format!("{lease:x}") == name).then_some(lease)
}

/// It returns no value. Its only operation is a serializable read, so it needs neither the log nor a quorum.
fn has_lease(key: &[u8], lease: i64) -> pb::TxnRequest {
    let compare = pb::Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Lease.into(),
        key: key.to_vec().into(),
        target_union: Some(TargetUnion::Lease(lease)),
        ..Default::default()
    };
    let count = pb::RangeRequest {
        key: compare.key.clone(),
        count_only: true,
        serializable: true,
        ..Default::default()
    };
    let count = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(count)) };
    pb::TxnRequest { compare: vec![compare], success: vec![count], failure: Vec::new() }
}
