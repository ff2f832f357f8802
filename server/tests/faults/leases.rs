//! Leases, locks and elections when the leader hangs, pauses or dies.

use std::time::{Duration, Instant};

use futures::future::join_all;
use quorate_proto::etcdserverpb::RangeRequest;
use quorate_proto::v3electionpb::election_client::ElectionClient;
use quorate_proto::v3electionpb::{CampaignRequest, ResignRequest};
use quorate_proto::v3lockpb::LockRequest;
use quorate_proto::v3lockpb::lock_client::LockClient;
use rustix::process::Signal;
use testbed::wait::until;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::disk::Component;
use super::fixture::{Fixture, TIMEOUT};
use super::pause::put;
use super::{query, rpc};
use crate::support::requests;

/// Hangs the leader's WAL, and returns when a sync is blocked in it.
async fn hang_wal(fixture: &Fixture, leader: usize) {
    // A single small write to an idle, fast WAL is the most likely to be synced on raft's thread, which the hung
    // disk then blocks.
    put(&fixture.urls[leader], "k", "fast").await;
    sleep(Duration::from_millis(200)).await;
    let disk = fixture.disk(leader, Component::Wal);
    disk.hang();
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    tokio::spawn(async move { kv.put(requests::put("k", "hung")).await });
    until("a blocked sync", TIMEOUT, async || disk.delayed_syncs().pop()).await;
}

/// Fails if a keep-alive or TimeToLive reports a revoked lease as alive. Errors and timeouts are allowed.
async fn assert_not_alive(channel: &Channel, lease: i64) {
    let (renewed, remaining) = tokio::join!(
        timeout(rpc::ATTEMPT, rpc::renew(channel.clone(), lease)),
        timeout(rpc::ATTEMPT, rpc::time_to_live(channel.clone(), lease)),
    );
    if let Ok(Ok(ttl)) = renewed {
        assert_eq!(ttl, 0, "the old leader renewed a revoked lease");
    }
    if let Ok(Ok(ttl)) = remaining {
        assert_eq!(ttl, -1, "the old leader reported a TTL for a revoked lease");
    }
}

