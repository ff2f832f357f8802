//! Applies one log entry. A request that etcd would reject changes nothing. A request that cannot
//! be applied faithfully aborts the rescue.

use bytes::Bytes;
use prost::Message;
use quorate_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, InternalRaftRequest, LeaseCheckpointRequest,
    LeaseGrantRequest, PutRequest, TxnRequest, alarm_request::AlarmAction, request_op::Request,
};
use quorate_proto::{etcdserverpb, leasepb, raftpb};

use super::state::State;
use super::store::Changes;
use super::txn::{self, Rejection, check_put};
use super::{auth, permission, v2};
use crate::decode_request;
use crate::error::Result;
use crate::rows::{Revision, bucket, lease_key, meta};

/// etcd's maximum lease TTL, in seconds.
const TTL_MAX: i64 = 9_000_000_000;
/// The minimum lease TTL with default timings (1.5 election timeouts, rounded up), in seconds.
const TTL_MIN: i64 = 2;

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Applied {
    /// The entry was applied, or was a no-op.
    Done,
    /// etcd would have returned this error.
    Refused(Rejection),
    /// The entry cannot be applied offline. The reason follows "entry 7 cannot be applied: ".
    Impossible(&'static str),
}

pub(super) fn apply(state: &mut State<'_>, entry: &raftpb::Entry) -> Result<Applied> {
    let data = entry.data.clone().unwrap_or_default();
    // Membership is not carried over, and a new leader's first entry is empty.
    if entry.r#type() != raftpb::EntryType::EntryNormal || data.is_empty() {
        return Ok(Applied::Done);
    }
    let Ok(request) = decode_request(data) else {
        return Ok(Applied::Impossible("unknown request type"));
    };
    if let Some(applied) = auth::apply(state, &request) {
        return Ok(applied);
    }
    if let Some(v2) = &request.v2 {
        return Ok(v2::apply(state, &request, v2));
    }
    if let Some(rejection) = permission::check(state, &request) {
        return Ok(Applied::Refused(rejection));
    }
    let rejection = match request {
        InternalRaftRequest { put: Some(put), .. } => apply_put(state, &put)?,
        InternalRaftRequest { delete_range: Some(delete), .. } => {
            if state.has_alarm(AlarmType::Corrupt) {
                return Ok(Applied::Refused("corrupt cluster"));
            }
            let mut changes = Changes::begin(state);
            changes.delete(&delete.key, &delete.range_end);
            changes.finish();
            None
        }
        InternalRaftRequest { txn: Some(txn), .. } => apply_txn(state, &txn)?,
        InternalRaftRequest { compaction: Some(compaction), .. } => compact(state, &compaction),
        InternalRaftRequest { lease_grant: Some(grant), .. } => grant_lease(state, &grant),
        InternalRaftRequest { lease_revoke: Some(revoke), .. } => revoke_lease(state, revoke.id),
        InternalRaftRequest { lease_checkpoint: Some(checkpoint), .. } => {
            checkpoint_leases(state, &checkpoint);
            None
        }
        InternalRaftRequest { alarm: Some(alarm), .. } => {
            change_alarm(state, &alarm);
            None
        }
        InternalRaftRequest { cluster_version_set: Some(set), .. } => {
            state.change(bucket::CLUSTER, meta::CLUSTER_VERSION, Some(set.ver.into_bytes()));
            None
        }
        InternalRaftRequest { downgrade_info_set: Some(set), .. } => {
            let json = serde_json::json!({ "target-version": set.ver, "enabled": set.enabled });
            state.change(bucket::CLUSTER, b"downgrade", Some(json.to_string().into_bytes()));
            None
        }
        // All other requests leave the rescued data unchanged: updates of member names and URLs,
        // reads, and the no-op requests of newer releases.
        _ => None,
    };
    Ok(rejection.map_or(Applied::Done, Applied::Refused))
}

fn apply_put(state: &mut State<'_>, put: &PutRequest) -> Result<Option<Rejection>> {
    if let Some(rejection) = blocking_alarm(state).or_else(|| check_put(state, put)) {
        return Ok(Some(rejection));
    }
    let mut changes = Changes::begin(state);
    changes.put(put)?;
    changes.finish();
    Ok(None)
}

