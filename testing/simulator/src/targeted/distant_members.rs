//! The members are far apart, and requests arrive in quick succession. None may wait for the round trips of another.

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use tonic::{Response, Status};

use crate::cluster::{Channel, Settings, call};
use crate::scenario::{self, SHORT_TIMEOUT};
use crate::world::net::{self, NetFault};
use crate::world::{now, sleep, trace};

/// Simulated milliseconds between members.
const ROUND_TRIP: u64 = 60;
/// Requests of each kind, and the milliseconds between them.
const REQUESTS: u64 = 12;
const GAP: u64 = 3;
const LEASE: i64 = 1;

pub async fn run() -> Result<()> {
    let cluster = scenario::start(3, Settings::steady()).await?;
    let mut leases = LeaseClient::new(Channel(cluster.any_machine()));
    call(SHORT_TIMEOUT, leases.lease_grant(LeaseGrantRequest { id: LEASE, ttl: 100 })).await?;
    net::inject(NetFault::Distance(ROUND_TRIP / 2));
    for machine in cluster.machines() {
        let (channel, member) = (Channel(machine), machine.number);
        let is_leader = cluster.leader().is_some_and(|leader| leader.number == member);
        let via_leader = if is_leader { 1 } else { 2 };
        let lock = move || async move { KvClient::new(channel).txn(lock_request()).await };
        let get = move || async move {
            KvClient::new(channel)
                .range(RangeRequest { key: "k".into(), ..Default::default() })
                .await
        };
        for (kind, round_trips, took) in [
            ("lock", via_leader, slowest(lock).await?),
            ("renewal", via_leader, slowest_renewal(channel).await?),
            ("get", 1, slowest(get).await?),
        ] {
            let outcome = format!("the slowest {kind} on m{member} took {took} ms");
            ensure!(took < round_trips * ROUND_TRIP + ROUND_TRIP / 2, "{outcome}");
            trace::milestone(outcome);
        }
    }
    Ok(())
}

/// Like the transaction with which etcd's clients join the queue of a lock, it writes a key and reads the first of a range.
fn lock_request() -> TxnRequest {
    let put = PutRequest { key: "queue/1".into(), ..Default::default() };
    let (key, range_end) = ("queue/".into(), "queue0".into());
    let owner = RangeRequest { key, range_end, limit: 1, ..Default::default() };
    let ops = [Request::RequestPut(put), Request::RequestRange(owner)];
    TxnRequest {
        success: ops.map(|op| RequestOp { request: Some(op) }).into(),
        ..Default::default()
    }
}

async fn slowest<T, F>(send: impl Fn() -> F) -> Result<u64>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let send = &send;
    let timed = (1..=REQUESTS).map(|number| async move {
        sleep(number * GAP).await;
        let start = now();
        call(SHORT_TIMEOUT, send()).await.map(|_| now() - start)
    });
    Ok(try_join_all(timed).await?.into_iter().fold(0, u64::max))
}

/// All renewals are on one stream.
async fn slowest_renewal(channel: Channel) -> Result<u64> {
    let (mut client, start) = (LeaseClient::new(channel), now());
    let due = move |number: u64| sleep((start + number * GAP).saturating_sub(now()));
    let requests =
        stream::iter(1..=REQUESTS).then(due).map(|()| LeaseKeepAliveRequest { id: LEASE });
    let responses = call(SHORT_TIMEOUT, client.lease_keep_alive(requests)).await?;
    let arrivals: Vec<u64> = responses.map_ok(|_| now() - start).try_collect().await?;
    ensure!(arrivals.len() as u64 == REQUESTS, "only {} renewals were answered", arrivals.len());
    Ok(arrivals
        .iter()
        .zip(1..)
        .map(|(arrival, number)| arrival.saturating_sub(number * GAP))
        .fold(0, u64::max))
}
