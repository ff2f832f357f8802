//! A member installs a snapshot from the leader while it has watchers, or cannot finish installing it. SIGKILL at random times is covered by `crash`.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use quorate_proto::etcdserverpb::auth_client::AuthClient;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{self as pb, WatchResponse};
use quorate_proto::v3electionpb::LeaderRequest;
use quorate_proto::v3electionpb::election_client::ElectionClient;
use quorate_proto::v3lockpb::LockRequest;
use quorate_proto::v3lockpb::lock_client::LockClient;
use rustix::process::Signal;
use testbed::wait::until;
use tonic::Streaming;

use super::disk::Tmpfs;
use super::fixture::{Fixture, STABLE_LEADER};
use super::pause::put;
use super::{query, rpc};
use crate::support::requests;

/// Enough data that installing it takes much longer than delivering a signal.
const TXNS: usize = 50;
const KEYS_PER_TXN: usize = 5_000;
const TIMEOUT: Duration = Duration::from_secs(60);
const ROOT: &str = "root";

/// Three members that keep only a short log.
fn start(extra: &[&str]) -> Fixture {
    let flags = ["--snapshot-count=5", "--snapshot-catchup-entries=2", STABLE_LEADER];
    Fixture::start(&[&flags, extra].concat())
}

/// Writes until the leader has purged the entries that the stopped member needs. Until then, it would catch up from the log.
async fn wait_for_the_purge(fixture: &Fixture, leader: usize) {
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    until("the purge", TIMEOUT, async || {
        kv.put(requests::put("purge", "")).await.ok()?;
        let mut logs = fixture.cluster.members.iter().map(|member| member.process.log_text());
        logs.any(|log| log.contains("no longer keeping the log")).then_some(())
    })
    .await;
    // The purge waits until the leader's pending attempt to reach the member has failed.
    tokio::time::sleep(Duration::from_secs(3)).await;
}

/// The member shuts down cleanly without finishing, and has all data after its next start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn shutdown_interrupts_a_snapshot_install() {
    let ops = format!("--max-txn-ops={KEYS_PER_TXN}");
    let mut fixture = start(&[&ops]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let behind = (leader + 1) % 3;
    fixture.cluster.kill(&[behind]);
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    for txn in 0..TXNS {
        let put = |n| Request::RequestPut(requests::put(&format!("{txn}/{n}"), [b'v'; 200]));
        let request = requests::always((0..KEYS_PER_TXN).map(put).collect());
        until("a txn", TIMEOUT, async || kv.txn(request.clone()).await).await;
    }
    wait_for_the_purge(&fixture, leader).await;
    let process = &mut fixture.cluster.members[behind].process;
    process.start().unwrap();
    let has_begun = async || process.log_text().contains("applying snapshot").then_some(());
    until("the install", TIMEOUT, has_begun).await;
    process.signal(Signal::TERM).unwrap();
    assert_eq!(process.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    let log = process.log_text();
    assert!(log.contains("cancelled because the member is stopping"), "{log}");
    assert!(log.contains("closed etcd server") && !log.contains("cannot apply"), "{log}");
    let data_dir = process.log.with_extension("");
    let snap = std::fs::read_dir(data_dir.join("member/snap"));
    let mut names = snap.unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.find(|name| name.starts_with("tmp")), None, "snapshot file left behind");
    fixture.cluster.start_again(&[behind]);
    assert!(query::members_agree(&fixture.urls).await > TXNS as i64);
}

/// The member exits, so that nobody counts it as a voter that is up. It catches up once there is room.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_room_for_the_snapshot_exits() {
    let mut fixture = start(&[]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let behind = (leader + 1) % 3;
    fixture.cluster.kill(&[behind]);
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    for n in 0..40 {
        let put = requests::put(&format!("{n}"), vec![b'v'; 1 << 20]);
        until("a put", TIMEOUT, async || kv.put(put.clone()).await).await;
    }
    wait_for_the_purge(&fixture, leader).await;
    let process = &mut fixture.cluster.members[behind].process;
    let disk =
        Tmpfs::mount_with_contents(&process.log.with_extension("").join("member/snap"), "16m");
    process.start().unwrap();
    until("the exit", TIMEOUT, async || !process.is_running()).await;
    assert_eq!(process.wait().unwrap().code(), Some(1));
    let log = process.log_text();
    assert!(log.contains("cannot save the leader's snapshot") && log.contains("No space"), "{log}");
    disk.resize("500m");
    fixture.cluster.start_again(&[behind]);
    assert!(query::members_agree(&fixture.urls).await > 40);
}

/// Member 0 has the watchers, and member 1 leads.
async fn start_with_leader() -> Fixture {
    let fixture = start(&["--backend-batch-limit=1", "--bcrypt-cost=4"]);
    rpc::make_leader(&fixture.urls, 1).await;
    fixture
}

