//! `run`: takes the first backup at once and later ones on schedule, prunes by policy, and exits cleanly on SIGTERM.

use std::time::Duration;

use testbed::wait::{Polling, require, until};

use crate::support::{
    Agent, Cluster, Observed, QUORATE, Running, Stage, StrictS3, free_ports, temp_dir, text,
};

/// An empty store gets a backup at once, and later ones follow the schedule and are pruned. SIGTERM exits with 0. The status file reports
/// all of it.
#[tokio::test(flavor = "multi_thread")]
async fn backups_follow_the_schedule_until_sigterm() {
    let Stage { store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let status_file = dir.path().join("status.json");
    let flags =
        ["--schedule", "* * * * * *", "--keep-last", "2", "--status-file", text(&status_file)];
    let mut running = Running::start(agent, &flags);

    let read_status = || -> Option<serde_json::Value> {
        serde_json::from_slice(&std::fs::read(&status_file).ok()?).ok()
    };
    let mut ids = std::collections::BTreeSet::new();
    until("four backups", Polling::secs(20).every_ms(50), async || {
        ids.extend(
            read_status().and_then(|status| Some(status["last_backup_id"].as_str()?.to_owned())),
        );
        require(ids.len() >= 4, format!("only {ids:?}"))
    })
    .await;
    running.terminate();

    let status = read_status().expect("a status");
    assert_eq!(status["state"], "stopped");
    assert_eq!(status["n_failures"], 0);
    let n_left = store.n_backups().await;
    assert!((2..=3).contains(&n_left), "retention keeps 2, got {n_left}");
}

/// A due drill runs after the backup, is recorded in the store for `check`, and appears in the metrics.
#[tokio::test(flavor = "multi_thread")]
async fn drills_follow_their_schedule() {
    let Stage { store, agent, .. } = &Stage::start(QUORATE, 1).await;
    let [port] = free_ports();
    let agent = agent.with_server(QUORATE).with("--metrics-address", &format!("127.0.0.1:{port}"));
    let running = Running::start(&agent, &["--drill-schedule", "@weekly"]);
    let page = |path: &str| {
        let url = format!("http://127.0.0.1:{port}{path}");
        let run_output = std::process::Command::new("curl").args(["-s", &url]).output();
        String::from_utf8(run_output.expect("curl runs").stdout).expect("text")
    };
    until("a verified backup", Polling::secs(30).every_ms(100), async || {
        let metrics = page("/metrics");
        require(metrics.contains("quorate_backup_last_proved_timestamp_seconds"), metrics)
    })
    .await;
    assert!(page("/metrics").contains("quorate_backup_stored_total 1\n"));
    assert_eq!(page("/health"), r#"{"health":"true","reason":""}"#);
    drop(running);
    store.backup(&["check", "--max-drill-age", "8d"]).await.ok();
    store.backup(&["check", "--max-drill-age", "0s"]).await.fails(9);
}

/// An unreachable cluster is reported in the status file, and the agent keeps retrying instead of exiting.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_down_is_reported() {
    let directory = temp_dir();
    let status_file = directory.path().join("status.json");
    let agent = Agent::with_directory(&directory.path().join("store"));
    let flags = ["--endpoints", "http://127.0.0.1:1", "--status-file", text(&status_file)];
    let _running = Running::start(&agent, &flags);
    let status = until("a failure", Duration::from_secs(20), async || {
        let status = std::fs::read(&status_file).ok()?;
        let status: serde_json::Value = serde_json::from_slice(&status).ok()?;
        (status["state"] == "failing").then_some(status)
    })
    .await;
    assert!(status["last_error"].as_str().expect("text").contains("no usable endpoint"));
}

/// Users of gardener's etcd-backup-restore turn deltas off like this.
#[tokio::test(flavor = "multi_thread")]
async fn a_delta_interval_of_zero_turns_recording_off() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let s3 = StrictS3::start().await;
    let agent = Agent::with_s3_at(&s3.url, "p").at(&cluster);
    let running = Observed::start(&agent, &["--delta-every", "0s"]);
    running.until_healthy("active").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(running.status()["recorded_at"].is_null(), "{}", running.status());
}

#[tokio::test(flavor = "multi_thread")]
async fn intervals_and_counts_have_limits() {
    let directory = temp_dir();
    let agent = Agent::with_directory(directory.path());
    for (flag, value, limit) in [
        ("--delta-every", "1ms", "100ms"),
        ("--delta-every", "25h", "24h"),
        ("--deadline", "0", "1..=86400"),
        ("--deadline", "18446744073709551615", "1..=86400"),
        ("--grace", "86401", "86400"),
        ("--dial-timeout", "0", "more than 0"),
        ("--store-timeout", "86401", "1..=86400"),
        ("--stores-needed", "0", "1.."),
        ("--runs", "0", "1.."),
        ("--jitter", "7000000d", "36500d"),
        ("--keep-within", "7000000d", "36500d"),
        ("--keep-disputed-days", "4000000000", "36500"),
    ] {
        // If the value were accepted, this would exit with 0, and start no agent.
        let error = agent.backup(&["run", "--print-config", flag, value]).await.fails(2).stderr;
        assert!(error.contains(flag) && error.contains(limit), "{error}");
    }
    agent.run(&["recover", "--dry-run", "--wait", "86401"]).await.fails_with(2, "86400");
}
