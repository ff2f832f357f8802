//! Ordinary mishaps that must never lead to wrong data: following the printed advice, a rollback under a running agent, a member that is
//! cut off, a time in a gap, and a cluster that comes back empty.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use quorate_client::proto::etcdserverpb as pb;
use serde_json::Value;
use testbed::programs;
use testbed::wait::{Polling, until};

use crate::point_in_time::keys_in;
use crate::rollbacks::{put, restore_from_snapshot, restored};
use crate::support::{
    Agent, Cluster, Hook, QUORATE, Running, client, put_many, server_binary, text,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const THREE: &str = "m1=http://127.0.0.1:1380,m2=http://127.0.0.1:2380,m3=http://127.0.0.1:3380";

struct Fixture {
    cluster: Cluster,
    temp_dir: tempfile::TempDir,
    /// The agent with only the store.
    store: Agent,
    /// The agent with the store and the endpoints.
    agent: Agent,
}

impl Fixture {
    async fn start(version: &str, n_members: usize) -> Self {
        let cluster = Cluster::start(version, n_members).await;
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let store = Agent::with_directory(&temp_dir.path().join("the store"));
        let agent = store.clone().with("--endpoints", &cluster.endpoints());
        Self { cluster, temp_dir, store, agent }
    }

    fn path(&self, name: &str) -> String {
        text(&self.temp_dir.path().join(name)).to_owned()
    }

    async fn backup(&self) -> Value {
        self.agent.run(&["backup", "now", "--output", "json"]).await.ok().json()
    }

    async fn delete(&self, prefix: &'static str) {
        let range_end = quorate_client::prefix_end(prefix.as_bytes());
        let request =
            pb::DeleteRangeRequest { key: prefix.into(), range_end, ..Default::default() };
        client(&self.cluster.endpoints()).await.kv().delete(request).await.expect("deleted");
    }

    /// Waits until the status file satisfies a condition.
    async fn status(&self, predicate: impl Fn(&Value) -> bool) -> Value {
        until("the agent's status", Polling::new(WAIT_TIMEOUT).every_ms(50), async || {
            let bytes = std::fs::read(self.path("status.json")).unwrap_or_default();
            let status = serde_json::from_slice(&bytes).unwrap_or_default();
            if predicate(&status) { Ok(status) } else { Err(status) }
        })
        .await
    }

    fn recorder(&self, every: &str) -> Running {
        Running::recorder(
            &self.agent.clone().with("--status-file", &self.path("status.json")),
            every,
        )
    }
}

/// Runs a printed command in a shell that has none of the agent's settings, and returns its output.
fn run_as_printed(command: &str) -> String {
    let programs = programs::dir();
    let output =
        Command::new("/bin/sh").env_clear().env("PATH", programs).args(["-c", command]).output();
    let output = output.expect("a shell");
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn printed_commands(output: &str) -> Vec<&str> {
    output.lines().map(str::trim).filter(|line| line.starts_with("quorate ")).collect()
}

fn field<'a>(output: &'a str, name: &str) -> &'a str {
    let found = output.lines().find_map(|line| line.trim().strip_prefix(name));
    found.unwrap_or_else(|| panic!("no {name} in {output}")).trim()
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_commands_restore_the_same_state_on_every_member() {
    let fixture = Fixture::start("3.7.4", 1).await;
    let recorder = fixture.recorder("100ms");
    fixture.store.wait_for_backups(1).await;
    let last = put_many(&client(&fixture.cluster.endpoints()).await, "k", 5, 10).await;
    fixture.store.wait_recorded(last).await;
    drop(recorder);

    let restore =
        fixture.store.clone().with("--initial-cluster", THREE).with("--initial-cluster-token", "t");
    let member = |name: &str, dir: &str| {
        restore.clone().with("--name", name).with("--data-dir", &fixture.path(dir))
    };
    let (now, bump) =
        (Timestamp::now().to_string(), ["--bump-revision", "1000", "--mark-compacted"]);
    let first = member("m1", "m1")
        .backup(&[&["restore", "--time", &now][..], &bump].concat())
        .await
        .ok()
        .stdout;
    let commands = printed_commands(&first);
    assert_eq!(commands.len(), 2, "{first}");
    for (command, name) in commands.into_iter().zip(["m2", "m3"]) {
        let other = run_as_printed(command);
        assert_eq!(field(&other, "cluster"), field(&first, "cluster"));
        assert_eq!(field(&other, "revision"), (last + 1000).to_string());
        assert_eq!(field(&other, "keys"), "5");
        assert!(Path::new(&fixture.path(name)).join("member").is_dir());
    }

    // With the same token but another state or bump, a member gets another cluster id and cannot join.
    let listed = fixture.store.backup(&["list", "--output", "json"]).await.ok().json();
    let id = listed["backups"][0]["id"].as_str().expect("an id");
    let base =
        member("m2", "base").backup(&[&["restore", id][..], &bump].concat()).await.ok().stdout;
    let unbumped = member("m2", "unbumped")
        .backup(&["restore", "--time", &now, "--bump-revision=0"])
        .await
        .ok()
        .stdout;
    assert_ne!(field(&base, "cluster"), field(&first, "cluster"));
    assert_ne!(field(&unbumped, "cluster"), field(&first, "cluster"));
}

async fn a_rollback_starts_a_timeline(version: &str) {
    let mut fixture = Fixture::start(version, 1).await;
    let member = client(&fixture.cluster.endpoints()).await;
    put(&member, "a", "1").await;
    let recorder = fixture.recorder("100ms");
    fixture.store.wait_for_backups(1).await;
    let first = fixture.backup().await["cluster_id"].as_str().expect("an id").to_owned();
    let snapshot = fixture.path("snap.db");
    fixture.store.backup(&["fetch", "latest", &snapshot]).await.ok();
    let undone = put_many(&member, "undone", 3, 1).await;
    fixture.store.wait_recorded(undone).await;

    restore_from_snapshot(&mut fixture.cluster, Path::new(&snapshot)).await;
    fixture.store.wait_for_backups(3).await;
    let last = put_many(&client(&fixture.cluster.endpoints()).await, "new", 6, 1).await;
    fixture.store.wait_recorded_of(".2", last).await;
    fixture.status(|status| status["recorded_revision"] == last).await;
    drop(recorder);

    let keys = restored(&fixture.store, version, &["--revision", &last.to_string()]).await;
    assert!(keys.len() == 7 && !keys.iter().any(|key| key.starts_with("undone")), "{keys:?}");
    let old = fixture.store.clone().with("--cluster-id", &format!("{first}.1"));
    old.backup(&["fetch", "--revision", &last.to_string(), &fixture.path("mixed.db")])
        .await
        .fails(4);
    let keys = restored(&old, version, &["--revision", &undone.to_string()]).await;
    assert!(keys.len() == 4 && !keys.iter().any(|key| key.starts_with("new")), "{keys:?}");
    let listed = fixture.store.backup(&["list", "--output", "json"]).await.ok().json();
    let origin = &listed["timelines"][1]["origin"];
    assert_eq!(
        (&origin["parent"], &origin["fork_revision"]),
        (&first.into(), &2.into()),
        "{listed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_of_etcd_starts_a_timeline() {
    a_rollback_starts_a_timeline("3.7.4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_rollback_of_quorate_starts_a_timeline() {
    a_rollback_starts_a_timeline(QUORATE).await;
}

/// Under Kubernetes, there is always a compaction between two hourly backups.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn compaction_between_backups_keeps_the_timeline() {
    for version in ["3.4.23", "3.5.1", "3.7.4", QUORATE] {
        let fixture = Fixture::start(version, 1).await;
        let member = client(&fixture.cluster.endpoints()).await;
        put_many(&member, "stable", 3, 1).await;
        for _ in 0..3 {
            let revision = put_many(&member, "churn", 20, 1).await;
            member
                .kv()
                .compact(pb::CompactionRequest { revision, physical: true })
                .await
                .expect("compacted");
            let timeline = fixture.backup().await["cluster_id"].to_string();
            assert!(!timeline.contains('.'), "{version}: {timeline}");
        }
    }
}

async fn status_follows_the_quorum(version: &str) {
    let mut fixture = Fixture::start(version, 3).await;
    let _recorder = fixture.recorder("100ms");
    fixture.status(|status| status["recorded_at"].is_string()).await;

    // The member that serves the watch still answers, but has lost its peers.
    fixture.cluster.kill(1);
    fixture.cluster.kill(2);
    let cut_at = Timestamp::now();
    let failing = fixture.status(|status| status["recording_error"].is_string()).await;
    let recorded_at: Timestamp =
        failing["recorded_at"].as_str().expect("a time").parse().expect("a time");
    assert!(recorded_at <= cut_at, "{failing}");
    fixture.store.backup(&["check", "--max-recording-age", "1s"]).await.fails(9);

    fixture.cluster.kill(0);
    fixture.cluster.restart_all(&[1, 2]).await;
    let last = put_many(&client(&fixture.cluster.members[1].client_url).await, "k", 5, 1).await;
    fixture
        .status(|status| status["recorded_revision"] == last && status["recording_error"].is_null())
        .await;
    fixture.store.backup(&["check"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_follows_the_quorum_of_etcd() {
    status_follows_the_quorum("3.5.1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_follows_the_quorum_of_quorate() {
    status_follows_the_quorum(QUORATE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_between_backups_gives_the_earlier_state() {
    let fixture = Fixture::start("3.7.4", 1).await;
    let member = client(&fixture.cluster.endpoints()).await;
    let too_early = Timestamp::now().to_string();
    put(&member, "a", "1").await;
    fixture.backup().await;
    let between = Timestamp::now().to_string();
    fixture.delete("a").await;
    fixture.backup().await;
    let recorder = fixture.recorder("100ms");
    fixture.store.wait_recorded(put(&member, "b", "1").await).await;
    drop(recorder);

    let restore = fixture.store.clone().with("--data-dir", &fixture.path("r"));
    restore.backup(&["restore", "--time", &too_early]).await.fails(4);
    restore.backup(&["restore", "--time", "2999-01-01T00:00:00Z"]).await.fails(4);
    let result =
        restore.backup(&["restore", "--time", &between, "--output", "json"]).await.ok().json();
    assert_eq!(keys_in(Path::new(&fixture.path("r"))).into_keys().collect::<Vec<_>>(), [b"a"]);
    let time = |text: &str| text.parse::<Timestamp>().expect("a time");
    assert!(time(result["as_of"].as_str().expect("a time")) <= time(&between));
    assert!(
        result["warnings"][0].as_str().is_some_and(|warning| warning.contains("not recorded")),
        "{result}"
    );
}

/// `n_new` is the number of revisions written after the wipe. It may be smaller or larger than the number written
/// before the wipe.
async fn an_empty_cluster_does_not_become_latest(version: &str, n_new: usize) {
    let mut fixture = Fixture::start(version, 3).await;
    put_many(&client(&fixture.cluster.endpoints()).await, "k", 20, 1).await;
    let good = fixture.backup().await;
    (0..3).for_each(|index| fixture.cluster.kill(index));
    for member in &fixture.cluster.members[..2] {
        std::fs::remove_dir_all(&member.data_dir).expect("wiped");
    }
    fixture.cluster.restart_all(&[0, 1]).await;
    let member = client(&fixture.cluster.members[0].client_url).await;
    for _ in 0..n_new {
        put(&member, "new", "x").await;
    }
    fixture.backup().await;
    (0..2).for_each(|index| fixture.cluster.kill(index));

    let old = format!("{}.1", good["cluster_id"].as_str().expect("an id"));
    let asked = fixture
        .store
        .backup(&["restore", "latest", "--data-dir", &fixture.path("r")])
        .await
        .fails(7);
    assert!(
        asked.stderr.contains(&format!("--cluster-id {old} for the data from before")),
        "{}",
        asked.stderr
    );
    assert_eq!(
        restored(&fixture.store, version, &["latest", "--cluster-id", &old]).await.len(),
        20
    );
    fixture.store.backup(&["check"]).await.fails(3);

    let hook = Hook::new(version);
    let recover = (fixture.store.clone())
        .with("--from-data-dir", text(&fixture.cluster.members[2].data_dir))
        .with("--data-dir", &fixture.path("new"))
        .with("--work-dir", &fixture.path("work"))
        .with("--server-binary", text(&server_binary(version)))
        .with("--start-hook", &hook.command());
    let recovered = recover.run(&["recover", "--yes"]).await.ok();
    assert!(
        recovered.stdout.contains(&format!("belongs to timeline {old}")),
        "{}",
        recovered.stdout
    );
    let (keys, _) = crate::support::get_all(&client(&fixture.cluster.endpoints()).await).await;
    assert_eq!(keys.len(), 20);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_empty_etcd_does_not_become_latest() {
    an_empty_cluster_does_not_become_latest("3.7.4", 30).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_empty_quorate_does_not_become_latest() {
    an_empty_cluster_does_not_become_latest(QUORATE, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mass_deletion_raises_an_alert_and_protects_the_last_backup() {
    let fixture = Fixture::start(QUORATE, 1).await;
    put_many(&client(&fixture.cluster.endpoints()).await, "k", 30, 1).await;
    let recorder = Running::recorder(&fixture.agent.clone().with("--keep-last", "1"), "100ms");
    fixture.store.wait_for_backups(1).await;
    fixture.delete("k").await;
    // The schedule is yearly, so the second backup can only have been requested by the recorder.
    fixture.store.wait_for_backups(2).await;
    drop(recorder);
    fixture.backup().await;
    fixture.store.backup(&["prune", "--keep-last", "1"]).await.ok();
    let listed = fixture.store.backup(&["list", "--output", "json"]).await.ok().json();
    let backups = listed["backups"].as_array().expect("backups").iter();
    assert_eq!(
        backups.map(|backup| &backup["snapshot"]["total_keys"]).collect::<Vec<_>>(),
        [30, 0]
    );
    let alert = fixture.store.backup(&["check"]).await.fails(3).stderr;
    assert!(alert.contains("lost most of its keys"), "{alert}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_stores_the_changes_received_so_far() {
    let fixture = Fixture::start(QUORATE, 1).await;
    let mut recorder = fixture.recorder("1h");
    fixture.status(|status| status["recorded_at"].is_string()).await;
    let last = put_many(&client(&fixture.cluster.endpoints()).await, "k", 5, 1).await;
    recorder.terminate();
    let fetch =
        ["fetch", "--revision", &last.to_string(), &fixture.path("s.db"), "--output", "json"];
    assert_eq!(fixture.store.backup(&fetch).await.ok().json()["revision"], last);
}

/// The response is far above the size at which etcd would split it into fragments.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn one_revision_with_many_deletions_is_recorded() {
    let cluster = Cluster::start_with("3.7.4", 1, &["--max-request-bytes", "65536"]).await;
    let member = client(&cluster.endpoints()).await;
    for batch in 0..40 {
        let put = |n| {
            let key = format!("k/{batch}/{n:0300}").into();
            let request =
                pb::request_op::Request::RequestPut(pb::PutRequest { key, ..Default::default() });
            pb::RequestOp { request: Some(request) }
        };
        let success = (0..100).map(put).collect();
        member.kv().txn(pb::TxnRequest { success, ..Default::default() }).await.expect("written");
    }
    let temp_dir = tempfile::tempdir().expect("a temporary directory");
    let store = Agent::with_directory(&temp_dir.path().join("store"));
    let agent = store.clone().with("--endpoints", &cluster.endpoints());
    let fixture = Fixture { cluster, temp_dir, store, agent };
    let _recorder = fixture.recorder("100ms");
    fixture.status(|status| status["recorded_at"].is_string()).await;
    fixture.delete("k").await;
    fixture.store.wait_recorded(42).await;
    let listed = fixture.store.backup(&["list", "--output", "json"]).await.ok().json();
    let base = listed["backups"][0]["id"].as_str().expect("an id");
    let restore = [
        "backup",
        "restore",
        base,
        "--revision",
        "42",
        "--data-dir",
        &fixture.path("r"),
        "--output",
        "json",
    ];
    let restored =
        fixture.store.clone().with("--bump-revision", "0").run(&restore).await.ok().json();
    assert_eq!(restored["hash_kv"], member.maintenance().hash_kv(42).await.expect("a hash").hash);
    assert_eq!(restored["total_keys"], 0);
}

/// The keys were lost within the old timeline, so its newest backup is the empty one.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_repair_the_alert_names_the_last_good_backup() {
    let mut fixture = Fixture::start("3.7.4", 1).await;
    put_many(&client(&fixture.cluster.endpoints()).await, "k", 20, 1).await;
    let good = fixture.backup().await["id"].as_str().expect("an id").to_owned();
    fixture.delete("k").await;
    fixture.backup().await;
    let refused =
        fixture.store.backup(&["fetch", "latest", &fixture.path("empty.db")]).await.fails(7);
    assert!(refused.stderr.contains("with 20 keys, add --revision 21."), "{}", refused.stderr);
    let emptied = fixture.store.backup(&["check"]).await.fails(3);
    assert!(emptied.stderr.contains(&format!("--from-backup {good}")), "{}", emptied.stderr);
    let history = emptied.stderr.split('`').find(|part| part.starts_with("quorate history"));
    assert!(run_as_printed(history.expect("a command")).contains("--deleted-until"));

    let snapshot = fixture.path("good.db");
    fixture.store.backup(&["fetch", &good, &snapshot]).await.ok();
    restore_from_snapshot(&mut fixture.cluster, Path::new(&snapshot)).await;
    fixture.backup().await;
    assert_eq!(restored(&fixture.store, "3.7.4", &["latest"]).await.len(), 20);
    let alert = fixture.store.backup(&["check"]).await.fails(3).stderr;
    assert!(alert.contains(&format!("--from-backup {good}")), "{alert}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_cluster_is_noticed_even_if_it_has_filled_up_again() {
    let mut fixture = Fixture::start(QUORATE, 1).await;
    put_many(&client(&fixture.cluster.endpoints()).await, "old", 5, 1).await;
    fixture.backup().await;
    fixture.cluster.kill(0);
    std::fs::remove_dir_all(&fixture.cluster.members[0].data_dir).expect("wiped");
    fixture.cluster.restart(0).await;
    put_many(&client(&fixture.cluster.endpoints()).await, "new", 8, 1).await;
    fixture.backup().await;
    fixture.store.backup(&["fetch", "latest", &fixture.path("s.db")]).await.fails(7);

    let missing =
        fixture.store.backup(&["verify", "20000101T000000Z-1-00000000"]).await.fails(4).stderr;
    let list = missing.split('`').find(|part| part.starts_with("quorate backup list"));
    assert!(run_as_printed(list.expect("a command")).contains("no common history found"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_damaged_delta_is_reported_and_recorded_again() {
    let fixture = Fixture::start(QUORATE, 1).await;
    let member = client(&fixture.cluster.endpoints()).await;
    let _recorder = fixture.recorder("100ms");
    fixture.status(|status| status["recorded_at"].is_string()).await;
    let first = put(&member, "a", "1").await;
    fixture.store.wait_recorded(first).await;
    let timeline = std::fs::read_dir(fixture.path("the store")).expect("a store").flatten();
    let deltas = timeline.filter_map(|entry| std::fs::read_dir(entry.path().join("deltas")).ok());
    let delta = deltas.flatten().flatten().next().expect("a delta").path();
    for value in ["2", "3"] {
        fixture.store.wait_recorded(put(&member, "a", value).await).await;
    }
    std::fs::write(delta, "damaged").expect("written");

    let last = (first + 2).to_string();
    fixture.store.backup(&["fetch", "--revision", &last, &fixture.path("s.db")]).await.fails(3);
    let alert = fixture.store.backup(&["check"]).await.fails(3).stderr;
    assert!(alert.contains("can restore only revision 1"), "{alert}");
    let passes = async || fixture.store.backup(&["check"]).await.code == 0;
    until("the gap to be filled", Polling::new(2 * WAIT_TIMEOUT).every_ms(2000), passes).await;
    fixture.store.backup(&["fetch", "--revision", &last, &fixture.path("s.db")]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_time_at_which_the_agent_was_frozen_gives_a_warning() {
    let fixture = Fixture::start(QUORATE, 1).await;
    let recorder = fixture.recorder("100ms");
    fixture.status(|status| status["recorded_at"].is_string()).await;
    recorder.signal(rustix::process::Signal::STOP);
    let revision = put(&client(&fixture.cluster.endpoints()).await, "a", "1").await;
    tokio::time::sleep(Duration::from_secs(16)).await;
    let frozen_at = Timestamp::now().to_string();
    recorder.signal(rustix::process::Signal::CONT);
    fixture.store.wait_recorded(revision).await;
    let fetch =
        ["backup", "fetch", "--time", &frozen_at, &fixture.path("s.db"), "--output", "json"];
    let fetched = fixture.store.run(&fetch).await.ok().json();
    assert!(fetched["revision"] == 1 && fetched["warnings"][0].is_string(), "{fetched}");
}
