//! Locks and elections: every RPC compared with etcd 3.7.4, cancellation of blocking requests, and leader failure.

use crate::support::requests::b;
use crate::support::servers::{launch_both, ours};
use crate::wire::{Caller, mask};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::v3electionpb as epb;
use quorate_proto::v3electionpb::election_client::ElectionClient;
use quorate_proto::v3lockpb as lpb;
use quorate_proto::v3lockpb::lock_client::LockClient;
use std::fmt::Debug;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use testbed::wait::{Polling, require, until};
use testbed::{Cluster, Version, reference};
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// Timeout for any single step on a loaded host.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Clients of the services on one channel.
#[derive(Clone)]
struct Client {
    wire: Caller,
    channel: Channel,
}

impl Client {
    async fn open(url: &str) -> Client {
        let channel = Channel::from_shared(url.to_owned()).unwrap().connect().await.unwrap();
        Client { wire: Caller::to(url).await, channel }
    }

    fn lock(&self) -> LockClient<Channel> {
        LockClient::new(self.channel.clone())
    }

    fn election(&self) -> ElectionClient<Channel> {
        ElectionClient::new(self.channel.clone())
    }

    /// Requests the lock `l` in the background.
    fn start_lock(&self, lease: i64) -> JoinHandle<Result<Response<lpb::LockResponse>, Status>> {
        let mut client = self.lock();
        tokio::spawn(async move { client.lock(lpb::LockRequest { name: b("l"), lease }).await })
    }

    async fn grant(&self, id: i64, ttl: i64) {
        self.wire.lease().lease_grant(pb::LeaseGrantRequest { ttl, id }).await.unwrap();
    }

    async fn keys(&self) -> Vec<String> {
        let all = pb::RangeRequest { key: b("\0"), range_end: b("\0"), ..Default::default() };
        let kvs = self.wire.kv().range(all).await.unwrap().into_inner().kvs;
        kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
    }

    async fn wait_keys(&self, expected: &[&str]) {
        until(&format!("the keys {expected:?}"), TIMEOUT, async || {
            let keys = self.keys().await;
            require(keys == expected, keys.join(" "))
        })
        .await;
    }
}

fn text<T: Debug>(answer: Result<Response<T>, Status>) -> String {
    match answer {
        Ok(response) => mask(&format!("{:?}", response.into_inner())),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

fn leader(name: &str, key: &str, rev: i64, lease: i64) -> Option<epb::LeaderKey> {
    Some(epb::LeaderKey { name: b(name), key: b(key), rev, lease })
}

/// The responses of both services to a series of requests, including errors.
async fn answers(client: &Client) -> Vec<String> {
    let (mut lock, mut election) = (client.lock(), client.election());
    let mut out = Vec::new();
    client.grant(0x71, 500).await;
    client.grant(0x72, 500).await;
    for (name, lease) in [("l", 0x71), ("l", 0x71), ("", 0x72), ("l", 0x9999), ("l/x", 0x71)] {
        out.push(text(lock.lock(lpb::LockRequest { name: b(name), lease }).await));
    }
    for key in ["l/71", "l/71", "", "nothing"] {
        out.push(text(lock.unlock(lpb::UnlockRequest { key: b(key) }).await));
    }
    let campaign = |name: &str, lease, value: &str| epb::CampaignRequest {
        name: b(name),
        lease,
        value: b(value),
    };
    out.push(text(election.leader(epb::LeaderRequest { name: b("e") }).await));
    out.push(text(election.campaign(campaign("e", 0x9999, "v")).await));
    out.push(text(election.campaign(campaign("e", 0x71, "v")).await));
    out.push(text(election.campaign(campaign("e", 0x71, "v")).await));
    out.push(text(election.campaign(campaign("e", 0x71, "other")).await));
    out.push(text(election.leader(epb::LeaderRequest { name: b("e") }).await));
    let led = election.leader(epb::LeaderRequest { name: b("e") }).await.unwrap().into_inner();
    let rev = led.kv.unwrap().create_revision;
    let proclaim = |leader, value: &str| epb::ProclaimRequest { leader, value: b(value) };
    for leader in [
        None,
        leader("e", "e/71", rev, 0x71),
        leader("e", "e/71", rev - 1, 0x71),
        leader("e", "e/71", rev, 0x9999),
        leader("e", "", rev, 0x71),
    ] {
        out.push(text(election.proclaim(proclaim(leader, "p")).await));
    }
    for leader in [None, leader("e", "e/71", rev - 1, 0x71), leader("e", "e/71", rev, 0x71)] {
        out.push(text(election.resign(epb::ResignRequest { leader }).await));
    }
    out.push(text(election.leader(epb::LeaderRequest { name: b("e") }).await));
    out.extend(client.keys().await);
    out
}

/// Codes, messages and headers must all match.
#[tokio::test]
async fn responses_match_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let [quorate, etcd] = launch_both(dir.path(), 1, &[]);
    let our = answers(&Client::open(&quorate.client_urls()[0]).await).await;
    let their = answers(&Client::open(&etcd.client_urls()[0]).await).await;
    assert!(our.len() > 20);
    for (n, (our, their)) in our.iter().zip(&their).enumerate() {
        assert_eq!(our, their, "answer {n}");
    }
    assert_eq!(our.len(), their.len());
}

/// With lease 0 the server grants a 60-second lease and puts its ID in the key.
#[tokio::test]
async fn lease_zero_grants_a_sixty_second_lease() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &[]);
    let client = Client::open(&cluster.client_urls()[0]).await;
    let locked = client.lock().lock(lpb::LockRequest { name: b("n"), lease: 0 }).await.unwrap();
    let key = String::from_utf8(locked.into_inner().key.to_vec()).unwrap();
    let id = i64::from_str_radix(key.strip_prefix("n/").unwrap(), 16).unwrap();
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    let lease = client.wire.lease().lease_time_to_live(request).await.unwrap().into_inner();
    assert_eq!((lease.granted_ttl, lease.keys.len()), (60, 1));
}

