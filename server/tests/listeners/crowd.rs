//! Scale tests: 10,000 idle connections, 100,000 watchers and many leases. The member must stay up with bounded memory. The
//! measurements are printed.

use super::fixture::{POLLING, SingleNode};
use crate::support::caller::Caller;
use crate::support::requests::{create, watch_of};
use quorate_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, PutRequest, WatchRequest,
};
use std::net::TcpStream;
use testbed::programs;
use testbed::wait::block_until;

const CONNECTIONS: usize = 10_000;
const WATCHERS: usize = 100_000;
/// Watchers per stream. Real clients have fewer.
const PER_STREAM: usize = 10_000;
const LEASES: usize = 30_000;
/// Concurrent lease grants.
const LEASE_WORKERS: usize = 500;

fn member(dir: &std::path::Path) -> SingleNode {
    SingleNode::plain(programs::server(), dir, "m1", &[])
}

/// Resident memory in bytes.
fn resident(member: &SingleNode) -> u64 {
    member.process.usage().unwrap().rss_bytes
}

/// The process's file descriptor limit, minus a reserve.
fn descriptors() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    usize::try_from(maximum.unwrap_or(1 << 20)).unwrap() - 300
}

/// Half of the connections send the HTTP/2 preface, and the rest send nothing.
#[test]
fn idle_connections() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let before = resident(&member);
    let expected = CONNECTIONS.min(descriptors());
    let held: Vec<_> = (0..expected)
        .map(|n| match n % 2 {
            0 => super::wire::Wire::open(member.client).0,
            _ => TcpStream::connect(("127.0.0.1", member.client)).unwrap(),
        })
        .collect();
    member.etcdctl("put a b").assert_success();
    let open = || {
        let dir = format!("/proc/{}/fd", member.process.pid().unwrap());
        std::fs::read_dir(dir).unwrap().count()
    };
    block_until("all connections to be accepted", POLLING, || open() > expected);
    member.etcdctl("put a b").assert_success();
    let each = resident(&member).saturating_sub(before) / expected as u64;
    println!("{expected} idle connections: {} MiB before, {each} bytes each", before >> 20);
    assert!(each < 32 << 10, "{each} bytes for an idle connection");
    assert!(member.process.is_running());
    drop(held);
}

/// All watchers of one key, spread over a few streams, receive a put, and memory stays bounded.
#[test]
#[ignore = "long"]
fn watchers() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let before = resident(&member);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let streams: Vec<_> =
        (0..WATCHERS / PER_STREAM).map(|_| runtime.block_on(watch_many(&member.url()))).collect();
    let with_all = resident(&member);
    let start = std::time::Instant::now();
    member.etcdctl("put crowd b").assert_success();
    for (sender, mut answers) in streams {
        let events = runtime.block_on(async {
            let mut events = 0;
            while events < PER_STREAM {
                events += answers.message().await.unwrap().unwrap().events.len();
            }
            events
        });
        assert_eq!(events, PER_STREAM);
        drop(sender);
    }
    let took = start.elapsed();
    let peak = member.process.usage().unwrap().peak_rss_bytes;
    let each = with_all.saturating_sub(before) / WATCHERS as u64;
    println!(
        "{WATCHERS} watchers: {} MiB before, {each} bytes each, {} MiB at most; all received a put in {took:?}",
        before >> 20,
        peak >> 20
    );
    assert!(each < 4 << 10, "{each} bytes for a watcher");
    assert!(member.process.is_running() && peak < 1 << 30, "{} MiB", peak >> 20);
}

/// 30,000 leases, some with a key, all survive a crash. Prints the memory per lease.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn many_leases() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let before = resident(&member);
    let caller = Caller::to(&member.url()).await;
    let workers = (0..LEASE_WORKERS).map(|worker| {
        let (mut lease, mut kv) = (caller.lease(), caller.kv());
        tokio::spawn(async move {
            for id in (worker + 1..=LEASES).step_by(LEASE_WORKERS) {
                let id = i64::try_from(id).unwrap();
                lease.lease_grant(LeaseGrantRequest { ttl: 3600, id }).await.unwrap();
                // Few keys, because this test measures leases.
                if id % 100 == 0 {
                    let key = format!("leased/{id}").into();
                    let put = PutRequest { key, lease: id, ..Default::default() };
                    kv.put(put).await.unwrap();
                }
            }
        })
    });
    for worker in workers.collect::<Vec<_>>() {
        worker.await.unwrap();
    }
    let each = resident(&member).saturating_sub(before) / LEASES as u64;
    println!("{LEASES} leases: {} MiB before, {each} bytes each", before >> 20);
    assert!(each < 4 << 10, "{each} bytes for a lease");
    let mut client = caller.lease().max_decoding_message_size(usize::MAX);
    let all = client.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    assert_eq!(all.leases.len(), LEASES);
    member.process.kill().unwrap();
    member.process.start_and_wait(std::time::Duration::from_secs(60)).unwrap();
    let all = client.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    assert_eq!(all.leases.len(), LEASES);
    let revoke = LeaseRevokeRequest { id: 100 };
    client.lease_revoke(revoke).await.unwrap();
    let left = member.etcdctl("get leased/ --prefix --count-only -w fields");
    assert!(left.assert_success().contains(&format!("\"Count\" : {}", LEASES / 100 - 1)));
}

type Streams = (
    tokio::sync::mpsc::Sender<WatchRequest>,
    tonic::Streaming<quorate_proto::etcdserverpb::WatchResponse>,
);

/// Opens a stream and creates all of its watchers.
async fn watch_many(url: &str) -> Streams {
    let mut client = Caller::to(url).await.watch();
    let (sender, requests) = tokio::sync::mpsc::channel(64);
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut answers = client.watch(requests).await.unwrap().into_inner();
    let feeder = sender.clone();
    let feeding = tokio::spawn(async move {
        for _ in 0..PER_STREAM {
            feeder.send(create(watch_of("crowd", ""))).await.unwrap();
        }
    });
    for _ in 0..PER_STREAM {
        assert!(answers.message().await.unwrap().unwrap().created);
    }
    feeding.await.unwrap();
    (sender, answers)
}
