//! A member with missing files, or with a snapshot copied into its directory, serves all of its data or does not start.

use super::fixture::{Caller, TIMEOUT, configure_member, failed_start, until_logged};
use crate::support::files::tree;
use crate::support::servers::{ours, restore};
use quorate_proto::etcdserverpb as pb;
use quorate_server::storage::{Backend, BackendOptions};
use std::fs;
use std::path::Path;
use std::process::Command;
use testbed::{Member, Process, programs};

const NEEDS_DATABASE: &str = "requires a database at entry";
const NEEDS_RESTORE: &str = "quorate-server restore";

fn assert_refuses(process: &mut Process, expected: &str) {
    let refusal = failed_start(process);
    assert!(refusal.contains(expected) && refusal.contains("aside"), "{refusal}");
}

fn assert_refuses_unchanged(process: &mut Process, data: &Path, expected: &str) {
    let before = tree(data);
    assert!(!before.is_empty(), "{} is missing or empty", data.display());
    assert_refuses(process, expected);
    assert!(before == tree(data), "the data directory has changed");
}

async fn assert_serves(process: &mut Process, url: &str, keys: i64) {
    process.start_and_wait(TIMEOUT).unwrap();
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    assert_eq!(Caller::to(url).await.kv().range(all).await.unwrap().into_inner().count, keys);
    process.stop(TIMEOUT).unwrap();
}

/// A single-node cluster in `dir/restored`, restored from a snapshot with three keys. It has not run yet.
async fn restored(dir: &Path) -> Member {
    let source = ours(dir, 1, &[]);
    let caller = Caller::to(&source.client_urls()[0]).await;
    caller.put_keys("old", 3, "v").await;
    let file = dir.join("backup.db");
    fs::write(&file, caller.snapshot().await).unwrap();
    let node = configure_member(programs::server(), dir, "restored", &[]);
    restore(Command::new(programs::server()).arg("restore"), &file, &node);
    node.single_node()
}

/// The WAL of a restored member begins at entry 1, but lacks the restored keys.
#[tokio::test]
async fn a_restored_member_needs_all_of_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, data) = (restored(dir.path()).await, dir.path().join("restored"));
    let process = &mut node.process;
    assert_serves(process, &node.client_url, 3).await;

    // Importing the snapshot replaced generation 1.
    let state =
        ["CURRENT", "000002.redb", "000002.values"].map(|file| format!("snap/state/{file}"));
    let [current, tables, values] = state.each_ref().map(String::as_str);
    let cases: [(&[&str], &str); 8] = [
        (&[current, tables, values], NEEDS_DATABASE),
        (&["snap/state"], NEEDS_DATABASE),
        (&["snap"], NEEDS_DATABASE),
        (&[tables], "Put the missing file back"),
        (&[values], "000002.values is missing"),
        (&["wal"], "no WAL found"),
        (&["wal", current], "no WAL found"),
        (&["wal", "snap"], "no WAL found"),
    ];
    for (lost, expected) in cases {
        println!("without {lost:?}");
        let moves = lost.iter().enumerate();
        let moves =
            moves.map(|(n, file)| (data.join("member").join(file), dir.path().join(n.to_string())));
        moves.clone().for_each(|(path, aside)| fs::rename(path, aside).unwrap());
        assert_refuses(process, expected);
        assert!(moves.clone().all(|(path, _)| !path.exists()), "a missing file was recreated");
        moves.for_each(|(path, aside)| fs::rename(aside, path).unwrap());
    }
    assert_serves(process, &node.client_url, 3).await;

    // An empty database, as earlier releases created in place of a lost one.
    let state = data.join("member/snap/state");
    fs::remove_dir_all(&state).unwrap();
    Backend::open(&state, BackendOptions::default()).unwrap().close().unwrap();
    assert_refuses(process, NEEDS_DATABASE);
}

#[tokio::test]
async fn a_member_that_joined_with_a_snapshot_needs_its_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = restored(dir.path()).await;
    first.process.start_and_wait(TIMEOUT).unwrap();
    let node = configure_member(programs::server(), dir.path(), "joined", &[]);
    Caller::to(&first.client_url).await.add_learner(&node.peer_url).await;
    let initial = format!("restored={},joined={}", first.peer_url, node.peer_url);
    let mut node = node.joining(&initial);
    let (process, data) = (&mut node.process, dir.path().join("joined"));
    process.start_and_wait(TIMEOUT).unwrap();
    process.stop(TIMEOUT).unwrap();
    for file in fs::read_dir(data.join("member/snap/state")).unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
    assert_refuses_unchanged(process, &data, NEEDS_DATABASE);
}

/// This is also the state after a crash during the first start.
#[tokio::test]
async fn a_complete_wal_rebuilds_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 1, &["--snapshot-count=5", "--snapshot-catchup-entries=2"]);
    let url = cluster.client_urls()[0].clone();
    Caller::to(&url).await.put_keys("k", 30, "v").await;
    let process = &mut cluster.members[0].process;
    process.stop(TIMEOUT).unwrap();
    fs::remove_dir_all(dir.path().join("m1/member/snap")).unwrap();
    assert_serves(process, &url, 30).await;
    assert!(process.log_text().contains("rebuilding it from the WAL"));
}

#[tokio::test]
async fn a_copied_snapshot_is_not_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 1, &[]);
    let url = cluster.client_urls()[0].clone();
    let caller = Caller::to(&url).await;
    let without_keys = caller.snapshot().await;
    caller.put_keys("old", 3, "v").await;
    let backup = caller.snapshot().await;
    caller.put_keys("new", 2, "v").await;
    let (process, data) = (&mut cluster.members[0].process, dir.path().join("m1"));
    process.stop(TIMEOUT).unwrap();
    let copy = data.join("member/snap/db");
    // What a tool of etcd leaves behind does not stop the member.
    fs::write(&copy, &without_keys[..without_keys.len() - 32]).unwrap();
    assert_serves(process, &url, 5).await;

    fs::write(&copy, backup).unwrap();
    assert_refuses_unchanged(process, &data, NEEDS_RESTORE);
    // Without Quorate's database, the directory looks like one of etcd's.
    fs::remove_dir_all(data.join("member/snap/state")).unwrap();
    assert_refuses_unchanged(process, &data, NEEDS_RESTORE);
}

/// The log must not claim a comparison that did not happen.
#[tokio::test]
async fn the_initial_check_reports_that_no_peer_was_compared() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 2, &["--election-timeout=3000"]);
    Caller::to(&cluster.client_urls()[0]).await.put_keys("k", 2, "v").await;
    cluster.members[1].process.kill().unwrap();
    let process = &mut cluster.members[0].process;
    process.stop(TIMEOUT).unwrap();
    process.start().unwrap();
    until_logged(process, "skipped the initial data check", 1).await;
    assert!(!process.log_text().contains("no data inconsistency"));
}