/// Cancelling a waiting lock or campaign deletes its key, and the next waiter gets its turn.
#[tokio::test]
async fn a_cancelled_wait_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &[]);
    let client = Client::open(&cluster.client_urls()[0]).await;
    for id in 1..=3 {
        client.grant(id, 500).await;
    }
    client.start_lock(1).await.unwrap().unwrap();
    let second = client.start_lock(2);
    client.wait_keys(&["l/1", "l/2"]).await;
    let third = client.start_lock(3);
    client.wait_keys(&["l/1", "l/2", "l/3"]).await;
    second.abort();
    client.wait_keys(&["l/1", "l/3"]).await;
    client.lock().unlock(lpb::UnlockRequest { key: b("l/1") }).await.unwrap();
    let owned = tokio::time::timeout(TIMEOUT, third).await.unwrap().unwrap().unwrap();
    assert_eq!(owned.into_inner().key, "l/3");
    client.lock().unlock(lpb::UnlockRequest { key: b("l/3") }).await.unwrap();

    let campaign = |lease| {
        let mut client = client.election();
        let request = epb::CampaignRequest { name: b("e"), lease, value: b("v") };
        tokio::spawn(async move { client.campaign(request).await })
    };
    campaign(1).await.unwrap().unwrap();
    let second = campaign(2);
    client.wait_keys(&["e/1", "e/2"]).await;
    second.abort();
    client.wait_keys(&["e/1"]).await;
}

/// A waiter whose lease expires before its turn gets etcd's error.
#[tokio::test]
async fn an_expired_waiter_gets_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &[]);
    let client = Client::open(&cluster.client_urls()[0]).await;
    client.grant(1, 500).await;
    client.grant(2, 500).await;
    client.start_lock(1).await.unwrap().unwrap();
    let second = client.start_lock(2);
    client.wait_keys(&["l/1", "l/2"]).await;
    client.wire.lease().lease_revoke(pb::LeaseRevokeRequest { id: 2 }).await.unwrap();
    client.lock().unlock(lpb::UnlockRequest { key: b("l/1") }).await.unwrap();
    let status = tokio::time::timeout(TIMEOUT, second).await.unwrap().unwrap().unwrap_err();
    assert_eq!(status.message(), "mutex: session is expired");
}

/// An observer sees the leader, its new values, and the next leader.
#[tokio::test]
async fn observers_follow_leaders() {
    let dir = tempfile::tempdir().unwrap();
    let [quorate, etcd] = launch_both(dir.path(), 1, &[]);
    let our = observed(&Client::open(&quorate.client_urls()[0]).await).await;
    let their = observed(&Client::open(&etcd.client_urls()[0]).await).await;
    assert_eq!(our, their);
}

async fn observed(client: &Client) -> Vec<String> {
    client.grant(1, 500).await;
    client.grant(2, 500).await;
    let mut election = client.election();
    let mut seen = Vec::new();
    let campaign =
        |lease, value: &str| epb::CampaignRequest { name: b("e"), lease, value: b(value) };
    // etcd responds to an observer only once there is a leader.
    let mut observer = client.election();
    let stream =
        tokio::spawn(async move { observer.observe(epb::LeaderRequest { name: b("e") }).await });
    let first = election.campaign(campaign(1, "one")).await.unwrap().into_inner();
    let mut stream = stream.await.unwrap().unwrap().into_inner();
    seen.push(next(&mut stream).await);
    let leader = first.leader;
    let proclaim = epb::ProclaimRequest { leader: leader.clone(), value: b("uno") };
    election.proclaim(proclaim).await.unwrap();
    seen.push(next(&mut stream).await);
    let mut other = client.election();
    let second = tokio::spawn(async move { other.campaign(campaign(2, "two")).await });
    client.wait_keys(&["e/1", "e/2"]).await;
    election.resign(epb::ResignRequest { leader }).await.unwrap();
    second.await.unwrap().unwrap();
    seen.push(next(&mut stream).await);
    seen
}

