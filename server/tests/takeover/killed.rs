//! Kills etcd under load and checks that Quorate's data directory reader recovers every acknowledged write.

use std::collections::HashMap;

use prost::Message as _;
use quorate_etcd_files::datadir::{DataDir, Survivor, TailPolicy};
use quorate_etcd_files::rescue::rescue;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_proto::mvccpb::KeyValue;
use rand::Rng as _;
use testbed::{Version, reference};

use super::content::rows;
use super::fixture::READY_MAX;
use super::load::Load;
use super::query;
use super::single_node::SingleNode;
use super::three_members::rounds;

async fn killed(version: Version) {
    let node = SingleNode::new();
    let mut etcd = node.start(&reference(version, "etcd"));
    let load = Load::start(std::slice::from_ref(&node.url), "load", None).await;
    load.more(rand::rng().random_range(50..400)).await;
    // etcd 3.5.1 can acknowledge a write before it logs it. A linearizable read waits until the earlier writes are logged.
    let mut logged = usize::MAX;
    if version == Version::V3_5_1 {
        logged = load.acknowledged();
        query::get(&node.url, "any", false, READY_MAX).await.unwrap();
    }
    etcd.kill().unwrap();
    let mut puts = load.stop().await;
    puts.truncate(logged);

    let survivor = Survivor::open(&DataDir::new(&node.data, None)).unwrap();
    let target = node.dir.path().join("rescued");
    let rescued = rescue(&survivor, TailPolicy::KeepTail, &target).unwrap();
    let database = SnapshotFile::open(&target).unwrap().database().unwrap();
    let mut found = HashMap::new();
    for (_, value) in rows(&database, "key") {
        let kv = KeyValue::decode(value).unwrap();
        found.insert(kv.key.clone(), kv);
    }
    for put in &puts {
        let kv = found.get(put.key.as_bytes()).unwrap_or_else(|| panic!("lost: {put:?}"));
        assert_eq!((&kv.value[..], kv.mod_revision), (put.value.as_bytes(), put.revision));
    }
    println!("{}: {} acknowledged, {} from the log", version.name(), puts.len(), rescued.entries);
}

/// Acknowledged writes are recovered for every etcd release. A copy of the database alone would lose writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_killed_etcd_loses_nothing_to_our_reader() {
    for _ in 0..rounds() {
        for version in [Version::V3_7_4, Version::V3_5_1, Version::V3_4_23] {
            killed(version).await;
        }
    }
}
