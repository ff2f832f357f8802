//! A drill is the restore that an operator would make, and a restored cluster accepts writes.

use quorate_client::proto::etcdserverpb as pb;
use serde_json::Value;

use crate::rollbacks::put;
use crate::support::{
    Agent, Cluster, Observed, QUORATE, Running, client, get_all, put_many, server_binary, text,
};

const QUOTA: u64 = 4 << 20;

/// The cluster is compacted, and stays far below its quota. Its recorded history does not.
async fn a_long_history_fits_the_quota(version: &str) {
    let quota = format!("--quota-backend-bytes={QUOTA}");
    let cluster = Cluster::start_with(version, 1, &[&quota]).await;
    let (member, dir) =
        (client(&cluster.endpoints()).await, tempfile::tempdir().expect("a directory"));
    let store = Agent::with_directory(&dir.path().join("store"));
    let agent = store.clone().with("--endpoints", &cluster.endpoints());
    put_many(&member, "stable", 3, 10).await;
    let recorder = Running::recorder(&agent, "100ms");
    store.wait_for_backups(1).await;
    for _ in 0..12 {
        let revision = put_many(&member, "busy", 4, 100_000).await;
        store.wait_recorded(revision).await;
        member
            .kv()
            .compact(pb::CompactionRequest { revision, physical: true })
            .await
            .expect("compacted");
    }
    // The last revision leaves only a tombstone.
    let delete = pb::DeleteRangeRequest { key: "stable/00000".into(), ..Default::default() };
    let last =
        member.kv().delete(delete).await.expect("deleted").header.expect("a header").revision;
    store.wait_recorded(last).await;
    drop(recorder);

    let drill = agent.with("--server-binary", text(&server_binary(version)));
    let report = drill.backup(&["drill", "--output", "json"]).await.ok().json();
    assert_eq!((&report["revision"], &report["quota_bytes"]), (&last.into(), &QUOTA.into()));
    assert_eq!(report["not_compared"], Value::Null);
    assert!(report["hash_kv"].is_u64() && report["backup_revision"] == 4, "{report}");

    let data_dir = dir.path().join("restored");
    let restore = [
        "backup",
        "restore",
        "--revision",
        &last.to_string(),
        "--bump-revision=0",
        "--data-dir",
        text(&data_dir),
    ];
    let shown = store.run(&restore).await.ok().stdout;
    assert!(shown.contains("compacted at") && !shown.contains("--quota-backend-bytes"), "{shown}");
    let restored = Cluster::boot(version, &data_dir, "default").await;
    assert_eq!(get_all(&client(&restored.endpoints()).await).await, get_all(&member).await);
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
    let cluster = Cluster::start_with("3.7.4", 1, &["--quota-backend-bytes=1000000"]).await;
    let (member, dir) =
        (client(&cluster.endpoints()).await, tempfile::tempdir().expect("a directory"));
    let large =
        || pb::PutRequest { key: "k".into(), value: vec![0; 50_000].into(), ..Default::default() };
    while member.kv().put(large()).await.is_ok() {}
    let store = Agent::with_directory(&dir.path().join("store"));
    store.run(&["backup", "now", "--endpoints", &cluster.endpoints()]).await.ok();
    let shown = store
        .backup(&["restore", "latest", "--data-dir", text(&dir.path().join("new"))])
        .await
        .ok()
        .stdout;
    assert!(shown.contains("--quota-backend-bytes=") && shown.contains("alarm disarm"), "{shown}");
    let drill = store.with("--server-binary", text(&server_binary("3.7.4")));
    drill.backup(&["drill"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_drill_fails_on_a_damaged_delta_and_on_another_history() {
    let mut cluster = Cluster::start("3.7.4", 1).await;
    let (member, dir) =
        (client(&cluster.endpoints()).await, tempfile::tempdir().expect("a directory"));
    let agent = Agent::with_directory(dir.path()).with("--endpoints", &cluster.endpoints());
    let drill = agent.clone().with("--server-binary", text(&server_binary("3.7.4")));
    let store = Agent::with_directory(dir.path());
    put(&member, "a", "1").await;
    let backup = agent.run(&["backup", "now", "--output", "json"]).await.ok().json();
    let recorder = Running::recorder(&agent, "100ms");
    store.wait_recorded(put(&member, "a", "2").await).await;
    drop(recorder);
    assert!(drill.backup(&["drill"]).await.ok().stdout.contains("equal to the live cluster's"));

    cluster.kill(0);
    assert!(drill.backup(&["drill"]).await.ok().stdout.contains("the cluster does not respond"));
    std::fs::remove_dir_all(&cluster.members[0].data_dir).expect("wiped");
    cluster.restart(0).await;
    put_many(&client(&cluster.endpoints()).await, "other", 5, 1).await;
    assert!(drill.backup(&["drill"]).await.fails(3).stderr.contains("does not have that state"));

    let deltas = dir.path().join(backup["cluster_id"].as_str().expect("an ID")).join("deltas");
    let delta = std::fs::read_dir(deltas).expect("deltas").flatten().next().expect("a delta");
    std::fs::write(delta.path(), "damaged").expect("written");
    assert!(drill.backup(&["drill"]).await.fails(3).stderr.contains(".delta.zst is damaged"));
    // The next command knows only the marker, and must still name the cause.
    let output = tempfile::tempdir().expect("a directory");
    let fetched =
        store.backup(&["fetch", "--time", "now", text(&output.path().join("a.db"))]).await;
    assert!(fetched.stderr.contains(".delta.zst is damaged"), "{}", fetched.stderr);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_scheduled_drill_replays_the_deltas_of_the_previous_backup() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let (member, dir) =
        (client(&cluster.endpoints()).await, tempfile::tempdir().expect("a directory"));
    let store = Agent::with_directory(dir.path());
    let agent = store.clone().with("--endpoints", &cluster.endpoints());
    let recorder = Running::recorder(&agent, "100ms");
    store.wait_for_backups(1).await;
    store.wait_recorded(put(&member, "a", "1").await).await;
    drop(recorder);
    let agent = agent.with("--server-binary", text(&server_binary("3.7.4")));
    let running =
        Observed::start(&agent, &["--schedule", "@every 1s", "--drill-schedule", "@weekly"]);
    running.until(|status| status["last_proved_at"].is_string()).await;
    let listed = store.backup(&["list", "--output", "json"]).await.ok().json();
    assert_eq!(listed["timelines"][0]["last_drill"]["id"], listed["backups"][0]["id"]);
}

/// etcd 3.4 reports its status to anyone, so only the later requests fail.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_drill_without_the_password_passes_with_a_warning() {
    let cluster = Cluster::start("3.4.23", 1).await;
    cluster.enable_auth("secret").await;
    let dir = tempfile::tempdir().expect("a directory");
    let password = dir.path().join("password");
    std::fs::write(&password, "secret").expect("written");
    let store = Agent::with_directory(&dir.path().join("store"));
    let root = |agent: Agent| agent.with("--user", "root").with("--password-file", text(&password));
    root(store.clone()).run(&["backup", "now", "--endpoints", &cluster.endpoints()]).await.ok();
    let drill = store.clone().with("--server-binary", text(&server_binary("3.4.23")));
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
        let (cluster, dir) = (Cluster::start("3.7.4", 1).await, tempfile::tempdir().unwrap());
        let store = Agent::with_directory(dir.path());
        let agent = store.clone().with("--endpoints", &cluster.endpoints());
        let flags =
            ["--schedule=@yearly", "--drill-schedule=@yearly", "--server-binary=/bin/false"];
        // The second process has run no drill.
        for _ in 0..2 {
            let running = Observed::start(&agent, &flags);
            running
                .until(|status| status["problem"].to_string().contains("restore drill failed"))
                .await;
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
            store.backup(&["drill", "--server-binary", text(&server_binary("3.7.4"))]).await.ok();
        }
        let running = Observed::start(&agent, if is_repaired { &flags } else { &flags[..1] });
        running.until_healthy("active").await;
        store.backup(&["status"]).await.ok();
    }
}
