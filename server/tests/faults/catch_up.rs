//! A member cannot finish installing a snapshot from the leader. SIGKILL at random times is covered by `crash`.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use rustix::process::Signal;

use super::disk::Tmpfs;
use super::fixture::Fixture;
use super::query;

/// Enough data that installing it takes much longer than delivering a signal.
const TXNS: usize = 50;
const KEYS_PER_TXN: usize = 5_000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Writes until the leader has purged the entries that the stopped member needs. Until then, it would catch up from the log.
async fn wait_for_the_purge(fixture: &Fixture, leader: usize) {
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    query::until("the purge", TIMEOUT, async || {
        kv.put(PutRequest { key: "purge".into(), ..PutRequest::default() }).await.ok()?;
        let mut logs = fixture.cluster.members.iter().map(|member| member.process.log_text());
        logs.any(|log| log.contains("sending a snapshot")).then_some(())
    })
    .await;
}

/// The member shuts down cleanly without finishing, and has all data after its next start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_interrupts_a_snapshot_install() {
    let ops = format!("--max-txn-ops={KEYS_PER_TXN}");
    let mut fixture = Fixture::start(&["--snapshot-count=5", "--snapshot-catchup-entries=2", &ops]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let behind = (leader + 1) % 3;
    fixture.kill(&[behind]);
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    for txn in 0..TXNS {
        let put = |n| {
            let (key, value) = (format!("{txn}/{n}").into(), vec![b'v'; 200].into());
            let put = PutRequest { key, value, ..PutRequest::default() };
            RequestOp { request: Some(Request::RequestPut(put)) }
        };
        let success = (0..KEYS_PER_TXN).map(put).collect();
        let request = TxnRequest { success, ..TxnRequest::default() };
        query::until("a txn", TIMEOUT, async || kv.txn(request.clone()).await.ok()).await;
    }
    wait_for_the_purge(&fixture, leader).await;
    let process = &mut fixture.cluster.members[behind].process;
    process.start().unwrap();
    let has_begun = async || process.log_text().contains("applying snapshot").then_some(());
    query::until("the install", TIMEOUT, has_begun).await;
    process.signal(Signal::TERM).unwrap();
    assert_eq!(process.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    let log = process.log_text();
    assert!(log.contains("cancelled because the member is stopping"), "{log}");
    assert!(log.contains("closed etcd server") && !log.contains("cannot apply"), "{log}");
    let data_dir = process.log.with_extension("");
    let snap = std::fs::read_dir(data_dir.join("member/snap"));
    let mut names = snap.unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.find(|name| name.starts_with("tmp")), None, "snapshot file left behind");
    fixture.start_again(&[behind]);
    assert!(query::members_agree(&fixture.urls).await > TXNS as i64);
}

/// The member exits, so that nobody counts it as a voter that is up. It catches up once there is room.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_room_for_the_snapshot_exits() {
    let mut fixture = Fixture::start(&["--snapshot-count=5", "--snapshot-catchup-entries=2"]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let behind = (leader + 1) % 3;
    fixture.kill(&[behind]);
    let mut kv = query::kv(&fixture.urls[leader], TIMEOUT);
    for n in 0..40 {
        let (key, value) = (format!("{n}").into(), vec![b'v'; 1 << 20].into());
        let put = PutRequest { key, value, ..PutRequest::default() };
        query::until("a put", TIMEOUT, async || kv.put(put.clone()).await.ok()).await;
    }
    wait_for_the_purge(&fixture, leader).await;
    let process = &mut fixture.cluster.members[behind].process;
    let disk =
        Tmpfs::mount_with_contents(&process.log.with_extension("").join("member/snap"), "16m");
    process.start().unwrap();
    query::until("the exit", TIMEOUT, async || (!process.is_running()).then_some(())).await;
    assert_eq!(process.wait().unwrap().code(), Some(1));
    let log = process.log_text();
    assert!(log.contains("cannot save the leader's snapshot") && log.contains("No space"), "{log}");
    disk.resize("500m");
    fixture.start_again(&[behind]);
    assert!(query::members_agree(&fixture.urls).await > 40);
}
