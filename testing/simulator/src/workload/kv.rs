//! Puts, deletes, compare-and-swap transactions and linearizable reads on a few contended keys.

use bytes::Bytes;
use quorate_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
};
use tonic::Status;

use super::clients::{random_timeout, traced};
use crate::check::{HISTORY, KEYS, KvOutcome, KvRequest, key_range, value_of};
use crate::cluster::{CLUSTER, Channel, Machine, call};
use crate::scenario::SHORT_TIMEOUT;
use crate::world;
use crate::world::random::{between, chance, pick};

pub(super) async fn run() {
    loop {
        world::sleep(between(pick(&[0..=10, 50..=500]))).await;
        let key = pick(&KEYS);
        let request = match between(0..=9) {
            0..=3 => KvRequest::Put(key),
            4..=5 => KvRequest::Read,
            6 => KvRequest::Delete(key),
            _ => KvRequest::Swap { key, expected: HISTORY.lock().mod_revision(key) },
        };
        let result = perform(CLUSTER.wait().any_machine(), request, random_timeout()).await;
        // A stale read is most likely right after a write, so some writes are followed by a
        // background read on every member.
        if result.is_ok() && request != KvRequest::Read && chance(30) {
            for machine in CLUSTER.wait().machines() {
                tokio::spawn(perform(machine, KvRequest::Read, random_timeout()));
            }
        }
    }
}

/// Checks that the member promptly serves a put and a linearizable read.
pub async fn write_and_read(machine: &'static Machine) -> Result<(), Status> {
    perform(machine, KvRequest::Put(pick(&KEYS)), SHORT_TIMEOUT).await?;
    perform(machine, KvRequest::Read, SHORT_TIMEOUT).await
}

async fn perform(machine: &'static Machine, request: KvRequest, limit: u64) -> Result<(), Status> {
    let id = HISTORY.lock().begin_kv(request);
    let reply = send(machine, request, value_of(id), limit);
    let summary = |outcome: &KvOutcome| (outcome.revision, outcome.has_written);
    let outcome = traced(machine, format!("#{id} {request:?}"), reply, summary).await?;
    HISTORY.lock().complete_kv(id, outcome);
    Ok(())
}

async fn send(
    machine: &'static Machine,
    request: KvRequest,
    value: Bytes,
    limit: u64,
) -> Result<KvOutcome, Status> {
    let mut client = KvClient::new(Channel(machine));
    let put = |key: &'static str| PutRequest {
        key: key.into(),
        value: value.clone(),
        ..Default::default()
    };
    let outcome = |header: Option<ResponseHeader>, has_written, pairs| KvOutcome {
        revision: header.map_or(0, |header| header.revision),
        has_written,
        pairs,
    };
    Ok(match request {
        KvRequest::Put(key) => outcome(call(limit, client.put(put(key))).await?.header, true, None),
        KvRequest::Read => {
            let (key, range_end) = key_range();
            let range = RangeRequest { key, range_end, ..Default::default() };
            let response = call(limit, client.range(range)).await?;
            outcome(response.header, false, Some(response.kvs))
        }
        KvRequest::Delete(key) => {
            let delete = DeleteRangeRequest { key: key.into(), ..Default::default() };
            let response = call(limit, client.delete_range(delete)).await?;
            outcome(response.header, response.deleted > 0, None)
        }
        KvRequest::Swap { key, expected } => {
            let compare = Compare {
                target: CompareTarget::Mod.into(),
                key: key.into(),
                target_union: Some(TargetUnion::ModRevision(expected)),
                ..Default::default()
            };
            let op = |key| RequestOp { request: Some(Request::RequestPut(put(key))) };
            let success = request.keys().into_iter().map(op).collect();
            let txn = TxnRequest { compare: vec![compare], success, failure: Vec::new() };
            let response = call(limit, client.txn(txn)).await?;
            outcome(response.header, response.succeeded, None)
        }
    })
}
