//! The threads that serve connections never wait for the disk, and do no work whose cost grows with the amount of data.

use super::fixture::{Caller, POLLING, TIMEOUT};
use crate::support::requests::{always, create};
use crate::support::servers::ours;
use bytes::Bytes;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;
use testbed::Process;
use testbed::wait::until;
use tokio_stream::StreamExt;

/// Much longer than a healthy member needs on a loaded machine, and much shorter than the injected delay.
const RESPONSIVE: Duration = Duration::from_secs(30);

fn key(n: usize) -> Bytes {
    format!("p/{n:06}").into()
}

async fn fill(caller: &Caller, n_keys: usize, value: &Bytes) {
    let put = |n| pb::PutRequest { key: key(n), value: value.clone(), ..Default::default() };
    for first in (0..n_keys).step_by(125) {
        let puts = (first..first + 125).map(put).map(Op::RequestPut).collect();
        caller.kv().txn(always(puts)).await.unwrap();
    }
}

/// The contents of `/proc/PID/task/*/FILE` for the threads whose name starts with `prefix`.
fn threads(process: &Process, prefix: &str, file: &str) -> Vec<String> {
    let tasks = fs::read_dir(format!("/proc/{}/task", process.pid().unwrap())).unwrap();
    let read = |task: fs::DirEntry| {
        let name = fs::read_to_string(task.path().join("comm")).ok()?;
        fs::read_to_string(task.path().join(file)).ok().filter(|_| name.starts_with(prefix))
    };
    tasks.flatten().filter_map(read).collect()
}

fn serving_cpu(process: &Process) -> Duration {
    let ticks = |stat: &String| -> u64 {
        let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
        fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
    };
    let stats = threads(process, "api-", "stat");
    assert!(!stats.is_empty(), "no serving threads found");
    // Linux reports CPU time in units of 10 ms on every architecture that we run on.
    Duration::from_millis(10 * stats.iter().map(ticks).sum::<u64>())
}

/// A read with a small limit can still be expensive. CPU time is compared instead of latency, so machine load does not matter.
#[tokio::test]
#[ignore = "long"]
async fn expensive_reads_with_a_small_limit_run_elsewhere() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = ours(directory.path(), 1, &["--unsafe-no-fsync"]);
    let (process, url) = (&cluster.members[0].process, &cluster.members[0].client_url);
    let caller = Caller::to(url).await;
    fill(&caller, 100_000, &"v".into()).await;
    let (key, range_end) = ("p/".into(), "p0".into());
    let first = pb::RangeRequest { key, range_end, limit: 1, ..Default::default() };
    let sorted = |target: SortTarget| pb::RangeRequest {
        sort_order: SortOrder::Descend.into(),
        sort_target: target.into(),
        ..first.clone()
    };
    for request in [
        sorted(SortTarget::Value),
        sorted(SortTarget::Mod),
        pb::RangeRequest { min_mod_revision: 3, ..first.clone() },
        pb::RangeRequest { keys_only: true, ..sorted(SortTarget::Key) },
        // Cached counts do not cover keys that changed after the requested revision.
        pb::RangeRequest { revision: 2, ..first.clone() },
    ] {
        let count = if request.revision == 2 { 125 } else { 100_000 };
        let (all, serving) = (process.usage().unwrap().cpu, serving_cpu(process));
        while process.usage().unwrap().cpu - all < Duration::from_millis(500) {
            let response = caller.kv().range(request.clone()).await.unwrap().into_inner();
            assert_eq!((response.kvs.len(), response.count), (1, count));
        }
        let (all, serving) = (process.usage().unwrap().cpu - all, serving_cpu(process) - serving);
        println!("{serving:?} of {all:?} on serving threads");
        assert!(serving < all * 2 / 3, "{serving:?} of {all:?} for {request:?}");
    }
}

/// Makes every blocking read of a process hang, and every non-blocking one miss the page cache, until this value is dropped.
/// Evicting the pages would not be enough: a non-blocking read starts a readahead, which a fast disk can finish in time.
struct HungReads(Child);

impl HungReads {
    async fn of(process: &Process, trace: &Path) -> HungReads {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-e", "trace=pread64,preadv2", "-o"]).arg(trace);
        strace.args(["-e", "inject=preadv2:error=EAGAIN"]);
        strace.args(["-e", "inject=pread64:delay_enter=300s", "-p"]);
        let hung = HungReads(strace.arg(process.pid().unwrap().to_string()).spawn().unwrap());
        until("strace", POLLING, async || {
            let is_traced = |status: &String| !status.contains("TracerPid:\t0\n");
            threads(process, "", "status").iter().all(is_traced)
        })
        .await;
        hung
    }
}