/// A client owns a lock until one TTL after it sent its last confirmed renewal. Nobody else may get it earlier.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_lock_has_one_holder_when_the_leaders_disk_hangs() {
    const TTL: i64 = 3;
    /// Long enough for an election and for the new leader to expire the lease.
    const RENEWING: Duration = Duration::from_secs(10);
    let fixture = Fixture::with_faulty_disks(3, &[]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let first = rpc::connect(&fixture.urls[leader]).await;
    let second = query::channel(&fixture.urls_except(leader)[0], RENEWING + TIMEOUT);
    let second_lease = rpc::grant(&fixture.urls[leader], 600).await;
    let first_lease = rpc::grant(&fixture.urls[leader], TTL).await;
    let request = |lease| LockRequest { name: "job".into(), lease };
    LockClient::new(first.clone()).lock(request(first_lease)).await.unwrap();

    // Renewals may fail, or succeed through a new leader. Both are correct.
    let first_holder = async {
        let start = Instant::now();
        let mut held_until = start;
        while start.elapsed() < RENEWING {
            let sent = Instant::now();
            let renewal = timeout(rpc::ATTEMPT, rpc::renew(first.clone(), first_lease)).await;
            if let Ok(Ok(ttl @ 1..)) = renewal {
                held_until = sent + Duration::from_secs(ttl.unsigned_abs());
            }
            sleep(Duration::from_millis(200)).await;
        }
        held_until
    };
    let second_holder = async {
        hang_wal(&fixture, leader).await;
        let mut client = LockClient::new(second);
        let lock = async || client.lock(request(second_lease)).await.ok();
        until("the lock", RENEWING + TIMEOUT, lock).await;
        Instant::now()
    };
    let (held_until, acquired) = tokio::join!(first_holder, second_holder);
    assert!(held_until <= acquired, "two clients held the lock for {:?}", held_until - acquired);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_hung_disk_does_not_renew_a_revoked_lease() {
    let fixture = Fixture::with_faulty_disks(3, &[]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let channel = rpc::connect(&fixture.urls[leader]).await;
    let lease = rpc::grant(&fixture.urls[leader], 600).await;
    rpc::renew(channel.clone(), lease).await.unwrap();
    hang_wal(&fixture, leader).await;
    let others = fixture.urls_except(leader);
    let (new_leader, _) = query::leader(&others, TIMEOUT).await;
    rpc::revoke(&others[new_leader], lease).await;
    assert_not_alive(&channel, lease).await;
}

/// The requests wait in the sockets of the paused leader, which reads them before it learns of its successor. In
/// this situation, etcd can report a TTL for the revoked lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_leader_does_not_renew_a_revoked_lease() {
    let fixture = Fixture::start(&[]);
    for _ in 0..2 {
        let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
        let channels = join_all((0..8).map(|_| rpc::connect(&fixture.urls[leader]))).await;
        let lease = rpc::grant(&fixture.urls[leader], 600).await;
        rpc::renew(channels[0].clone(), lease).await.unwrap();
        fixture.process(leader).signal(Signal::STOP).unwrap();
        let others = fixture.urls_except(leader);
        let (new_leader, _) = query::leader(&others, TIMEOUT).await;
        rpc::revoke(&others[new_leader], lease).await;
        let resume = async {
            sleep(Duration::from_millis(100)).await;
            fixture.process(leader).signal(Signal::CONT).unwrap();
        };
        let checks = channels.iter().map(|channel| assert_not_alive(channel, lease));
        tokio::join!(join_all(checks), resume);
        query::same_revision(&fixture.urls, TIMEOUT).await;
    }
}

#[derive(Clone, Copy, Debug)]
enum LeaseRequest {
    KeepAlive,
    GatewayKeepAlive,
    TimeToLive,
}

impl LeaseRequest {
    /// Returns the TTL in the response, or the error.
    async fn send(self, url: &str, lease: i64) -> Result<i64, String> {
        let channel = query::channel(url, TIMEOUT);
        let result = match self {
            LeaseRequest::KeepAlive => rpc::renew(channel, lease).await,
            LeaseRequest::TimeToLive => rpc::time_to_live(channel, lease).await,
            LeaseRequest::GatewayKeepAlive => {
                let request = format!(r#"{{"ID":"{lease}"}}"#);
                let (_, body) = rpc::http(url, "POST", "/v3/lease/keepalive", &request).await;
                let ttl = body.split(r#""TTL":""#).nth(1).and_then(|rest| rest.split('"').next());
                return ttl.and_then(|ttl| ttl.parse().ok()).ok_or(body);
            }
        };
        result.map_err(|status| status.message().to_owned())
    }
}

/// Requests start every 200 ms, to cover the time before the failure is detected, the election, and the new term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_requests_on_a_follower_wait_for_the_next_leader() {
    use LeaseRequest::{GatewayKeepAlive, KeepAlive, TimeToLive};
    let mut fixture = Fixture::start(&[]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let followers = fixture.urls_except(leader);
    let lease = rpc::grant(&fixture.urls[leader], 600).await;
    for url in &followers {
        KeepAlive.send(url, lease).await.unwrap();
    }
    fixture.cluster.kill(&[leader]);
    let mut requests = Vec::new();
    for delay in (0..3000).step_by(200).map(Duration::from_millis) {
        for kind in [KeepAlive, GatewayKeepAlive, TimeToLive] {
            requests.extend(followers.iter().map(|url| async move {
                sleep(delay).await;
                let result = kind.send(url, lease).await;
                (!matches!(result, Ok(1..))).then(|| format!("{kind:?} at {delay:?}: {result:?}"))
            }));
        }
    }
    let failures: Vec<String> = join_all(requests).await.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{} requests failed:\n{}", failures.len(), failures.join("\n"));
}

/// In this situation, etcd tells the candidate that it has won, although its key is gone and the next candidate
/// wins too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_candidate_whose_lease_expired_does_not_win() {
    let fixture = Fixture::with_members(1, &[]);
    let url = &fixture.urls[0];
    let channel = rpc::connect(url).await;
    let mut client = ElectionClient::new(channel.clone());
    let request = |lease| CampaignRequest { name: "office".into(), lease, value: "v".into() };
    let won = client.campaign(request(rpc::grant(url, 600).await)).await.unwrap().into_inner();

    let lease = rpc::grant(url, 2).await;
    let mut candidate = client.clone();
    let campaign = tokio::spawn(async move { candidate.campaign(request(lease)).await });
    let range = RangeRequest { key: format!("office/{lease:x}").into(), ..RangeRequest::default() };
    let is_queued =
        async || query::kv(url, TIMEOUT).range(range.clone()).await.unwrap().get_ref().count == 1;
    until("the candidate's key", TIMEOUT, async || {
        rpc::renew(channel.clone(), lease).await.unwrap();
        is_queued().await
    })
    .await;
    until("the lease to expire", TIMEOUT, async || !is_queued().await).await;

    client.resign(ResignRequest { leader: won.leader }).await.unwrap();
    let error = campaign.await.unwrap().expect_err("a candidate without a lease won the election");
    assert_eq!(error.message(), "election: not leader");
}
