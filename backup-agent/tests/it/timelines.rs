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
use crate::rollbacks::{restore_from_snapshot, restored};
use crate::support::{
    Agent, Cluster, Hook, QUORATE, Running, Stage, client, compact, delete_prefix, get_all, put,
    put_many, text,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const THREE: &str = "m1=http://127.0.0.1:1380,m2=http://127.0.0.1:2380,m3=http://127.0.0.1:3380";

/// The store's name has a space, which a printed command must quote.
async fn start(version: &str, n_members: usize) -> Stage {
    let stage = Stage::start(version, n_members).await;
    let store_dir = stage.path("the store");
    let store = Agent::with_directory(&store_dir);
    Stage { store_dir, ..stage.with_store(store) }
}

impl Stage {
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
        let agent = self.agent.with("--status-file", &self.path_text("status.json"));
        Running::recorder(&agent, every)
    }
}

/// Runs a printed command in a shell that has none of the agent's settings, and returns its output.
fn run_as_printed(command: &str) -> String {
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().env("PATH", programs::dir()).args(["-c", command]);
    testbed::output(&mut shell).expect("the command succeeds")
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
    let stage = start("3.7.4", 1).await;
    let recorder = stage.recorder("100ms");
    stage.store.wait_for_backups(1).await;
    let last = put_many(&stage.cluster.client().await, "k", 5, 10).await;
    stage.store.wait_recorded(last).await;
    drop(recorder);

    let restore = stage.store.with("--initial-cluster", THREE).with("--initial-cluster-token", "t");
    let member = |name: &str, dir: &str| {
        restore.with("--name", name).with("--data-dir", &stage.path_text(dir))
    };
    let (now, bump) =
        (Timestamp::now().to_string(), ["--bump-revision", "1000", "--mark-compacted"]);
    let arguments = [&["restore", "--time", &now][..], &bump].concat();
    let first = member("m1", "m1").backup(&arguments).await.ok().stdout;
    let commands = printed_commands(&first);
    assert_eq!(commands.len(), 2, "{first}");
    for (command, name) in commands.into_iter().zip(["m2", "m3"]) {
        let other = run_as_printed(command);
        assert_eq!(field(&other, "cluster"), field(&first, "cluster"));
        assert_eq!(field(&other, "revision"), (last + 1000).to_string());
        assert_eq!(field(&other, "keys"), "5");
        assert!(stage.path(name).join("member").is_dir());
    }

    // With the same token but another state or bump, a member gets another cluster id and cannot join.
    let listed = stage.store.list().await;
    let id = listed["backups"][0]["id"].as_str().expect("an id");
    let base =
        member("m2", "base").backup(&[&["restore", id][..], &bump].concat()).await.ok().stdout;
    let arguments = ["restore", "--time", &now, "--bump-revision=0"];
    let unbumped = member("m2", "unbumped").backup(&arguments).await.ok().stdout;
    assert_ne!(field(&base, "cluster"), field(&first, "cluster"));
    assert_ne!(field(&unbumped, "cluster"), field(&first, "cluster"));
}

