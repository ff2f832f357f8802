//! A member whose value log is damaged never serves the damaged value, and never keeps running as if it were healthy.

use super::fixture::{Caller, TIMEOUT, failed_start};
use crate::support::requests::range;
use crate::support::servers::ours;
use quorate_proto::etcdserverpb as pb;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use testbed::Cluster;
use testbed::wait::until;

const MARKER: &str = "the value that rots";

/// A member whose revision 102, of key `victim`, is damaged on disk while it runs.
async fn damaged_member(dir: &Path) -> (Cluster, Caller) {
    let cluster = ours(dir, 1, &[]);
    let caller = Caller::to(&cluster.client_urls()[0]).await;
    // More than a snapshot stream buffers, so that the damage is found mid-stream.
    caller.put_keys("k", 100, vec![0; 30_000]).await;
    caller.put("victim", MARKER).await.unwrap();
    // A physical compaction flushes the database.
    caller.kv().compact(pb::CompactionRequest { revision: 2, physical: true }).await.unwrap();
    let path = dir.join("m1/member/snap/state/000001.values");
    let values = fs::read(&path).unwrap();
    let offset = values.windows(MARKER.len()).position(|bytes| bytes == MARKER.as_bytes());
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(b"T", offset.unwrap() as u64).unwrap();
    (cluster, caller)
}

async fn assert_stops_and_stays_down(mut cluster: Cluster) {
    let process = &mut cluster.members[0].process;
    until("the member to exit", TIMEOUT, async || !process.is_running()).await;
    let log = process.log_text();
    assert!(
        log.contains("wrong checksum for revision 102") && log.contains("--skip-damaged"),
        "{log}"
    );
    assert!(!log.contains("value that rots"), "the value was logged: {log}");
    let refusal = failed_start(process);
    assert!(refusal.contains("wrong checksum for revision 102"), "{refusal}");
}

#[tokio::test]
async fn a_range_fails_and_stops_the_member() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, caller) = damaged_member(dir.path()).await;
    caller.kv().range(range("k7", "")).await.unwrap();
    let failure = caller.kv().range(range("victim", "")).await.unwrap_err();
    let is_dropped = std::error::Error::source(&failure).is_some();
    assert!(is_dropped || failure.code() == tonic::Code::Unavailable, "{failure}");
    assert_stops_and_stays_down(cluster).await;
}

#[tokio::test]
async fn a_hash_fails_and_stops_the_member() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, caller) = damaged_member(dir.path()).await;
    caller.maintenance().hash_kv(pb::HashKvRequest::default()).await.unwrap_err();
    assert_stops_and_stays_down(cluster).await;
}

#[tokio::test]
async fn a_snapshot_does_not_end_as_if_complete() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, caller) = damaged_member(dir.path()).await;
    let response = caller.maintenance().snapshot(pb::SnapshotRequest::default()).await;
    let mut stream = response.unwrap().into_inner();
    while let Ok(message) = stream.message().await {
        assert!(message.is_some(), "the truncated stream ended with status OK");
    }
    assert_stops_and_stays_down(cluster).await;
}
