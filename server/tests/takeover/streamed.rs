//! A snapshot streamed during writes is consistent at one revision, however slowly it is read.

use std::collections::HashMap;

use prost::Message as _;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_proto::etcdserverpb::SnapshotRequest;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::mvccpb::KeyValue;
use testbed::programs;

use super::content::rows;
use super::fixture::READY_MAX;
use super::load::Load;
use super::query;
use super::single_node::SingleNode;

/// Keys of 16 KiB, written up front. Together they exceed the buffers between the server and a stalled client.
const KEYS: usize = 600;
/// How often the reader pauses to let the writers advance.
const PAUSES: usize = 5;

/// The file is valid, its HashKV matches the member's at that revision, and it contains exactly the puts up to that revision.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_under_writes_is_consistent() {
    let node = SingleNode::new();
    let _process = node.start(programs::server());
    node.put(KEYS).await;
    let urls = [node.url.clone()];
    let load = Load::start(&urls, "load", None).await;
    load.more(50).await;

    let mut maintenance = MaintenanceClient::new(query::channel(&node.url, READY_MAX));
    let mut stream = maintenance.snapshot(SnapshotRequest::default()).await.unwrap().into_inner();
    let mut bytes = Vec::new();
    let mut n = 0;
    while let Some(part) = stream.message().await.unwrap() {
        bytes.extend_from_slice(&part.blob);
        n += 1;
        if n <= PAUSES {
            load.more(50).await;
        }
    }
    let puts = load.stop().await;
    let path = node.dir.path().join("streamed.db");
    std::fs::write(&path, bytes).unwrap();

    let file = SnapshotFile::open(&path).unwrap();
    file.verify_digest().unwrap();
    let database = file.database().unwrap();
    assert_eq!(database.check().unwrap().count, 0);
    let revision = file.status().unwrap().revision;
    let end = query::same_revision(&urls, READY_MAX).await;
    assert!(end >= revision + 50 * PAUSES as i64, "writes continued: {revision}, then {end}");
    assert_eq!(query::hashes(&urls, revision).await, [file.hash_kv(0).unwrap().hash]);

    let pairs = rows(&database, "key").into_iter().map(|(_, pair)| KeyValue::decode(pair).unwrap());
    let found: HashMap<_, _> = pairs.map(|pair| (pair.key.clone(), pair.mod_revision)).collect();
    for put in &puts {
        let expected = (put.revision <= revision).then_some(&put.revision);
        assert_eq!(found.get(put.key.as_bytes()), expected, "{put:?} at {revision}");
    }
}
