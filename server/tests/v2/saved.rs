//! v2 keys survive a kill, a snapshot, and an export from a stopped member.

use super::client::{StreamingResponse, ask, without_times};
use super::fixture::ours;
use quorate_etcd_files::datadir::TailPolicy;
use quorate_proto::etcdserverpb::SnapshotRequest;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_storage::StoppedMember;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testbed::{Cluster, programs};

const READY_MAX: Duration = Duration::from_secs(60);
const ALL: &str = "GET /?recursive=true&sorted=true";

/// Keys of every kind.
fn fill(url: &str) {
    for line in [
        "PUT /a/b/c < value=1",
        "PUT /a/b/c?prevValue=1 < value=2",
        "PUT /empty",
        "PUT /dir?dir=true",
        "PUT /long?ttl=1000 < value=x",
        "POST /queue < value=job",
        "PUT /gone < value=x",
        "DELETE /gone",
        "PUT /odd%FF%00 < value=%FF%00",
    ] {
        assert!(ask(url, line).status < 300, "{line}");
    }
}

/// Keys, indexes, expiry times and history survive SIGKILL. A key that expired during the downtime is deleted.
#[test]
fn a_kill_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for engine in ["redb", "sled"] {
        let engine = format!("--storage-engine={engine}");
        let mut cluster = ours(&dir.path().join(&engine[17..]), 1, &[&engine]);
        let url = cluster.members[0].client_url.clone();
        fill(&url);
        let before = ask(&url, ALL);
        ask(&url, "PUT /soon?ttl=1 < value=x");
        let process = &mut cluster.members[0].process;
        process.kill().unwrap();
        std::thread::sleep(Duration::from_secs(1));
        process.start_and_wait(READY_MAX).unwrap();
        let reported = ask(&url, "GET /soon?wait=true&waitIndex=14").body;
        assert!(reported.starts_with("{\"action\":\"expire\""), "{reported}");
        let after = ask(&url, ALL);
        assert_eq!(without_times(&after.body), without_times(&before.body));
        assert_eq!(after.header("x-etcd-index"), "14");
        let past = ask(&url, "GET /a/b/c?wait=true&waitIndex=1").body;
        assert!(past.contains("\"value\":\"1\"") && past.contains("\"modifiedIndex\":4"), "{past}");
        assert!(ask(&url, "PUT /a/b/c < value=3").body.contains("\"modifiedIndex\":15"));
    }
}

async fn save(url: &str, path: &Path) {
    let mut client = MaintenanceClient::connect(url.to_owned()).await.unwrap();
    let mut pieces = client.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    let mut file = std::fs::File::create(path).unwrap();
    while let Some(piece) = pieces.message().await.unwrap() {
        file.write_all(&piece.blob).unwrap();
    }
}

/// Starts a member on a restored data directory.
fn restored(dir: &Path, file: &Path) -> Cluster {
    // Started once only to get its command line.
    let mut cluster = Cluster::launch(programs::server(), dir, 1, &["--enable-v2=true"]);
    let process = &mut cluster.members[0].process;
    process.kill().unwrap();
    std::fs::remove_dir_all(dir.join("m1")).unwrap();
    let done = Command::new(programs::server())
        .args(["restore", file.to_str().unwrap(), "--name=m1"])
        .args(["--initial-cluster=m1=http://127.0.0.1:1"])
        .args(["--initial-advertise-peer-urls=http://127.0.0.1:1"])
        .arg(format!("--data-dir={}", dir.join("m1").display()))
        .output()
        .unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    process.start_and_wait(READY_MAX).unwrap();
    cluster
}

/// `--enable-v2` writes nothing until the API is used, so the directory still works with releases that lack
/// the API.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_write_leaves_rows() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(&dir.path().join("first"), 1, &[]);
    let (url, file) = (&cluster.members[0].client_url, dir.path().join("saved.db"));
    let has_rows = |file: &Path| {
        let bytes = std::fs::read(file).unwrap();
        bytes.windows(10).any(|name| name == b"quorate_v2")
    };
    assert_eq!(ask(url, ALL).status, 200);
    // The leader checks for expired keys four times per second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    save(url, &file).await;
    assert!(!has_rows(&file));
    ask(url, "PUT /a < value=1");
    save(url, &file).await;
    assert!(has_rows(&file));
}

/// A snapshot of a running member contains the keys, and a cluster restored from it serves them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_has_the_keys() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(&dir.path().join("first"), 1, &[]);
    let url = &cluster.members[0].client_url;
    let empty = dir.path().join("empty.db");
    save(url, &empty).await;
    fill(url);
    let (before, file) = (ask(url, ALL), dir.path().join("full.db"));
    save(url, &file).await;
    let second = restored(&dir.path().join("second"), &file);
    let url = &second.members[0].client_url;
    let after = ask(url, ALL);
    assert_eq!(without_times(&after.body), without_times(&before.body));
    assert_eq!(after.header("x-etcd-index"), before.header("x-etcd-index"));
    let waiting = StreamingResponse::begin(url, "GET /a?wait=true&recursive=true");
    ask(url, "PUT /a/b/c < value=3");
    assert!(waiting.rest().contains("\"value\":\"3\""));
}

/// An export includes the keys that a killed member had only in its WAL.
#[test]
fn an_export_has_the_last_keys() {
    let dir = tempfile::tempdir().unwrap();
    let first = dir.path().join("first");
    let mut cluster = ours(&first, 1, &["--backend-batch-interval=1h"]);
    let url = cluster.members[0].client_url.clone();
    fill(&url);
    let before = ask(&url, ALL);
    cluster.members[0].process.kill().unwrap();
    let file = dir.path().join("rescued.db");
    let stopped = StoppedMember::new(&first.join("m1"), None, None);
    let exported = stopped.export(TailPolicy::KeepTail, &file).unwrap();
    assert!(exported.rescued.entries > 5, "{exported:?}");
    let second = restored(&dir.path().join("second"), &file);
    let after = ask(&second.members[0].client_url, ALL);
    assert_eq!(without_times(&after.body), without_times(&before.body));
}
