//! `check`, `status`, `/health`, `doctor` and the dashboard give one verdict.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use testbed::programs;
use testbed::wait::{Polling, require, until};

use crate::setup::{SETTINGS, converse};
use crate::support::{
    Agent, Cluster, FaultyS3Proxy, Inbox, Observed, ProxyFault, QUORATE, Stage, StrictS3, YEARLY,
    assert_shows, credentials, put, temp_dir, text,
};

const POLLING: Polling = Polling::secs(60).every_ms(200);
/// The agent looks for changes in the store every two seconds.
const EAGER: [&str; 4] = [YEARLY[0], YEARLY[1], "--overdue-after", "2s"];

/// The findings of `doctor` about the backups, as it reads the agent's status file and its port.
fn findings(cluster: &Cluster, running: &Observed) -> [String; 2] {
    [text(&running.status_file()), &running.url()].map(|source| {
        let mut doctor = Command::new(programs::quorate());
        doctor.env("PATH", programs::path());
        doctor.args(["doctor", "-w", "json", "--endpoints", &cluster.endpoints()]);
        doctor.args(["--backup-status", source]).env("QUORATE_HOST_ROOT", "/nonexistent");
        let printed = doctor.output().expect("doctor runs").stdout;
        let report: Value = serde_json::from_slice(&printed).expect("JSON");
        let all = report["findings"].as_array().expect("findings").iter();
        all.filter(|finding| finding["rule"] == "backup").map(Value::to_string).collect()
    })
}

fn dashboard(cluster: &Cluster, running: &Observed) -> String {
    let mut command = Command::new(programs::quorate());
    command.args(["--once", "--endpoints", &cluster.endpoints()]).env("PATH", programs::path());
    command.env("QUORATE_BACKUP_STATUS_FILE", running.status_file());
    let printed = command.env("QUORATE_HOST_ROOT", "/nonexistent").output().expect("it runs");
    String::from_utf8(printed.stdout).expect("text")
}

async fn assert_all_ok(cluster: &Cluster, store: &Agent, running: &Observed) {
    running.until_healthy("active").await;
    // The lease follows the status.
    until("a passed check", POLLING, async || store.backup(&["check"]).await.code == 0).await;
    assert!(store.backup(&["status"]).await.ok().stdout.starts_with("OK  "));
    assert!(running.get("/health").await.contains(" 200 "));
    assert_eq!(findings(cluster, running), ["", ""]);
    assert!(!dashboard(cluster, running).contains("backup agent"));
}