async fn a_rollback_starts_a_timeline(version: &str) {
    let mut stage = start(version, 1).await;
    let member = stage.cluster.client().await;
    put(&member, "a", "1").await;
    let recorder = stage.recorder("100ms");
    stage.store.wait_for_backups(1).await;
    let first = stage.agent.back_up().await["cluster_id"].as_str().expect("an id").to_owned();
    let snapshot = stage.path_text("snap.db");
    stage.store.backup(&["fetch", "latest", &snapshot]).await.ok();
    let undone = put_many(&member, "undone", 3, 1).await;
    stage.store.wait_recorded(undone).await;

    restore_from_snapshot(&mut stage.cluster, Path::new(&snapshot)).await;
    stage.store.wait_for_backups(3).await;
    let last = put_many(&stage.cluster.client().await, "new", 6, 1).await;
    stage.store.wait_recorded_of(".2", last).await;
    stage.status(|status| status["recorded_revision"] == last).await;
    drop(recorder);

    let keys = restored(&stage.store, version, &["--revision", &last.to_string()]).await;
    assert!(keys.len() == 7 && !keys.iter().any(|key| key.starts_with("undone")), "{keys:?}");
    let old = stage.store.with("--cluster-id", &format!("{first}.1"));
    old.backup(&["fetch", "--revision", &last.to_string(), &stage.path_text("mixed.db")])
        .await
        .fails(4);
    let keys = restored(&old, version, &["--revision", &undone.to_string()]).await;
    assert!(keys.len() == 4 && !keys.iter().any(|key| key.starts_with("new")), "{keys:?}");
    let listed = stage.store.list().await;
    let origin = &listed["timelines"][1]["origin"];
    assert_eq!(origin["parent"], first, "{listed}");
    assert_eq!(origin["fork_revision"], 2, "{listed}");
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

/// If every key was rewritten and compacted, nothing proves that a backup continues the timeline.
#[tokio::test(flavor = "multi_thread")]
async fn status_selects_an_earlier_period_across_its_timelines() {
    let Stage { cluster, client, store, agent, dir, .. } = &mut start("3.7.4", 1).await;
    let early = put_many(client, "churn", 3, 1).await.to_string();
    let first = agent.back_up().await;
    let old = first["cluster_id"].as_str().expect("an ID");
    let recorder = Running::recorder(agent, "1h");
    store.wait_recording().await;
    drop(recorder);
    put_many(client, "churn", 3, 2).await;
    compact(client, put_many(client, "churn", 3, 3).await).await;
    assert_eq!(agent.back_up().await["cluster_id"], format!("{old}.2"));

    cluster.kill(0);
    let data_dir = dir.path().join("data");
    store.backup(&["restore", "latest", "--data-dir", text(&data_dir)]).await.ok();
    let restored = Cluster::boot("3.7.4", &data_dir, "default").await;
    store.at(&restored).backup(&["now"]).await.ok();
    let shown = store.backup(&["status", "-v"]).await.ok().stdout;
    let words = Vec::from_iter(shown.split_whitespace());
    assert!(words.windows(2).any(|pair| pair == ["--cluster-id", old]), "{shown}");
    let restore = store.with("--data-dir", text(&dir.path().join("early")));
    restore.backup(&["restore", "--cluster-id", old, "--revision", &early]).await.ok();
}

/// Under Kubernetes, there is always a compaction between two hourly backups.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn compaction_between_backups_keeps_the_timeline() {
    for version in ["3.4.23", "3.5.1", "3.7.4", QUORATE] {
        let stage = start(version, 1).await;
        let member = stage.cluster.client().await;
        put_many(&member, "stable", 3, 1).await;
        for _ in 0..3 {
            let revision = put_many(&member, "churn", 20, 1).await;
            compact(&member, revision).await;
            let timeline = stage.agent.back_up().await["cluster_id"].to_string();
            assert!(!timeline.contains('.'), "{version}: {timeline}");
        }
    }
}