fn apply_txn(state: &mut State<'_>, request: &TxnRequest) -> Result<Option<Rejection>> {
    if state.has_alarm(AlarmType::Corrupt) {
        return Ok(Some("corrupt cluster"));
    }
    if state.has_alarm(AlarmType::Nospace) && has_put(request) {
        return Ok(Some("mvcc: database space exceeded"));
    }
    txn::apply(state, request)
}

fn has_put(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| match &operation.request {
        Some(Request::RequestPut(_)) => true,
        Some(Request::RequestTxn(inner)) => has_put(inner),
        _ => false,
    })
}

fn blocking_alarm(state: &State<'_>) -> Option<Rejection> {
    if state.has_alarm(AlarmType::Corrupt) {
        return Some("corrupt cluster");
    }
    state.has_alarm(AlarmType::Nospace).then_some("mvcc: database space exceeded")
}

/// Schedules the compaction. The server that starts from the snapshot completes it.
fn compact(state: &mut State<'_>, request: &CompactionRequest) -> Option<Rejection> {
    if state.has_alarm(AlarmType::Corrupt) {
        return Some("corrupt cluster");
    }
    if request.revision <= state.compact_revision {
        return Some("mvcc: required revision has been compacted");
    }
    if request.revision > state.revision {
        return Some("mvcc: required revision is a future revision");
    }
    state.compact_revision = request.revision;
    let mark = Revision { main: request.revision, sub: 0 }.encode();
    state.change(bucket::META, meta::SCHEDULED_COMPACT, Some(mark.to_vec()));
    None
}

fn grant_lease(state: &mut State<'_>, request: &LeaseGrantRequest) -> Option<Rejection> {
    if let Some(rejection) = blocking_alarm(state) {
        return Some(rejection);
    }
    if request.id == 0 {
        return Some("requested lease not found");
    }
    if request.ttl > TTL_MAX {
        return Some("too large lease TTL");
    }
    if state.leases.contains_key(&request.id) {
        return Some("lease already exists");
    }
    let lease = leasepb::Lease { id: request.id, ttl: request.ttl.max(TTL_MIN), remaining_ttl: 0 };
    put_lease(state, lease);
    None
}

pub(super) fn put_lease(state: &mut State<'_>, lease: leasepb::Lease) {
    state.change(bucket::LEASE, &lease_key(lease.id), Some(lease.encode_to_vec()));
    state.leases.insert(lease.id, lease);
}

fn revoke_lease(state: &mut State<'_>, id: i64) -> Option<Rejection> {
    if state.has_alarm(AlarmType::Corrupt) {
        return Some("corrupt cluster");
    }
    if state.leases.remove(&id).is_none() {
        return Some("requested lease not found");
    }
    let attached = state.live.iter().filter(|(_, live)| live.lease == id);
    let attached: Vec<Bytes> = attached.map(|(key, _)| key.clone()).collect();
    let mut changes = Changes::begin(state);
    for key in attached {
        changes.delete(&key, &Bytes::new());
    }
    changes.finish();
    state.change(bucket::LEASE, &lease_key(id), None);
    None
}

fn checkpoint_leases(state: &mut State<'_>, request: &LeaseCheckpointRequest) {
    for checkpoint in &request.checkpoints {
        if let Some(lease) = state.leases.get(&checkpoint.id).copied() {
            let remaining_ttl = checkpoint.remaining_ttl;
            put_lease(state, leasepb::Lease { remaining_ttl, ..lease });
        }
    }
}

fn change_alarm(state: &mut State<'_>, request: &AlarmRequest) {
    let alarm = etcdserverpb::AlarmMember { member_id: request.member_id, alarm: request.alarm };
    match request.action() {
        AlarmAction::Activate if request.alarm == AlarmType::None as i32 => {}
        AlarmAction::Activate => {
            state.alarms.insert((alarm.alarm, alarm.member_id));
            state.change(bucket::ALARM, &alarm.encode_to_vec(), Some(Vec::new()));
        }
        AlarmAction::Deactivate => {
            state.alarms.remove(&(alarm.alarm, alarm.member_id));
            state.change(bucket::ALARM, &alarm.encode_to_vec(), None);
        }
        AlarmAction::Get => {}
    }
}
