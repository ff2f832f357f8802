//! A member that is told to stop while it takes over its leader's state. Kills at any moment are `crash`'s part.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use rustix::process::Signal;

use super::ask;
use super::stage::Stage;

/// Together they take much longer to install than a signal takes to be heard.
const TXNS: usize = 50;
const KEYS_PER_TXN: usize = 5_000;
const PATIENCE: Duration = Duration::from_secs(60);

/// It ends in order without having finished, and has everything after its next start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_breaks_an_install_off() {
    let ops = format!("--max-txn-ops={KEYS_PER_TXN}");
    let mut stage = Stage::start(&["--snapshot-count=5", "--snapshot-catchup-entries=2", &ops]);
    let (leader, _) = ask::leader(&stage.urls, PATIENCE).await;
    let behind = (leader + 1) % 3;
    stage.kill(&[behind]);
    let mut kv = ask::kv(&stage.urls[leader], PATIENCE);
    for txn in 0..TXNS {
        let put = |n| {
            let (key, value) = (format!("{txn}/{n}").into(), vec![b'v'; 200].into());
            let put = PutRequest { key, value, ..PutRequest::default() };
            RequestOp { request: Some(Request::RequestPut(put)) }
        };
        let success = (0..KEYS_PER_TXN).map(put).collect();
        let request = TxnRequest { success, ..TxnRequest::default() };
        ask::until("a txn", PATIENCE, async || kv.txn(request.clone()).await.ok()).await;
    }
    let process = &mut stage.cluster.members[behind].process;
    process.start().unwrap();
    let has_begun = async || process.log_text().contains("applying snapshot").then_some(());
    ask::until("the install", PATIENCE, has_begun).await;
    process.signal(Signal::TERM).unwrap();
    assert_eq!(process.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    let log = process.log_text();
    assert!(log.contains("broken off because the member stops"), "{log}");
    assert!(log.contains("closed etcd server") && !log.contains("cannot apply"), "{log}");
    let data_dir = process.log.with_extension("");
    let snap = std::fs::read_dir(data_dir.join("member/snap"));
    let mut names = snap.unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.find(|name| name.starts_with("tmp")), None, "the image is left");
    stage.start_again(&[behind]);
    assert!(ask::members_agree(&stage.urls).await > TXNS as i64);
}