async fn next(stream: &mut tonic::Streaming<epb::LeaderResponse>) -> String {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await.unwrap();
    mask(&format!("{message:?}"))
}

/// The raft leader is killed while a lock is held. A waiter on another member keeps waiting, and gets the lock when it is released.
#[tokio::test]
async fn waiters_outlive_the_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 3, &[]);
    let mut leading = None;
    for (n, url) in cluster.client_urls().iter().enumerate() {
        let wire = Caller::to(url).await;
        let status = wire.maintenance().status(pb::StatusRequest {}).await.unwrap().into_inner();
        if status.leader == status.header.unwrap().member_id {
            leading = Some(n);
        }
    }
    let leading = leading.unwrap();
    let url = cluster.client_urls()[(leading + 1) % 3].clone();
    let client = Client::open(&url).await;
    client.grant(1, 500).await;
    client.grant(2, 500).await;
    client.start_lock(1).await.unwrap().unwrap();
    let waiter = client.start_lock(2);
    client.wait_keys(&["l/1", "l/2"]).await;
    cluster.members[leading].process.kill().unwrap();
    let unlock = async || client.lock().unlock(lpb::UnlockRequest { key: b("l/1") }).await;
    until("the unlock", Polling::new(TIMEOUT).every_ms(100), unlock).await;
    let owned = tokio::time::timeout(TIMEOUT, waiter).await.unwrap().unwrap().unwrap();
    assert_eq!(owned.into_inner().key, "l/2");
}

fn requiring_a_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    request
}

/// A stream that requires a leader ends with etcd's error after three election timeouts without one. A unary request that
/// requires one fails immediately.
#[tokio::test]
async fn streams_that_require_a_leader_fail_without_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 3, &[]);
    let url = cluster.client_urls()[0].clone();
    let wire = Caller::to(&url).await;
    let request = requiring_a_leader(tokio_stream::pending::<pb::LeaseKeepAliveRequest>());
    let mut kept = wire.lease().lease_keep_alive(request).await.unwrap().into_inner();
    let request = requiring_a_leader(tokio_stream::pending::<pb::WatchRequest>());
    let channel = Channel::from_shared(url).unwrap().connect().await.unwrap();
    let mut watch =
        pb::watch_client::WatchClient::new(channel).watch(request).await.unwrap().into_inner();
    for member in &mut cluster.members[1..] {
        member.process.kill().unwrap();
    }
    for status in [
        tokio::time::timeout(TIMEOUT, kept.message()).await.unwrap().unwrap_err(),
        tokio::time::timeout(TIMEOUT, watch.message()).await.unwrap().unwrap_err(),
    ] {
        assert_eq!(
            (status.code(), status.message()),
            (tonic::Code::Unavailable, "etcdserver: no leader")
        );
    }
    let request = requiring_a_leader(pb::StatusRequest {});
    let status = wire.maintenance().status(request).await.unwrap_err();
    assert_eq!(status.message(), "etcdserver: no leader");
}

/// Starts etcdctl in the background.
fn etcdctl(endpoints: &str, args: &[&str]) -> Child {
    let mut command = Command::new(reference(Version::V3_7_4, "etcdctl"));
    command.env_clear().env("ETCDCTL_COMMAND_TIMEOUT", "60s");
    command.arg(format!("--endpoints={endpoints}")).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// `etcdctl lock` and `etcdctl elect` of etcd 3.7.4 print and exit as they do with etcd.
#[test]
fn etcdctl_locks_and_elects() {
    let dir = tempfile::tempdir().unwrap();
    let [quorate, etcd] = launch_both(dir.path(), 3, &[]);
    let lines: [&[&str]; 4] = [
        &["lock", "l", "echo", "owned"],
        &["lock", "l", "--ttl", "5", "false"],
        &["lock"],
        &["elect", "e", "--listen", "extra"],
    ];
    for line in lines {
        let run = |cluster: &Cluster| {
            let output =
                etcdctl(&cluster.client_urls().join(","), line).wait_with_output().unwrap();
            (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
        };
        assert_eq!(run(&quorate), run(&etcd), "{line:?}");
    }
    let elected = |cluster: &Cluster| {
        use std::io::{BufRead, BufReader};
        let endpoints = cluster.client_urls().join(",");
        let mut child = etcdctl(&endpoints, &["elect", "e", "me"]);
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let key = lines.next().unwrap().unwrap();
        let value = lines.next().unwrap().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        (key.split('/').next().unwrap().to_owned(), value)
    };
    assert_eq!(elected(&quorate), elected(&etcd));
}
