//! Operator mistakes: a stale source in a second disaster, a mistyped flag, an unmounted disk, known damage, and another site with
//! the same addresses.

use std::time::Duration;

use rustix::process::Signal;
use testbed::wait::{Polling, until};

use crate::support::{Agent, Cluster, Hook, QUORATE, Running, Stage, put_many, temp_dir, text};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// How many backups there are, by cluster.
async fn n_backups(store: &Agent, cluster_id: &str) -> usize {
    let listed = store.list().await;
    let backups = listed["backups"].as_array().expect("backups").iter();
    backups.filter(|backup| backup["cluster_id"] == cluster_id).count()
}

/// A recovery whose hook failed resumes with another hook. After a second disaster, the same command would restore stale data, and is
/// rejected.
#[tokio::test(flavor = "multi_thread")]
async fn a_finished_recovery_is_not_reused_for_a_second_disaster() {
    let mut cluster = Cluster::start(QUORATE, 1).await;
    put_many(&cluster.client().await, "k", 3, 10).await;
    cluster.kill(0);
    let dir = temp_dir();
    let agent = Agent::default()
        .with_survivor(&cluster.members[0])
        .with("--client-urls", &format!("m1={}", cluster.members[0].client_url))
        .recovering_into(dir.path());
    let failing_hook = agent.with("--start-hook", "false");
    failing_hook.run(&["recover", "--yes"]).await.fails_with(8, "start hook");

    let hook = Hook::new(QUORATE);
    let right = agent.with_hook(&hook);
    right.run(&["recover", "--yes"]).await.ok();
    let again = right.run(&["recover", "--yes", "-v"]).await.ok();
    assert!(again.stderr.contains("already done"), "{}", again.stderr);
    drop(hook);
    let second = right.run(&["recover", "--yes"]).await.fails(7);
    assert!(second.stderr.contains("source of an earlier recovery"), "{}", second.stderr);
    assert!(!second.stdout.contains("Recovered"), "{}", second.stdout);
}

/// Another site may use the same addresses. Its backups are kept, even if they ended before ours began.
#[tokio::test(flavor = "multi_thread")]
async fn other_sites_keep_their_backups() {
    let Stage { cluster, store, agent, .. } =
        &mut Stage::start_with(QUORATE, 1, &["--initial-cluster-token=elsewhere"]).await;
    let mut theirs = String::new();
    for _ in 0..3 {
        let taken = agent.back_up().await;
        theirs = taken["cluster_id"].as_str().expect("an id").to_owned();
    }
    cluster.restart_empty(0).await;
    agent.backup(&["run", "--runs", "1", "--keep-last", "1"]).await.ok();
    assert_eq!(n_backups(store, &theirs).await, 3);
}

/// A store that has become empty is treated as an unmounted disk: the agent writes nothing to it and reports a failure.
#[tokio::test(flavor = "multi_thread")]
async fn an_unmounted_disk_is_detected() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let dir = temp_dir();
    let (disk, status) = (dir.path().join("disk"), dir.path().join("status.json"));
    let store = Agent::with_directory(&disk);
    let agent = store.at(&cluster);
    let running =
        Running::start(&agent, &["--schedule", "*/2 * * * * *", "--status-file", text(&status)]);
    // Freeze the agent between two backups. A backup that loses its files halfway fails with another error.
    until("a pause between backups", Polling::new(WAIT_TIMEOUT).every_ms(100), async || {
        running.signal(Signal::STOP);
        let bytes = std::fs::read(&status).unwrap_or_default();
        let now: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        if now["state"] == "waiting" && now["last_backup_id"].is_string() {
            return Ok(());
        }
        running.signal(Signal::CONT);
        Err(now)
    })
    .await;
    std::fs::rename(&disk, dir.path().join("taken-off")).expect("renamed");
    std::fs::create_dir(&disk).expect("empty mount point");
    running.signal(Signal::CONT);
    let read = || std::fs::read_to_string(&status).unwrap_or_default();
    let is_reported = async || read().contains("is its disk mounted?");
    until("a report of the missing disk", WAIT_TIMEOUT, is_reported).await;
}

/// A backup that `verify` found damaged does not count for `latest` or retention until it is repaired.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_quarantined() {
    let Stage { store, agent, store_dir, dir, .. } = &Stage::start(QUORATE, 1).await;
    let mut ids = Vec::new();
    for _ in 0..2 {
        let taken = agent.back_up().await;
        let name = taken["snapshot"]["object"].as_str().expect("an object").to_owned();
        ids.push((taken["id"].as_str().expect("an id").to_owned(), name));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let object = store_dir.join(&ids[1].1);
    let whole = std::fs::read(&object).expect("an object");
    let mut bytes = whole.clone();
    bytes[300] ^= 0xff;
    std::fs::write(&object, &bytes).expect("damaged");
    store.backup(&["verify", "latest"]).await.fails(3);
    let checked = store.report(&["check"]).await;
    assert_eq!(checked["id"], ids[0].0);

    std::fs::write(&object, &whole).expect("put right");
    store.backup(&["verify", &ids[1].0]).await.ok();
    assert_eq!(store.report(&["check"]).await["id"], ids[1].0);

    std::fs::write(&object, &bytes).expect("damaged");
    store.backup(&["verify", "latest"]).await.fails(3);
    store.backup(&["prune", "--keep-last", "1", "--yes"]).await.ok();
    let restore = store.with("--data-dir", text(&dir.path().join("restored")));
    restore.backup(&["restore", "latest"]).await.ok();
}

/// Every point in time within `--keep-deltas` can be restored, however few backups the keep rules retain.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn retention_keeps_the_base_backup_of_deltas() {
    let Stage { client, store, agent, dir, .. } = &Stage::start(QUORATE, 1).await;
    let flags = ["--schedule", "*/2 * * * * *", "--keep-last", "1", "--delta-every", "200ms"];
    let running = Running::start(agent, &flags);
    store.wait_for_backups(1).await;
    let early = put_many(client, "early", 3, 10).await;
    tokio::time::sleep(Duration::from_secs(7)).await;
    put_many(client, "late", 3, 10).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    drop(running);
    let restore = store.with("--data-dir", text(&dir.path().join("restored")));
    let revision = early.to_string();
    let restored = restore.backup(&["restore", "--revision", &revision, "--output", "json"]).await;
    assert_eq!(restored.ok().json()["state_revision"], early);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_before_an_upgrade_outlasts_its_hour_and_a_recovery() {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start("3.7.4", 1).await;
    let pinned = agent.report(&["now", "--pin"]).await;
    for _ in 0..2 {
        agent.backup(&["now"]).await.ok();
    }
    store.backup(&["prune", "--keep-last=1", "--yes"]).await.ok();
    let old = pinned["cluster_id"].as_str().expect("an ID");
    assert_eq!(n_backups(store, old).await, 2);
    assert!(!store.backup(&["status"]).await.ok().stdout.contains("Before that"));

    cluster.kill(0);
    let data_dir = dir.path().join("data");
    store.backup(&["restore", "latest", "--data-dir", text(&data_dir)]).await.ok();
    let restored = Cluster::boot("3.7.4", &data_dir, "default").await;
    store.at(&restored).backup(&["now"]).await.ok();
    let shown = store.backup(&["status"]).await.ok().stdout;
    assert!(shown.contains("Before that") && !shown.contains("--cluster-id"), "{shown}");
    let shown = store.backup(&["status", "-v"]).await.ok().stdout;
    assert!(shown.contains("--cluster-id") && shown.contains(&format!("{old}.1")), "{shown}");
}
