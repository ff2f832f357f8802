//! A drill is the restore that an operator would make, and a restored cluster accepts writes.

use quorate_client::proto::etcdserverpb as pb;
use serde_json::Value;

use crate::support::{
    Agent, Cluster, Observed, QUORATE, Running, Stage, compact, delete, get_all, put, put_many,
    temp_dir, text,
};

const QUOTA: u64 = 4 << 20;

/// The cluster is compacted, and stays far below its quota. Its recorded history does not.
async fn a_long_history_fits_the_quota(version: &str) {
    let quota = format!("--quota-backend-bytes={QUOTA}");
    let Stage { client, store, agent, dir, .. } = &Stage::start_with(version, 1, &[&quota]).await;
    put_many(client, "stable", 3, 10).await;
    let recorder = Running::recorder(agent, "100ms");
    store.wait_for_backups(1).await;
    for _ in 0..12 {
        let revision = put_many(client, "busy", 4, 100_000).await;
        store.wait_recorded(revision).await;
        compact(client, revision).await;
    }
    // The last revision leaves only a tombstone.
    let last = delete(client, "stable/00000").await;
    store.wait_recorded(last).await;
    drop(recorder);

    let drill = agent.with_server(version);
    let report = drill.report(&["drill"]).await;
    assert_eq!((&report["revision"], &report["quota_bytes"]), (&last.into(), &QUOTA.into()));
    assert_eq!(report["not_compared"], Value::Null);
    assert!(report["hash_kv"].is_u64() && report["backup_revision"] == 4, "{report}");

    let data_dir = dir.path().join("restored");
    let restore = store.with("--revision", &last.to_string()).with("--data-dir", text(&data_dir));
    let shown = restore.backup(&["restore", "--bump-revision=0"]).await.ok().stdout;
    assert!(shown.contains("compacted at") && !shown.contains("--quota-backend-bytes"), "{shown}");
    let restored = Cluster::boot(version, &data_dir, "default").await;
    assert_eq!(get_all(&restored.client().await).await, get_all(client).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_history_fits_the_quota_of_etcd() {
    a_long_history_fits_the_quota("3.7.4").await;
}

/// etcd 3.4 reports its quota only in its metrics.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_long_history_fits_the_quota_of_other_servers() {
    for version in ["3.4.23", QUORATE] {
        a_long_history_fits_the_quota(version).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_full_cluster_is_restored_with_the_quota_that_it_needs() {
    let Stage { client, store, agent, dir, .. } =
        &Stage::start_with("3.7.4", 1, &["--quota-backend-bytes=1000000"]).await;
    let large =
        || pb::PutRequest { key: "k".into(), value: vec![0; 50_000].into(), ..Default::default() };
    while client.kv().put(large()).await.is_ok() {}
    agent.backup(&["now"]).await.ok();
    let restore = store.with("--data-dir", text(&dir.path().join("new")));
    let shown = restore.backup(&["restore", "latest"]).await.ok().stdout;
    assert!(shown.contains("--quota-backend-bytes=") && shown.contains("alarm disarm"), "{shown}");
    let drill = store.with_server("3.7.4");
    drill.backup(&["drill"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_drill_fails_on_a_damaged_delta_and_on_another_history() {
    let Stage { cluster, client, store, agent, store_dir, .. } =
        &mut Stage::start("3.7.4", 1).await;
    let drill = agent.with_server("3.7.4");
    put(client, "a", "1").await;
    let backup = agent.back_up().await;
    let recorder = Running::recorder(agent, "100ms");
    store.wait_recorded(put(client, "a", "2").await).await;
    drop(recorder);
    drill.backup(&["drill"]).await.ok().prints("equal to the live cluster's");

    cluster.kill(0);
    drill.backup(&["drill"]).await.ok().prints("the cluster does not respond");
    std::fs::remove_dir_all(&cluster.members[0].data_dir).expect("wiped");
    cluster.restart(0).await;
    put_many(&cluster.client().await, "other", 5, 1).await;
    drill.backup(&["drill"]).await.fails_with(3, "does not have that state");

    let deltas = store_dir.join(backup["cluster_id"].as_str().expect("an ID")).join("deltas");
    let delta = std::fs::read_dir(deltas).expect("deltas").flatten().next().expect("a delta");
    std::fs::write(delta.path(), "damaged").expect("written");
    drill.backup(&["drill"]).await.fails_with(3, ".delta.zst is damaged");
    // The next command knows only the marker, and must still name the cause.
    let output = temp_dir();
    let fetched =
        store.backup(&["fetch", "--time", "now", text(&output.path().join("a.db"))]).await;
    assert!(fetched.stderr.contains(".delta.zst is damaged"), "{}", fetched.stderr);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_scheduled_drill_replays_the_deltas_of_the_previous_backup() {
    let Stage { client, store, agent, .. } = &Stage::start("3.7.4", 1).await;
    let recorder = Running::recorder(agent, "100ms");
    store.wait_for_backups(1).await;
    store.wait_recorded(put(client, "a", "1").await).await;
    drop(recorder);
    let agent = agent.with_server("3.7.4").with("--delta-every", "off");
    let running =
        Observed::start(&agent, &["--schedule", "@every 1s", "--drill-schedule", "@weekly"]);
    running.until(|status| status["last_proved_at"].is_string()).await;
    let listed = store.list().await;
    assert_eq!(listed["timelines"][0]["last_drill"]["id"], listed["backups"][0]["id"]);
}

/// etcd 3.4 reports its status to anyone, so only the later requests fail.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_drill_without_the_password_passes_with_a_warning() {
    let Stage { cluster, store, agent, dir, .. } = &Stage::start("3.4.23", 1).await;
    cluster.enable_auth("secret").await;
    let password = dir.path().join("password");
    std::fs::write(&password, "secret").expect("written");
    let root = |agent: Agent| agent.with_login("root", &password);
    root(agent.clone()).backup(&["now"]).await.ok();
    let drill = store.with_server("3.4.23");
    let partial = drill.backup(&["drill"]).await.ok();
    assert!(
        partial.stdout.contains("write     not tested") && partial.stderr.contains("--user root")
    );
    let full = root(drill).backup(&["drill"]).await.ok();
    assert!(full.stdout.contains("write     accepted") && !full.stderr.contains("--user root"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_drill_is_reported_everywhere_until_one_passes_or_drills_are_turned_off() {
    for is_repaired in [true, false] {
        let (cluster, dir) = (Cluster::start("3.7.4", 1).await, temp_dir());
        let store = Agent::with_directory(dir.path());
        let agent = store.at(&cluster);
        let flags =
            ["--schedule=@yearly", "--drill-schedule=@yearly", "--server-binary=/bin/false"];
        // The second process has run no drill.
        for _ in 0..2 {
            let running = Observed::start(&agent, &flags);
            running.until_problem("restore drill failed").await;
            running.assert_metrics(&["drill_failing 1"]).await;
            let checked = store.backup(&["check"]).await.fails(9).stderr;
            assert!(checked.contains("drill failed") && checked.contains("logged"), "{checked}");
            let shown = store.backup(&["status"]).await.fails(9).stdout;
            assert!(
                shown.starts_with("FAILING") && shown.contains("Last drill      failed"),
                "{shown}"
            );
        }
        if is_repaired {
            store.with_server("3.7.4").backup(&["drill"]).await.ok();
        }
        let off = [flags[0], "--drill-schedule=off", flags[2]];
        let running = Observed::start(&agent, if is_repaired { &flags } else { &off });
        running.until_healthy("active").await;
        store.backup(&["status"]).await.ok();
    }
}
