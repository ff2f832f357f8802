//! Restores an etcd snapshot into Quorate, makes 1000 writes, and restores a Quorate snapshot into etcd.

use std::path::Path;
use std::process::Command;

use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use serde_json::Value;
use testbed::{Version, programs, reference};

use super::content::{alarm, alarms, fill, leased_keys, same_rows, save, write_more};
use super::fixture::READY_MAX;
use super::query;
use super::single_node::SingleNode;
use crate::support::requests;

/// Runs a program that must succeed, and returns its output.
fn run(program: &Path, args: &[&str]) -> String {
    let output = Command::new(program).args(args).env("ETCDCTL_API", "3").output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{program:?} {args:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// Restores a snapshot with `quorate-server restore`.
fn restore_with_ours(snapshot: &Path, node: &SingleNode, extra: &[&str]) {
    restore_with(programs::server(), &["restore"], snapshot, node, extra);
}

/// In 3.4, only `etcdctl` handles snapshots.
fn restore_with_etcds(version: Version, snapshot: &Path, node: &SingleNode) {
    let tool = if version == Version::V3_4_23 { "etcdctl" } else { "etcdutl" };
    restore_with(&reference(version, tool), &["snapshot", "restore"], snapshot, node, &[]);
}

fn restore_with(
    program: &Path,
    words: &[&str],
    snapshot: &Path,
    node: &SingleNode,
    extra: &[&str],
) {
    let flag = |name: &str| {
        let prefix = format!("--{name}=");
        node.flags.iter().find(|flag| flag.starts_with(&prefix)).unwrap().as_str()
    };
    let data = format!("--data-dir={}", node.data.display());
    let mut args = words.to_vec();
    args.push(snapshot.to_str().unwrap());
    args.extend(["--name=m1", flag("initial-cluster"), flag("initial-advertise-peer-urls"), &data]);
    args.extend(extra);
    run(program, &args);
}

/// Asserts that etcdutl, in two releases, reports the same snapshot status as Quorate's reader.
fn etcdutl_agrees(path: &Path) {
    let status = quorate_etcd_files::snapfile::SnapshotFile::open(path).unwrap().status().unwrap();
    for (version, keys) in [(Version::V3_7_4, status.live_keys), (Version::V3_5_1, status.rows)] {
        let args = ["snapshot", "status", path.to_str().unwrap(), "-w", "json"];
        let theirs: Value =
            serde_json::from_str(&run(&reference(version, "etcdutl"), &args)).unwrap();
        assert_eq!(theirs["hash"], status.hash);
        assert_eq!(theirs["revision"], status.revision);
        assert_eq!(theirs["totalKey"], keys);
        assert_eq!(theirs["totalSize"], status.size);
    }
}

async fn round_trip(version: Version) {
    let name = version.name();
    let program = reference(version, "etcd");
    let node = SingleNode::new();
    let file = |name: &str| node.dir.path().join(name);
    let [of_etcd, of_quorate, of_etcd_again] = ["of-etcd", "of-quorate", "of-etcd-again"].map(file);
    let mut etcd = node.start(&program);
    fill(&node.url).await;
    alarm(&node.url, AlarmAction::Activate, 0x77).await;
    let state = node.state().await;
    let before = save(&node.url, &of_etcd).await;
    etcd.kill().unwrap();
    etcdutl_agrees(&of_etcd);

    // Into Quorate, with both our restore and etcd's.
    let mut ours = None;
    for is_ours in [false, true] {
        let node = SingleNode::new();
        if is_ours {
            restore_with_ours(&of_etcd, &node, &[]);
        } else {
            restore_with_etcds(version, &of_etcd, &node);
        }
        let process = node.start(programs::server());
        assert_eq!(node.state().await, state, "{name}: HashKV after the migration");
        assert_eq!(alarms(&node.url).await, [0x77]);
        assert_eq!(leased_keys(&node.url).await, ["leased"]);
        same_rows(&before, &save(&node.url, &of_quorate).await, name);
        ours = Some((node, process));
    }
    let (quorate, mut process) = ours.unwrap();
    alarm(&quorate.url, AlarmAction::Deactivate, 0x77).await;
    write_more(&quorate.url, 1000).await;
    let state = quorate.state().await;
    let before = save(&quorate.url, &of_quorate).await;
    process.kill().unwrap();
    etcdutl_agrees(&of_quorate);

    // Back into etcd. An older release starts only on a directory that was created for it.
    let release = name.rsplit_once('.').unwrap().0;
    let mut export_flags = vec![Some(format!("--for-etcd={release}"))];
    if version == Version::V3_7_4 {
        export_flags.push(None);
    }
    for export_flag in export_flags {
        let node = SingleNode::new();
        match &export_flag {
            Some(for_etcd) => restore_with_ours(&of_quorate, &node, &[for_etcd]),
            None => restore_with_etcds(version, &of_quorate, &node),
        }
        let _etcd = node.start(&program);
        assert_eq!(node.state().await, state, "{name}: HashKV after the rollback");
        assert_eq!(leased_keys(&node.url).await, ["leased"]);
        assert!(alarms(&node.url).await.is_empty());
        same_rows(&before, &save(&node.url, &of_etcd_again).await, name);
        query::kv(&node.url, READY_MAX).put(requests::put("after", "all")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn round_trip_3_7() {
    round_trip(Version::V3_7_4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn round_trip_3_5() {
    round_trip(Version::V3_5_1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn round_trip_3_4() {
    round_trip(Version::V3_4_23).await;
}