/// The agent does its work nevertheless, so its pod must stay ready.
async fn assert_all_fail(
    cluster: &Cluster,
    store: &Agent,
    running: &Observed,
    why: &str,
    code: i32,
) {
    running.until_problem(why).await;
    assert_shows(&running.get("/health").await, &[" 503 ", why]);
    assert_shows(&running.probe().await, &[" 200 "]);
    running.assert_metrics(&["healthy 0"]).await;
    store.backup(&["check"]).await.fails_with(code, why);
    assert!(store.backup(&["status"]).await.fails(code).stdout.starts_with("FAILING  "));
    findings(cluster, running).iter().for_each(|found| assert_shows(found, &["warning", why]));
    assert_shows(&dashboard(cluster, running), &["backup agent"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_failing_drill_fails_everywhere_but_leaves_the_agents_ready() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let s3 = StrictS3::start().await;
    let store = Agent::with_s3_at(&s3.url, "p");
    let agent = store.at(&cluster);
    let agent = agent.with("--drill-schedule", "@yearly").with("--server-binary", "/bin/false");
    let running = Observed::start(&agent, &EAGER);
    assert_all_fail(&cluster, &store, &running, "the last restore drill failed", 9).await;

    // As in a rolling update of the DaemonSet.
    let standby = Observed::start(&agent, &EAGER);
    let status = standby.until(|status| status["ready"] == true).await;
    assert!(status["role"] == "standby" && status["healthy"] == false, "{status}");
    assert_shows(&standby.probe().await, &[" 200 "]);

    store.with_server("3.7.4").backup(&["drill"]).await.ok();
    store.backup(&["check"]).await.ok();
    assert_all_ok(&cluster, &store, &running).await;
    standby.until_healthy("standby").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_store_that_is_down_shows_at_once_but_notifies_nobody() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let s3 = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    let inbox = Inbox::start().await;
    let store = Agent::with_s3_at(&proxy.url, "p");
    let agent = inbox.attach(&store).at(&cluster);
    let running = Observed::start(&agent, &YEARLY);
    assert_all_ok(&cluster, &store, &running).await;

    proxy.set(ProxyFault::Hang);
    let is_unhealthy = async || running.status()["healthy"] == false;
    until("the outage to show", Polling::secs(40), is_unhealthy).await;
    let impatient = store.with("--store-timeout", "1");
    assert_all_fail(&cluster, &impatient, &running, "s3://backups/p", 6).await;
    let checked = impatient.backup(&["check", "--output", "json"]).await.fails(6).json();
    assert!(checked["problem"].is_string() && checked["age_seconds"].is_null(), "{checked}");
    assert_eq!(inbox.events(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_backup_fails_the_check() {
    let mut cluster = Cluster::start("3.7.4", 1).await;
    let s3 = StrictS3::start().await;
    let store = Agent::with_s3_at(&s3.url, "p");
    let agent = store.at(&cluster);
    let running = Observed::start(&agent, &["--schedule=@every 2s", "--lease-duration=6s"]);
    running.until_healthy("active").await;
    cluster.kill(0);
    running.until(|status| status["state"] == "failing").await;
    assert_shows(&running.probe().await, &[" 503 "]);
    until("the check to fail", POLLING, async || {
        let checked = store.backup(&["check"]).await;
        require(checked.code == 9 && checked.stderr.contains("reports: "), checked.stderr)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_stopped_agent_fails_the_check_until_cron_has_taken_over() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let s3 = StrictS3::start().await;
    let store = Agent::with_s3_at(&s3.url, "p");
    let agent = store.at(&cluster);
    let max_age = async || {
        let checked = store.report(&["check"]).await;
        checked["max_age_seconds"].as_u64().expect("a limit")
    };
    let running = Observed::start(&agent, &["--lease-duration=3s"]);
    running.until_healthy("active").await;
    assert!(max_age().await <= 2 * 3600 + 60, "the limit follows the hourly schedule");
    running.stop().await;
    // It may only be restarting.
    store.backup(&["check"]).await.ok();

    tokio::time::sleep(Duration::from_secs(125)).await;
    store.backup(&["check"]).await.fails_with(9, "stopped at");
    assert!(store.backup(&["status"]).await.fails(9).stdout.starts_with("FAILING  "));
    agent.backup(&["now"]).await.ok();
    store.backup(&["check"]).await.fails(9);
    agent.backup(&["now"]).await.ok();
    assert!(store.backup(&["status"]).await.ok().stdout.starts_with("OK  "));
    assert_eq!(max_age().await, 26 * 3600);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_stale_once_its_successor_is_late() {
    let Stage { store, agent, .. } = &Stage::start("3.7.4", 1).await;
    let flags =
        ["--schedule=@every 2s", "--deadline=5", "--overdue-after=1s", "--lease-duration=3s"];
    let running = Observed::start(agent, &flags);
    running.until_healthy("active").await;
    // A frozen agent reports nothing.
    running.signal(Signal::STOP);
    until("the check to fail", POLLING, async || {
        let checked = store.backup(&["check"]).await;
        require(checked.code == 9 && checked.stderr.contains("but the limit is"), checked.stderr)
    })
    .await;
    store.backup(&["check", "--max-age", "1h"]).await.ok();
    running.signal(Signal::CONT);
    until("the check to pass", POLLING, async || store.backup(&["check"]).await.code == 0).await;
}

async fn put_v2_key(cluster: &Cluster) {
    let url = &cluster.members[0].client_url;
    let line =
        format!("/usr/bin/curl -fsS --noproxy '*' -X PUT {url}/v2/keys/net/config -d value=1");
    Agent::shell(&line).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_backup_without_the_v2_keys_fails_everywhere_until_that_is_accepted() {
    let cluster = Cluster::start_with("3.4.23", 1, &["--enable-v2"]).await;
    let s3 = StrictS3::start().await;
    let inbox = Inbox::start().await;
    let store = Agent::with_s3_at(&s3.url, "p");
    let agent = store.at(&cluster);
    let drill = store.with_server("3.4.23");
    put_v2_key(&cluster).await;
    let running = Observed::start(&inbox.attach(&agent), &EAGER);
    assert_all_fail(&cluster, &store, &running, "v2 keys", 10).await;
    assert_shows(
        &inbox.wait_for("check_failed").await["hint"].to_string(),
        &["--ignore-v2-keys", "--backup-dir"],
    );
    agent.backup(&["now"]).await.fails(10).prints("content   incomplete");
    store.backup(&["verify", "latest"]).await.fails(10);
    drill.backup(&["drill"]).await.fails(10).prints("without the cluster's v2 keys");

    agent.backup(&["now", "--ignore-v2-keys"]).await.ok();
    assert_all_ok(&cluster, &store, &running).await;
    // The answer outlasts the backup with which it was given.
    agent.backup(&["now"]).await.ok();
    store.backup(&["prune", "--keep-last", "1"]).await.ok();
    store.backup(&["status"]).await.ok().prints("without v2 keys");
    drill.backup(&["drill"]).await.ok().prints("without the cluster's v2 keys");
    let dir = temp_dir();
    let restored =
        store.backup(&["restore", "latest", "--data-dir", text(&dir.path().join("new"))]).await;
    assert_shows(&restored.ok().stderr, &["had v2 keys"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn v2_keys_are_not_forgotten_while_their_only_server_is_down() {
    let mut cluster = Cluster::start("3.5.1", 3).await;
    cluster.kill(0);
    cluster.restart_with(0, &["--enable-v2"]).await;
    put_v2_key(&cluster).await;
    let dir = temp_dir();
    let agent = Agent::with_directory(dir.path()).at(&cluster);
    agent.backup(&["now"]).await.fails(10);
    cluster.kill(0);
    put(&cluster.client().await, "after", "the election").await;
    agent.backup(&["now"]).await.fails(10).prints("content   incomplete");
}

#[tokio::test(flavor = "multi_thread")]
async fn v2_keys_are_not_mentioned_unless_a_backup_lacks_some() {
    for version in ["3.5.1", QUORATE] {
        let Stage { cluster, store, agent, .. } =
            &Stage::start_with(version, 1, &["--enable-v2"]).await;
        if version == QUORATE {
            put_v2_key(cluster).await;
        }
        let taken = agent.backup(&["now"]).await.ok();
        assert_shows(&taken.stdout, &["content   verified"]);
        assert!(!store.backup(&["status"]).await.ok().stdout.contains("v2 keys"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn setup_asks_about_v2_keys_once_for_all_hosts() {
    let cluster = Cluster::start_with("3.5.1", 1, &["--enable-v2"]).await;
    let s3 = StrictS3::start().await;
    put_v2_key(&cluster).await;
    let hosts = [(); 2].map(|()| temp_dir());
    let setup = async |host: &Path| {
        std::fs::create_dir_all(host.join("etc")).expect("created");
        let agent = Agent::with_s3_at(&s3.url, "p").with_variable("QUORATE_HOST_ROOT", text(host));
        let agent = agent.with("--encrypt-to", "none");
        agent.backup(&["setup", "--yes", "--endpoints", &cluster.endpoints()]).await
    };
    setup(hosts[0].path()).await.fails_with(7, "--ignore-v2-keys");
    assert!(!hosts[0].path().join(SETTINGS).exists());

    let arguments = format!(
        "backup setup --endpoints {} --store s3://backups/p --s3-endpoint {} --s3-region us-east-1 \
         --delta-every 0s --drill-schedule off",
        cluster.endpoints(),
        s3.url
    );
    let keys = credentials();
    let keys = Vec::from_iter(keys.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let answers = [
        ("Access key ID", ""),
        ("Encrypt", "none"),
        ("without its v2 keys", "yes"),
        ("Webhook", ""),
        ("Save the", "yes"),
    ];
    let (code, screen) = converse(hosts[0].path(), &arguments, &keys, &answers);
    assert_eq!(code, Some(0), "{screen}");
    assert_shows(&screen, &["Deltas     off"]);
    assert!(!setup(hosts[1].path()).await.ok().stdout.contains("v2 keys"));
}