async fn status_follows_the_quorum(version: &str) {
    let mut stage = start(version, 3).await;
    let _recorder = stage.recorder("100ms");
    stage.status(|status| status["recorded_at"].is_string()).await;

    // The member that serves the watch still answers, but has lost its peers.
    stage.cluster.kill(1);
    stage.cluster.kill(2);
    let cut_at = Timestamp::now();
    let failing = stage.status(|status| status["recording_error"].is_string()).await;
    let recorded_at: Timestamp =
        failing["recorded_at"].as_str().expect("a time").parse().expect("a time");
    assert!(recorded_at <= cut_at, "{failing}");
    stage.store.backup(&["check", "--max-recording-age", "1s"]).await.fails(9);

    stage.cluster.kill(0);
    stage.cluster.restart_all(&[1, 2]).await;
    let last = put_many(&client(&stage.cluster.members[1].client_url).await, "k", 5, 1).await;
    stage
        .status(|status| status["recorded_revision"] == last && status["recording_error"].is_null())
        .await;
    stage.store.backup(&["check"]).await.ok();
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
    let stage = start("3.7.4", 1).await;
    let member = stage.cluster.client().await;
    let too_early = Timestamp::now().to_string();
    put(&member, "a", "1").await;
    stage.agent.back_up().await;
    let between = Timestamp::now().to_string();
    delete_prefix(&stage.client, "a").await;
    stage.agent.back_up().await;
    let recorder = stage.recorder("100ms");
    stage.store.wait_recorded(put(&member, "b", "1").await).await;
    drop(recorder);

    let restore = stage.store.with("--data-dir", &stage.path_text("r"));
    restore.backup(&["restore", "--time", &too_early]).await.fails(4);
    restore.backup(&["restore", "--time", "2999-01-01T00:00:00Z"]).await.fails(4);
    let result = restore.report(&["restore", "--time", &between]).await;
    assert_eq!(keys_in(&stage.path("r")).into_keys().collect::<Vec<_>>(), [b"a"]);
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
    let mut stage = start(version, 3).await;
    put_many(&stage.cluster.client().await, "k", 20, 1).await;
    let good = stage.agent.back_up().await;
    stage.cluster.kill_all();
    for member in &stage.cluster.members[..2] {
        std::fs::remove_dir_all(&member.data_dir).expect("wiped");
    }
    stage.cluster.restart_all(&[0, 1]).await;
    let member = client(&stage.cluster.members[0].client_url).await;
    for _ in 0..n_new {
        put(&member, "new", "x").await;
    }
    stage.agent.back_up().await;
    (0..2).for_each(|index| stage.cluster.kill(index));

    let old = format!("{}.1", good["cluster_id"].as_str().expect("an id"));
    let asked =
        stage.store.backup(&["restore", "latest", "--data-dir", &stage.path_text("r")]).await;
    asked.fails_with(7, &format!("--cluster-id {old} for the data from before"));
    assert_eq!(restored(&stage.store, version, &["latest", "--cluster-id", &old]).await.len(), 20);
    stage.store.backup(&["check"]).await.fails(3);

    let hook = Hook::new(version);
    let recover = stage
        .store
        .with_survivor(&stage.cluster.members[2])
        .recovering_into(stage.dir.path())
        .with_server(version)
        .with_hook(&hook);
    recover.run(&["recover", "--yes"]).await.ok().prints(&format!("belongs to timeline {old}"));
    let (keys, _) = get_all(&stage.cluster.client().await).await;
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
    let stage = start(QUORATE, 1).await;
    put_many(&stage.cluster.client().await, "k", 30, 1).await;
    let recorder = Running::recorder(&stage.agent.with("--keep-last", "1"), "100ms");
    stage.store.wait_for_backups(1).await;
    delete_prefix(&stage.client, "k").await;
    // The schedule is yearly, so the second backup can only have been requested by the recorder.
    stage.store.wait_for_backups(2).await;
    drop(recorder);
    stage.agent.back_up().await;
    stage.store.backup(&["prune", "--keep-last", "1"]).await.ok();
    let listed = stage.store.list().await;
    let backups = listed["backups"].as_array().expect("backups").iter();
    assert_eq!(
        backups.map(|backup| &backup["snapshot"]["total_keys"]).collect::<Vec<_>>(),
        [30, 0]
    );
    stage.store.backup(&["check"]).await.fails_with(3, "lost most of its keys");
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_stores_the_changes_received_so_far() {
    let stage = start(QUORATE, 1).await;
    let mut recorder = stage.recorder("1h");
    stage.status(|status| status["recorded_at"].is_string()).await;
    let last = put_many(&stage.cluster.client().await, "k", 5, 1).await;
    recorder.terminate();
    let fetch =
        ["fetch", "--revision", &last.to_string(), &stage.path_text("s.db"), "--output", "json"];
    assert_eq!(stage.store.backup(&fetch).await.ok().json()["revision"], last);
}

/// The response is far above the size at which etcd would split it into fragments.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn one_revision_with_many_deletions_is_recorded() {
    let stage = Stage::start_with("3.7.4", 1, &["--max-request-bytes", "65536"]).await;
    let member = &stage.client;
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

    let _recorder = stage.recorder("100ms");
    stage.status(|status| status["recorded_at"].is_string()).await;
    delete_prefix(&stage.client, "k").await;
    stage.store.wait_recorded(42).await;
    let listed = stage.store.list().await;
    let base = listed["backups"][0]["id"].as_str().expect("an id");
    let restore = ["restore", base, "--revision", "42", "--data-dir", &stage.path_text("r")];
    let restored = stage.store.with("--bump-revision", "0").report(&restore).await;
    assert_eq!(restored["hash_kv"], member.maintenance().hash_kv(42).await.expect("a hash").hash);
    assert_eq!(restored["total_keys"], 0);
}

