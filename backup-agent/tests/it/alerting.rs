//! Health, metrics and notifications when backups stop or the cluster loses its data.

use serde_json::Value;
use testbed::wait::{Polling, until};

use crate::support::{
    Agent, Inbox, Observed, Stage, YEARLY, assert_shows, put_many, text, write_script,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_drill_makes_the_next_backup_overdue() {
    let Stage { agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let inbox = Inbox::start().await;
    let server = dir.path().join("server");
    // Hangs until the test deletes it.
    let script = "#!/bin/sh\nfor i in $(seq 600); do [ -e \"$0\" ] || exit 1; sleep 0.2; done\n";
    write_script(&server, script);
    let agent = agent.with("--drill-schedule", "@weekly").with("--server-binary", text(&server));
    let flags = ["--schedule", "@every 2s", "--overdue-after", "2s"];
    let running = Observed::start(&inbox.attach(&agent), &flags);
    let status = running.until_problem("waiting for a drill").await;
    assert_eq!(status["healthy"], false);
    assert!(running.get("/health").await.contains(" 503 "));
    running.assert_metrics(&["overdue 1", "healthy 0"]).await;
    std::fs::remove_file(&server).expect("removed");
    for event in ["backup_failed", "drill_failed", "backup_recovered"] {
        inbox.wait_for(event).await;
    }
    running.until(|status| status["ready"] == true && status["overdue"].is_null()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_backup_without_quorum_is_a_failure() {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start("3.7.4", 2).await;
    let inbox = Inbox::start().await;
    let log = dir.path().join("log");
    let hook = format!("echo $QUORATE_NOTIFY_EVENT >> {log:?}");
    let agent = agent
        .with("--on-failure", &hook)
        .with("--on-success", &hook)
        .with("--lease-duration", "6s");
    let until_run_for = async |event: &str| {
        let has_run = async || std::fs::read_to_string(&log).is_ok_and(|log| log.contains(event));
        until(event, Polling::secs(60), has_run).await;
    };
    let flags = ["--schedule", "@every 2s", "--delta-every", "1s", "--overdue-after", "15s"];
    let running = Observed::start(&inbox.attach(&agent), &flags);
    running.until_healthy("active").await;
    cluster.kill(1);
    let failing = running.until_problem("has no quorum").await;
    let later =
        running.until(|status| status["n_failed"].as_u64() > failing["n_failed"].as_u64()).await;
    assert_eq!(later["last_success_at"], failing["last_success_at"]);
    running.assert_metrics(&["failing 1", "healthy 0"]).await;
    until_run_for("backup_failed").await;
    until_run_for("recording_failed").await;
    inbox.wait_for("no_quorum").await;
    let shown = store.backup(&["status", "--max-age", "1s"]).await.fails(9);
    assert!(shown.stdout.contains("from a member without quorum, "), "{}", shown.stdout);
    assert!(shown.stderr.contains("quorate doctor"), "{}", shown.stderr);
    cluster.restart(1).await;
    until_run_for("backup_recovered").await;
    until_run_for("recording_recovered").await;
    inbox.wait_for("quorum_recovered").await;
    assert_eq!(inbox.events(), ["no_quorum", "quorum_recovered"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_loss_is_reported_until_it_is_unpinned() {
    let Stage { cluster, client, store, agent, store_dir, .. } =
        &mut Stage::start("3.7.4", 1).await;
    put_many(client, "k", 20, 10).await;
    let inbox = Inbox::start().await;
    let running =
        Observed::start(&inbox.attach(agent), &[YEARLY[0], YEARLY[1], "--delta-every", "1s"]);
    let good = running.until_healthy("active").await;
    running.until(|status| status["n_stored"] == 1).await;

    let last = put_many(client, "late", 3, 10).await;
    store.wait_recorded(last).await;
    cluster.restart_empty(0).await;
    let timeline = inbox.wait_for("new_timeline").await["timeline"].clone();
    let loss = inbox.wait_for("key_loss").await;
    assert_eq!((&loss["keys_before_loss"], &loss["keys"]), (&20.into(), &0.into()));
    let alert = running.until(|status| status["key_loss"].is_string()).await;
    drop(running);

    let command = |hint: &Value| {
        hint.as_str().and_then(|text| text.split('`').nth(1)).expect("a command").to_owned()
    };
    let diff = command(&inbox.wait_for("new_timeline").await["hint"]);
    Agent::shell(&diff).await.ok().prints("late");
    let revision = format!("--revision {last}");
    Agent::shell(&command(&loss["hint"])).await.fails_with(3, &revision);
    let restore = format!("{} --dry-run", command(&alert["key_loss"]));
    Agent::shell(&restore).await.ok().prints("Create 23 keys");
    let latest = Agent::shell(&restore.replace(&revision, "--from-backup latest")).await.ok();
    assert_shows(&latest.stdout, &["Create 23 keys", &format!("from revision {last} ")]);
    // An ID is that backup alone. The plan names its revision, and the newer deltas need no warning.
    let id = good["last_backup_id"].as_str().expect("an id");
    let alone = Agent::shell(&restore.replace(&revision, &format!("--from-backup {id}"))).await;
    let alone = alone.ok();
    assert!(alone.stdout.starts_with("Restore from revision 21 "), "{}", alone.stdout);
    assert!(alone.stdout.contains("Create 20 keys"), "{}", alone.stdout);
    assert!(!alone.stdout.contains("late/"), "{}", alone.stdout);
    assert_eq!(alone.stderr, "");

    let restarted = Observed::start(&agent.with("--delta-every", "off"), &YEARLY);
    let status = restarted.until(|status| status["key_loss"].is_string()).await;
    assert_eq!((&status["timeline"], &status["healthy"]), (&timeline, &false.into()));
    restarted
        .assert_metrics(&["key_loss 1", "timeline 2", "timeline_changed_timestamp_seconds 1"])
        .await;
    let cluster_id = timeline.as_str().and_then(|name| name.strip_suffix(".2")).expect("a name");
    let old = store.backup(&["check", "--cluster-id", &format!("{cluster_id}.1")]).await.fails(3);
    assert!(old.stderr.contains("the newest backup has 0"), "{}", old.stderr);
    std::fs::remove_file(store_dir.join(format!("{cluster_id}/{id}.key-loss.pin"))).expect("a pin");
    restarted.until_healthy("active").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_now_notifies_and_runs_commands() {
    let Stage { cluster, client, store, dir, .. } = &mut Stage::start("3.7.4", 1).await;
    put_many(client, "k", 20, 10).await;
    let inbox = Inbox::start().await;
    let log = dir.path().join("log");
    let hook = |name: &str| {
        format!("echo {name} $QUORATE_NOTIFY_EVENT $QUORATE_NOTIFY_KEYS | tee -a {log:?}; exit 1")
    };
    let agent = inbox
        .attach(store)
        .at(cluster)
        .with("--spool-dir", text(dir.path()))
        .with("--on-success", &hook("good"))
        .with_variable("QUORATE_BACKUP_ON_FAILURE", &hook("bad"));
    let output = agent.backup(&["now", "--output", "json"]).await.ok();
    assert!(
        output.json()["id"].is_string() && output.stderr.contains("--on-success command failed")
    );
    cluster.kill(0);
    let output = agent.backup(&["now", "--log-level", "debug"]).await.fails(5);
    assert!(!output.stderr.contains(Inbox::SECRET));
    std::fs::remove_dir_all(&cluster.members[0].data_dir).expect("removed");
    cluster.restart(0).await;
    agent.backup(&["now"]).await.ok();
    assert_eq!(inbox.events(), ["backup_failed", "new_timeline", "key_loss", "backup_recovered"]);
    assert!(
        inbox.wait_for("backup_failed").await["text"].to_string().contains("no usable endpoint")
    );
    assert_eq!(
        std::fs::read_to_string(log).expect("a log"),
        "good backup_succeeded 20\nbad backup_failed\nbad new_timeline 0\nbad key_loss 0\ngood backup_recovered 0\n"
    );
}