/// Pauses member 0 once it has `n_watchers`, so that it learns of `changes` only through a snapshot.
async fn miss(fixture: &Fixture, n_watchers: usize, changes: impl AsyncFnOnce(&str)) {
    let metric = format!("etcd_debugging_mvcc_watcher_total {n_watchers}\n");
    until("the watchers", TIMEOUT, async || {
        rpc::http(&fixture.urls[0], "GET", "/metrics", "").await.1.contains(&metric)
    })
    .await;
    let n_installed = fixture.logged(0, "applied snapshot").len();
    fixture.process(0).signal(Signal::STOP).unwrap();
    wait_for_the_purge(fixture, 1).await;
    // The member will still receive the entries in its socket, so the leader must purge beyond them.
    for _ in 0..40 {
        put(&fixture.urls[1], "purge", "").await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    changes(&fixture.urls[1]).await;
    fixture.process(0).signal(Signal::CONT).unwrap();
    let is_installed = || fixture.logged(0, "applied snapshot").len() > n_installed;
    until("the install", TIMEOUT, async || is_installed()).await;
}

async fn next<T>(stream: &mut Streaming<T>) -> T {
    tokio::time::timeout(TIMEOUT, stream.message()).await.unwrap().unwrap().unwrap()
}

/// Skips the writes that had reached the member's socket before [`miss`] cut it off.
async fn next_after_the_purge(watch: &mut Streaming<WatchResponse>) -> WatchResponse {
    loop {
        let response = next(watch).await;
        let mut keys = response.events.iter().map(|event| &event.kv.as_ref().unwrap().key);
        if response.canceled || keys.any(|key| key != "purge") {
            return response;
        }
    }
}

/// A watch of everything on member 0, which has received all revisions so far.
async fn current_watch(fixture: &Fixture) -> Streaming<WatchResponse> {
    put(&fixture.urls[0], "first", "").await;
    let mut watch = query::watch(&fixture.urls[0]).await;
    query::watched(&mut watch, query::same_revision(&fixture.urls, TIMEOUT).await).await;
    watch
}

/// A watch, a lock waiter and an election observer all continue, and miss nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn watches_survive_a_snapshot() {
    let fixture = start_with_leader().await;
    let url = fixture.urls[0].clone();
    put(&url, "lock/holder", "").await;
    put(&url, "election/leader", "0").await;
    let channel = query::channel(&url, 5 * TIMEOUT);
    let request = LeaderRequest { name: "election".into() };
    let observer = ElectionClient::new(channel.clone()).observe(request).await;
    let mut observer = observer.unwrap().into_inner();
    let request = LockRequest { name: "lock".into(), lease: rpc::grant(&url, 600).await };
    let waiter = tokio::spawn(async move { LockClient::new(channel).lock(request).await });
    let mut watch = query::watch(&url).await;
    miss(&fixture, 3, async |leader| {
        put(leader, "election/leader", "1").await;
        put(leader, "election/leader", "2").await;
        let unlock = pb::DeleteRangeRequest { key: "lock/holder".into(), ..Default::default() };
        query::kv(leader, TIMEOUT).delete_range(unlock).await.unwrap();
    })
    .await;
    put(&url, "election/leader", "3").await;
    let last = query::members_agree(&fixture.urls).await;
    let events =
        query::watched(&mut watch, last).await.into_iter().flat_map(|response| response.events);
    let revisions: Vec<_> = events.map(|event| event.kv.unwrap().mod_revision).collect();
    assert_eq!(revisions, Vec::from_iter(2..=last));
    tokio::time::timeout(TIMEOUT, waiter).await.unwrap().unwrap().unwrap();
    for value in ["0", "1", "2", "3"] {
        assert_eq!(next(&mut observer).await.kv.unwrap().value, value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_snapshot_cancels_compacted_watches() {
    let fixture = start_with_leader().await;
    let mut watch = current_watch(&fixture).await;
    let mut revision = 0;
    miss(&fixture, 1, async |leader| {
        let mut kv = query::kv(leader, TIMEOUT);
        let response = kv.put(requests::put("k", "v")).await.unwrap().into_inner();
        revision = response.header.unwrap().revision;
        kv.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    })
    .await;
    let response = next_after_the_purge(&mut watch).await;
    assert_eq!((response.canceled, response.compact_revision), (true, revision), "{response:?}");
}

/// The snapshot's permissions apply before any of its events is sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_snapshot_cancels_forbidden_watches() {
    let fixture = start_with_leader().await;
    let mut watch = current_watch(&fixture).await;
    miss(&fixture, 1, async |leader| {
        put(leader, "secret", "").await;
        let mut auth = AuthClient::new(query::channel(leader, TIMEOUT));
        let (name, password) = (ROOT.into(), ROOT.into());
        auth.user_add(pb::AuthUserAddRequest { name, password, ..Default::default() })
            .await
            .unwrap();
        let grant = pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
        auth.user_grant_role(grant).await.unwrap();
        auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
    })
    .await;
    let response = next_after_the_purge(&mut watch).await;
    assert!(response.canceled && response.cancel_reason.contains("user name"), "{response:?}");
}