/// The keys were lost within the old timeline, so its newest backup is the empty one.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_repair_the_alert_names_the_last_good_backup() {
    let mut stage = start("3.7.4", 1).await;
    put_many(&stage.cluster.client().await, "k", 20, 1).await;
    let good = stage.agent.back_up().await["id"].as_str().expect("an id").to_owned();
    delete_prefix(&stage.client, "k").await;
    stage.agent.back_up().await;
    let refused =
        stage.store.backup(&["fetch", "latest", &stage.path_text("empty.db")]).await.fails(7);
    assert!(refused.stderr.contains("with 20 keys, add --revision 21."), "{}", refused.stderr);
    let emptied = stage.store.backup(&["check"]).await.fails(3);
    assert!(emptied.stderr.contains(&format!("--from-backup {good}")), "{}", emptied.stderr);
    let history = emptied.stderr.split('`').find(|part| part.starts_with("quorate history"));
    assert!(run_as_printed(history.expect("a command")).contains("--deleted-until"));

    let snapshot = stage.path_text("good.db");
    stage.store.backup(&["fetch", &good, &snapshot]).await.ok();
    restore_from_snapshot(&mut stage.cluster, Path::new(&snapshot)).await;
    stage.agent.back_up().await;
    assert_eq!(restored(&stage.store, "3.7.4", &["latest"]).await.len(), 20);
    stage.store.backup(&["check"]).await.fails_with(3, &format!("--from-backup {good}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_cluster_is_noticed_even_if_it_has_filled_up_again() {
    let mut stage = start(QUORATE, 1).await;
    put_many(&stage.cluster.client().await, "old", 5, 1).await;
    stage.agent.back_up().await;
    stage.cluster.restart_empty(0).await;
    put_many(&stage.cluster.client().await, "new", 8, 1).await;
    stage.agent.back_up().await;
    stage.store.backup(&["fetch", "latest", &stage.path_text("s.db")]).await.fails(7);

    let missing =
        stage.store.backup(&["verify", "20000101T000000Z-1-00000000"]).await.fails(4).stderr;
    let list = missing.split('`').find(|part| part.starts_with("quorate backup list"));
    assert!(run_as_printed(list.expect("a command")).contains("no common history found"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_damaged_delta_is_reported_and_recorded_again() {
    let stage = start(QUORATE, 1).await;
    let member = stage.cluster.client().await;
    let _recorder = stage.recorder("100ms");
    stage.status(|status| status["recorded_at"].is_string()).await;
    let first = put(&member, "a", "1").await;
    stage.store.wait_recorded(first).await;
    let timeline = std::fs::read_dir(&stage.store_dir).expect("a store").flatten();
    let deltas = timeline.filter_map(|entry| std::fs::read_dir(entry.path().join("deltas")).ok());
    let delta = deltas.flatten().flatten().next().expect("a delta").path();
    for value in ["2", "3"] {
        stage.store.wait_recorded(put(&member, "a", value).await).await;
    }
    std::fs::write(delta, "damaged").expect("written");

    let last = (first + 2).to_string();
    stage.store.backup(&["fetch", "--revision", &last, &stage.path_text("s.db")]).await.fails(3);
    stage.store.backup(&["check"]).await.fails_with(3, "can restore only revision 1");
    let passes = async || stage.store.backup(&["check"]).await.code == 0;
    until("the gap to be filled", Polling::new(2 * WAIT_TIMEOUT).every_ms(2000), passes).await;
    stage.store.backup(&["fetch", "--revision", &last, &stage.path_text("s.db")]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_time_at_which_the_agent_was_frozen_gives_a_warning() {
    let stage = start(QUORATE, 1).await;
    let recorder = stage.recorder("100ms");
    stage.status(|status| status["recorded_at"].is_string()).await;
    recorder.signal(rustix::process::Signal::STOP);
    let revision = put(&stage.cluster.client().await, "a", "1").await;
    tokio::time::sleep(Duration::from_secs(16)).await;
    let frozen_at = Timestamp::now().to_string();
    recorder.signal(rustix::process::Signal::CONT);
    stage.store.wait_recorded(revision).await;
    let fetch =
        ["backup", "fetch", "--time", &frozen_at, &stage.path_text("s.db"), "--output", "json"];
    let fetched = stage.store.run(&fetch).await.ok().json();
    assert!(fetched["revision"] == 1 && fetched["warnings"][0].is_string(), "{fetched}");
}
