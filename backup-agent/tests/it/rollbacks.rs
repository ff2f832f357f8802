//! Clusters rolled back by etcd's own restore, which keeps the cluster ID. Discarded writes must not return, and clusters in one
//! store stay separate.

use std::path::Path;

use quorate_client::proto::etcdserverpb as pb;
use testbed::wait::{Polling, require, until};

use crate::support::{
    Agent, Cluster, QUORATE, Running, Stage, compact, pairs, put, put_many, temp_dir, text,
};

/// Stops a single-node cluster and restarts it from a snapshot, following etcd's documentation.
pub async fn restore_from_snapshot(cluster: &mut Cluster, snapshot: &Path) {
    cluster.kill(0);
    cluster.replace_data(snapshot);
    cluster.restart(0).await;
}

/// The keys that `restore` produces with these arguments.
pub async fn restored(store: &Agent, version: &str, arguments: &[&str]) -> Vec<String> {
    let dir = temp_dir();
    let data_dir = dir.path().join("restored");
    let restore = store.with("--data-dir", text(&data_dir));
    restore.backup(&[&["restore"], arguments].concat()).await.ok();
    let cluster = Cluster::boot(version, &data_dir, "default").await;
    pairs(&cluster.client().await).await
}

/// `latest` selects the current timeline, even though a backup from before the rollback has a higher revision. That
/// backup can still be restored by its ID.
async fn rolled_back_writes_do_not_return(version: &str) {
    let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start(version, 1).await;
    let good = dir.path().join("good.db");
    put(client, "state", "good").await;
    cluster.save(&good);
    for _ in 0..5 {
        put(client, "state", "bad").await;
    }
    let first = agent.back_up().await;
    restore_from_snapshot(cluster, &good).await;
    put(&cluster.client().await, "new", "yes").await;
    let taken = agent.back_up().await;
    assert_eq!(taken["cluster_id"], format!("{}.2", first["cluster_id"].as_str().expect("an id")));
    assert_eq!(restored(store, version, &["latest"]).await, ["new=yes", "state=good"]);
    // The next backup continues the same timeline.
    let again = agent.back_up().await;
    assert_eq!(again["cluster_id"], taken["cluster_id"]);
    let undone = first["id"].as_str().expect("an id");
    assert_eq!(restored(store, version, &[undone]).await, ["state=bad"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn rolled_back_writes_do_not_return_on_quorate() {
    rolled_back_writes_do_not_return(QUORATE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_writes_do_not_return_on_etcd() {
    rolled_back_writes_do_not_return("3.7.4").await;
}

/// Deltas from before and after a rollback are never mixed, whether or not the agent was running during it.
async fn recorded_changes_are_not_mixed(version: &str, is_agent_stopped: bool) {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start(version, 1).await;
    let good = dir.path().join("good.db");
    let member = cluster.client().await;
    put(&member, "a", "good").await;
    cluster.save(&good);
    let mut recorder = Some(Running::recorder(agent, "200ms"));
    store.wait_for_backups(1).await;
    for value in ["1", "2", "3"] {
        put(&member, "ghost", value).await;
    }
    let undone = put(&member, "a", "bad").await;
    store.wait_recorded(undone).await;
    if is_agent_stopped {
        drop(recorder.take());
    }
    restore_from_snapshot(cluster, &good).await;
    let member = cluster.client().await;
    let last = put_many(&member, "new", 10, 1).await;
    assert!(last > undone);
    let recorder = recorder.unwrap_or_else(|| Running::recorder(agent, "200ms"));
    put(&member, "more", "x").await;
    // The agent has to detect the rollback and take a backup before it records again.
    until("a new timeline", Polling::secs(60).every_ms(300), async || {
        let listed = store.backup(&["list"]).await.ok().stdout;
        let has_timeline = listed.contains(".2 ");
        if !has_timeline {
            put(&member, "more", "x").await;
        }
        require(has_timeline, listed)
    })
    .await;
    let last = put(&member, "last", "x").await;
    store.wait_recorded_of(".2", last).await;
    drop(recorder);
    let keys = restored(store, version, &["--revision", &last.to_string()]).await;
    assert_eq!(keys.len(), 13, "{keys:?}");
    assert!(keys[0] == "a=good" && !keys.iter().any(|key| key.starts_with("ghost")), "{keys:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_recorder_detects_a_rollback() {
    recorded_changes_are_not_mixed("3.7.4", false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_restarted_recorder_detects_a_rollback() {
    recorded_changes_are_not_mixed(QUORATE, true).await;
}

/// Deltas were recorded only before the rollback, so `check` must not report a `recorded_at` time for the new timeline.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn check_claims_no_recording_for_a_timeline_that_was_never_recorded() {
    let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start("3.7.4", 1).await;
    let good = dir.path().join("good.db");
    put(client, "a", "good").await;
    cluster.save(&good);
    put(client, "a", "bad").await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    store.wait_recording().await;
    drop(recorder);
    let check = ["backup", "check", "--output", "json"];
    assert!(store.run(&check).await.ok().json()["recorded_at"].is_string());

    restore_from_snapshot(cluster, &good).await;
    agent.backup(&["now"]).await.ok();
    assert!(store.run(&check).await.json()["recorded_at"].is_null());
}

/// etcd 3.5 omits the deletions at the compact revision, so an agent that resumed exactly there would miss them.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_key_stays_deleted() {
    let Stage { client, store, agent, .. } = &Stage::start("3.5.1", 1).await;
    put(client, "secret", "x").await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    drop(recorder);
    let delete = pb::DeleteRangeRequest { key: "secret".into(), ..Default::default() };
    let put_b = pb::PutRequest { key: "b".into(), value: "1".into(), ..Default::default() };
    let both = [
        pb::request_op::Request::RequestDeleteRange(delete),
        pb::request_op::Request::RequestPut(put_b),
    ];
    let success = both.map(|one| pb::RequestOp { request: Some(one) }).into();
    let changed = client.kv().txn(pb::TxnRequest { success, ..Default::default() }).await;
    let revision = changed.expect("a transaction").header.expect("a header").revision;
    compact(client, revision).await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(2).await;
    let last = put(client, "c", "1").await;
    store.wait_recorded(last).await;
    drop(recorder);
    assert_eq!(restored(store, "3.5.1", &["--revision", &last.to_string()]).await, ["b=1", "c=1"]);
}

/// etcd can neither replay nor hash the compact revision once a write has followed it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recording_resumes_from_a_backup_at_the_compact_revision() {
    for version in ["3.4.23", "3.5.1", "3.7.4", QUORATE] {
        let Stage { client, store, agent, .. } = &Stage::start(version, 1).await;
        // More than one page of keys.
        let revision = put_many(client, "k", 210, 1).await;
        compact(client, revision).await;
        agent.backup(&["now"]).await.ok();
        let last = put(client, "c", "1").await;
        let _recorder = Running::recorder(agent, "200ms");
        store.wait_recorded(last).await;
    }
}

/// An agent prunes only its own cluster, by its own rules. `copy` includes deltas.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn clusters_share_a_store() {
    let dir = temp_dir();
    let path = dir.path().join("store");
    let store = Agent::with_directory(&path);
    let (ours, theirs) = (Cluster::start(QUORATE, 1).await, Cluster::start("3.7.4", 1).await);
    put(&theirs.client().await, "a", "1").await;
    for _ in 0..3 {
        let take = store.at(&theirs);
        take.backup(&["now"]).await.ok();
    }
    let member = ours.client().await;
    put(&member, "b", "1").await;
    let take = store.at(&ours).with("--keep-last", "1");
    let recorder = Running::recorder(&take, "200ms");
    store.wait_for_backups(4).await;
    let last = put(&member, "b", "2").await;
    store.wait_recorded(last).await;
    drop(recorder);
    let listed = store.list().await;
    assert_eq!(listed["backups"].as_array().expect("backups").len(), 4, "{listed}");

    let other = dir.path().join("other");
    let both = format!("file://{},file://{}", text(&path), text(&other));
    Agent::default().with("--store", &both).backup(&["copy"]).await.ok();
    std::fs::remove_dir_all(&path).expect("removed");
    let id = listed["recorded"][0]["cluster_id"].as_str().expect("an id");
    let other = Agent::with_directory(&other).with("--cluster-id", id);
    assert_eq!(restored(&other, QUORATE, &["--revision", &last.to_string()]).await, ["b=2"]);
}
