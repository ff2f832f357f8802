//! `status`, `check` and the running agent agree about the store.

use std::path::Path;

use serde_json::Value;
use testbed::wait::{Polling, until};

use crate::support::{
    Agent, Cluster, FaultyS3Proxy, Inbox, Observed, ProxyFault, QUORATE, Running, S3Server, Stage,
    YEARLY, compact, delete_prefix, flip_a_bit, put_many, temp_dir, text,
};

/// Probes the store every second. A loaded host may also make such an agent report an overdue backup.
const EAGER: [&str; 4] = [YEARLY[0], YEARLY[1], "--overdue-after", "1s"];

const POLLING: Polling = Polling::secs(60).every_ms(200);

async fn status(store: &Agent) -> Value {
    store.backup(&["status", "--output", "json"]).await.json()
}

/// Starts an agent on a store that has a backup, so that a healthy status proves that the agent has seen it.
async fn start(agent: &Agent, flags: &[&str]) -> Observed {
    agent.backup(&["now"]).await.ok();
    let running = Observed::start(agent, flags);
    running.until_healthy("active").await;
    running.until(|status| status["next_run_at"].is_string()).await;
    running
}

/// Moves each timeline away in one step, because the agent keeps writing its lease.
fn empty(store: &Path) {
    let trash = temp_dir();
    let entries: Vec<_> = std::fs::read_dir(store).expect("a store").flatten().collect();
    for entry in entries {
        std::fs::rename(entry.path(), trash.path().join(entry.file_name())).expect("moved");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_follows_the_store_and_the_agent() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let dir = temp_dir();
    let store = Agent::with_directory(dir.path());
    assert!(store.backup(&["status"]).await.fails(4).stdout.starts_with("FAILING  file://"));
    assert_eq!(status(&store).await["problems"][0], "the store has no backups");
    store.backup(&["check"]).await.fails_with(4, "backup now");

    let agent = store.at(&cluster);
    let running = start(&agent, &[YEARLY[0], YEARLY[1], "--lease-duration", "3s"]).await;
    until("the schedule", POLLING, async || {
        status(&store).await["agent"]["next_backup_at"].is_string()
    })
    .await;
    let shown = store.backup(&["status"]).await.ok().stdout;
    assert!(shown.starts_with("OK  ") && shown.contains("Next backup     in "), "{shown}");
    assert_eq!(shown.lines().count(), 8, "{shown}");

    let strict = store.with("--max-drill-age", "1h").with("--output", "json");
    let (shown, checked) = (strict.backup(&["status"]).await, strict.backup(&["check"]).await);
    let problem = checked.fails(9).json()["problem"].clone();
    assert!(problem.is_string() && shown.fails(9).json()["problems"][0] == problem);

    // A renewal that is in flight can defeat the release, so stop an agent that rarely renews.
    drop(running);
    let running = start(&agent, &[YEARLY[0], YEARLY[1], "--lease-duration", "10m"]).await;
    running.stop().await;
    let shown = store.backup(&["status"]).await.ok().stdout;
    assert!(shown.starts_with("WARNING  ") && shown.contains("stopped"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_bucket_is_unhealthy_until_it_has_a_new_backup() {
    let mut cluster = Cluster::start(QUORATE, 1).await;
    let (s3, inbox) = (S3Server::start().await, Inbox::start().await);
    let store = Agent::with_s3(&s3, "p");
    let agent = inbox.attach(&store).at(&cluster);
    let running = start(&agent, &EAGER).await;
    empty(&s3.object_path("p"));
    running.until(|status| status["n_stored"] == 1 && status["healthy"] == true).await;
    inbox.wait_for("backup_failed").await;
    inbox.wait_for("backup_recovered").await;
    store.backup(&["check"]).await.ok();
    drop(running);

    // Without a cluster, no new backup can hide the verdict.
    let running = start(&agent, &EAGER).await;
    cluster.kill(0);
    empty(&s3.object_path("p"));
    running.until(|status| status["healthy"] == false && status["last_success_at"].is_null()).await;
    assert!(running.get("/health").await.contains(" 503 "));
    running.assert_metrics(&["healthy 0"]).await;
    store.backup(&["status"]).await.fails(4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_newest_backup_is_replaced_although_the_agent_never_saw_it_intact() {
    let Stage { store, agent, store_dir, .. } = &Stage::start(QUORATE, 1).await;
    let running = start(agent, &EAGER).await;
    let backup = agent.back_up().await;
    let id = backup["id"].as_str().expect("an ID");
    let path = store_dir.join(backup["snapshot"]["object"].as_str().expect("an object"));
    flip_a_bit(&path);
    store.backup(&["verify", id]).await.fails(3);

    let listed = store.backup(&["list"]).await.ok().stdout;
    let row = listed.lines().find(|line| line.starts_with(id)).expect("a row");
    assert!(row.trim_end().ends_with("damaged"), "{listed}");
    running.until(|status| status["n_stored"] == 1 && status["healthy"] == true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_is_reported_if_a_backup_precedes_the_probe_but_pruning_is_not() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let (dir, inbox) = (temp_dir(), Inbox::start().await);
    let agent = Agent::with_directory(dir.path()).at(&cluster);
    let agent = inbox.attach(&agent);
    let flags = ["--schedule", "@every 2s", "--keep-last", "1", "--overdue-after", "1h"];
    let running = Observed::start(&agent, &flags);
    running.until(|status| status["n_stored"].as_u64() >= Some(3)).await;
    assert_eq!(inbox.events(), [""; 0]);
    drop(running);

    let (dir, member) = (temp_dir(), cluster.client().await);
    put_many(&member, "k", 30, 1).await;
    let agent = Agent::with_directory(dir.path()).at(&cluster);
    let flags = [YEARLY[0], YEARLY[1], "--delta-every", "1s", "--overdue-after", "1h"];
    let running = start(&inbox.attach(&agent), &flags).await;
    running.until(|status| status["recorded_at"].is_string()).await;
    empty(dir.path());
    // A mass deletion makes the recorder request a backup at once.
    delete_prefix(&member, "k").await;
    let event = inbox.wait_for("backup_failed").await;
    assert!(event["message"].to_string().contains("have disappeared"), "{event}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_empty_store_of_two_is_reported_at_the_start_and_refilled_later() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let [first, second] = [(); 2].map(|()| temp_dir());
    let stores = format!("file://{},file://{}", text(first.path()), text(second.path()));
    let both = Agent::default().with("--store", &stores);
    let agent = both.at(&cluster);
    agent.backup(&["now"]).await.ok();
    empty(second.path());
    let running = Observed::start(&agent, &YEARLY);
    let started = running.until(|status| status["next_run_at"].is_string()).await;
    assert_eq!(started["healthy"], false);
    assert_eq!(started["problem"], status(&both).await["problems"][0]);
    both.backup(&["copy"]).await.ok();
    running.until_healthy("active").await;
    drop(running);

    let running = start(&agent, &EAGER).await;
    empty(second.path());
    running.until(|status| status["n_stored"] == 1 && status["healthy"] == true).await;
    both.backup(&["check"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn only_a_long_store_outage_is_notified() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let (s3, inbox) = (S3Server::start().await, Inbox::start().await);
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    let agent = |prefix| Agent::with_s3_at(&proxy.url, prefix).at(&cluster);
    let eager = start(&agent("eager"), &EAGER).await;
    let flags = [YEARLY[0], YEARLY[1], "--lease-duration", "6s", "--overdue-after", "1h"];
    let patient = inbox.attach(&agent("patient"));
    let pair = [start(&patient, &flags).await, Observed::start(&patient, &flags)];
    let are_ready = || pair.iter().all(|agent| agent.status()["ready"] == true);
    until("a ready standby", POLLING, async || are_ready()).await;

    // The S3 client would spend most of the test's timeout on retrying a 503.
    proxy.set(ProxyFault::Refuse("", 400, "InvalidRequest"));
    eager.until(|status| status["ready"] == false).await;
    for running in &pair {
        running.until(|status| status["role"] == "uncoordinated").await;
    }
    assert!(are_ready(), "{} {}", pair[0].status(), pair[1].status());
    proxy.set(ProxyFault::None);
    assert_eq!(eager.until_healthy("active").await["n_stored"], 0);
    until("the lease", POLLING, async || {
        pair.iter().all(|agent| agent.status()["lease_error"].is_null())
    })
    .await;
    assert_eq!(inbox.events(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_delta_and_a_first_failed_backup_alert_nobody() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let (s3, inbox) = (S3Server::start().await, Inbox::start().await);
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    let agent = |prefix| {
        let agent = Agent::with_s3_at(&proxy.url, prefix).at(&cluster);
        inbox.attach(&agent)
    };
    let flags = [YEARLY[0], YEARLY[1], "--delta-every", "1s", "--overdue-after", "1h"];
    let recorder = start(&agent("deltas"), &flags).await;
    recorder.until(|status| status["recorded_at"].is_string() && status["healthy"] == true).await;
    let frequent =
        start(&agent("full"), &["--schedule", "@every 2s", "--overdue-after", "1h"]).await;

    // A server error that, unlike 503, the S3 client does not retry for half a minute.
    proxy.set(ProxyFault::Refuse("PUT", 521, "ServerDown"));
    let last = put_many(&cluster.client().await, "k", 1, 1).await;
    assert_eq!(frequent.until(|status| status["n_failed"] == 1).await["healthy"], true);
    drop(frequent);
    assert_eq!(
        recorder.until(|status| status["recording_error"].is_string()).await["healthy"],
        true
    );
    proxy.set(ProxyFault::None);
    recorder.until(|status| status["recorded_revision"] == last).await;
    assert_eq!(inbox.events(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_verdict_looks_past_an_unknown_boundary() {
    let Stage { client, store, agent, store_dir, .. } = &Stage::start(QUORATE, 1).await;
    put_many(client, "k", 1, 1).await;
    let first = agent.back_up().await;
    store.with_server(QUORATE).backup(&["drill"]).await.ok();
    let recorder = Running::recorder(agent, "1h");
    store.wait_recording().await;
    drop(recorder);
    let revision = put_many(client, "k", 2, 1).await;
    compact(client, revision).await;
    let second = agent.back_up().await;
    assert_eq!(second["lineage"]["origin"]["cause"], "unproved");
    store.backup(&["check", "--max-drill-age", "1h"]).await.ok();
    assert_eq!(status(store).await["oldest_backup_at"], first["lineage"]["captured_at"]);

    let path = store_dir.join(first["cluster_id"].as_str().expect("an ID")).join("notes.json");
    let mut notes: Value =
        serde_json::from_slice(&std::fs::read(&path).expect("notes")).expect("JSON");
    notes["pruning_fails"] = serde_json::json!({"since": first["started_at"], "error": "denied"});
    std::fs::write(path, notes.to_string()).expect("written");
    assert!(status(store).await["problems"][0].to_string().contains("pruning has been failing"));

    store.backup(&["prune", "--keep-last", "1", "--yes"]).await.ok();
    assert_eq!(status(store).await["oldest_backup_at"], second["lineage"]["captured_at"]);
    store.backup(&["check", "--max-drill-age", "1h"]).await.ok();
}

/// The directory that [`empty_after_upload`] empties, once.
static DOOMED: std::sync::Mutex<Option<std::path::PathBuf>> = std::sync::Mutex::new(None);

/// Deletes all earlier backups while the agent waits for the response to a snapshot's upload.
fn empty_after_upload(request: &str, _status: u16) -> Option<String> {
    let line = request
        .lines()
        .next()
        .filter(|line| line.starts_with("PUT") && line.contains(".snapshot.db"))?;
    let timeline = DOOMED.lock().expect("the lock").take()?;
    for entry in std::fs::read_dir(timeline).expect("a timeline").flatten() {
        if !line.contains(text(Path::new(&entry.file_name()))) {
            // The lease's temporary file may be gone already.
            let _ = std::fs::remove_file(entry.path());
        }
    }
    None
}

/// Pruning leaves the same store behind: only the new backup.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_emptied_during_a_backup_is_reported() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let (s3, inbox) = (S3Server::start().await, Inbox::start().await);
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    proxy.set(ProxyFault::Rewrite(empty_after_upload));
    let agent = inbox.attach(&Agent::with_s3_at(&proxy.url, "p"));
    let agent = agent.at(&cluster);
    let flags = ["--schedule", "@every 1s", "--keep-last", "1", "--overdue-after", "1h"];
    let running = Observed::start(&agent, &flags);
    running.until(|status| status["n_stored"].as_u64() >= Some(3)).await;
    assert_eq!(inbox.events(), [""; 0]);
    let mut timelines = std::fs::read_dir(s3.object_path("p")).expect("a store").flatten();
    *DOOMED.lock().expect("the lock") = Some(timelines.next().expect("a timeline").path());
    inbox.wait_for("backup_recovered").await;
    let event = inbox.wait_for("backup_failed").await;
    assert!(event["message"].to_string().contains("have disappeared"), "{event}");
    assert_eq!(inbox.events(), ["backup_failed", "backup_recovered"]);
}