impl Drop for HungReads {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Opens a watch and waits for its confirmation.
async fn watch(caller: &Caller, key: Bytes) -> tonic::Streaming<pb::WatchResponse> {
    let request = create(pb::WatchCreateRequest { key, prev_kv: true, ..Default::default() });
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut stream = caller.watch().watch(requests).await.unwrap().into_inner();
    assert!(stream.message().await.unwrap().unwrap().created);
    stream
}

/// Point reads, transactions and a watch's reads of previous values wait for the disk on other threads. They complete when
/// the disk recovers.
#[tokio::test]
async fn a_hung_disk_read_does_not_stall_connections() {
    const N_KEYS: usize = 8000;
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = ours(directory.path(), 1, &[]);
    let url = cluster.members[0].client_url.clone();
    // The data is several times the size of the storage engine's cache.
    let value = Bytes::from(vec![b'v'; 3000]);
    fill(&Caller::to(&url).await, N_KEYS, &value).await;
    // A restart empties the write buffer. The long batch interval prevents flushes during the test, because they also read
    // from the disk.
    cluster.stop().unwrap();
    let process = &mut cluster.members[0].process;
    process.add_argument("--backend-batch-interval=1h");
    process.start_and_wait(TIMEOUT).unwrap();

    // One connection, so that all of this shares a serving thread.
    let caller = Caller::to(&url).await;
    let mut leases = caller.lease();
    let grant = pb::LeaseGrantRequest { ttl: 600, id: 7 };
    leases.lease_grant(grant).await.unwrap();
    let mut events = watch(&caller, key(1000)).await;
    let trace = directory.path().join("trace");
    let hung = HungReads::of(process, &trace).await;

    caller.put("p/001000", "new").await.unwrap();
    let get = |n| pb::RangeRequest { key: key(n), ..Default::default() };
    // Any one read may get through, because the engine's cache may hold its page.
    let points = [1500, 2000, 2500, 4000, 4500, 5000, 6000, 7000].map(|n| {
        let mut kv = caller.kv();
        tokio::spawn(async move { kv.range(get(n)).await })
    });
    let mut kv = caller.kv();
    let in_txn =
        tokio::spawn(async move { kv.txn(always(vec![Op::RequestRange(get(3000))])).await });
    tokio::time::sleep(Duration::from_secs(1)).await;
    let watcher = caller.clone();
    let second_watch = tokio::spawn(async move { watch(&watcher, key(0)).await });
    tokio::time::sleep(Duration::from_secs(1)).await;

    let others = async {
        let renewal = tokio_stream::once(pb::LeaseKeepAliveRequest { id: 7 });
        let mut renewals = leases.lease_keep_alive(renewal).await.unwrap().into_inner();
        assert_eq!(renewals.message().await.unwrap().unwrap().ttl, 600);
        assert_eq!(caller.kv().range(get(1000)).await.unwrap().into_inner().kvs[0].value, "new");
        // Connections are assigned to the serving threads round-robin.
        for _ in threads(process, "api-", "comm") {
            let mut curl = tokio::process::Command::new("curl");
            let probe = curl.args(["-sf", &format!("{url}/livez")]).kill_on_drop(true).output();
            assert!(probe.await.unwrap().status.success());
        }
    };
    tokio::time::timeout(RESPONSIVE, others)
        .await
        .expect("a serving thread is blocked on the disk");
    assert!(points.iter().any(|point| !point.is_finished()), "no read needed the disk");
    assert!(
        fs::read_to_string(trace).unwrap().contains("RWF_NOWAIT"),
        "the first attempt can block"
    );

    drop(hung);
    for point in points {
        assert_eq!(point.await.unwrap().unwrap().into_inner().kvs[0].value, value);
    }
    assert_eq!(in_txn.await.unwrap().unwrap().into_inner().responses.len(), 1);
    let event = events.message().await.unwrap().unwrap().events.remove(0);
    assert_eq!(event.prev_kv.unwrap().value, value);
    second_watch.await.unwrap();
    // A clean shutdown shows that the storage engine can still commit.
    cluster.stop().unwrap();
    let log = cluster.members[0].process.log_text();
    assert!(!log.contains("poisoned") && !log.contains("panicked"), "{log}");
}

/// A read that is too large for the serving thread still returns its complete result.
#[tokio::test]
#[ignore = "long"]
async fn long_lease_lists_and_large_responses_are_complete() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = ours(directory.path(), 1, &["--unsafe-no-fsync"]);
    let caller = Caller::to(&cluster.members[0].client_url).await;
    let mut leases = caller.lease();
    for n in 1..=1100 {
        leases.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: n as i64 }).await.unwrap();
        let value = vec![b'v'; 2000].into();
        let put = pb::PutRequest { key: key(n), value, lease: 1, ..Default::default() };
        caller.kv().put(put).await.unwrap();
    }
    let listed = leases.lease_leases(pb::LeaseLeasesRequest {}).await.unwrap();
    assert_eq!(listed.into_inner().leases.len(), 1100);
    let lease = leases.lease_time_to_live(pb::LeaseTimeToLiveRequest { id: 1, keys: true }).await;
    assert_eq!(lease.unwrap().into_inner().keys, (1..=1100).map(key).collect::<Vec<_>>());
    let all = pb::RangeRequest { key: "p/".into(), range_end: "p0".into(), ..Default::default() };
    assert_eq!(caller.kv().range(all).await.unwrap().into_inner().kvs.len(), 1100);
}
