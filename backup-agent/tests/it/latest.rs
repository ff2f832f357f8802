//! A command that succeeds has the newest state in the store. An older state needs the operator's confirmation.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use serde_json::Value;
use testbed::wait::{Polling, until};

use crate::support::{
    Agent, Cluster, FaultyS3Proxy, ProxyFault, RunOutput, Running, Stage, StrictS3, client,
    delete_prefix, flip_a_bit, get_all, put_many, response, server_binary, temp_dir, text, tool,
};

const ETCD: &str = "3.7.4";

impl Stage {
    /// Writes `n` keys, and records them as deltas. Returns the last revision.
    async fn record(&self, prefix: &str, n: usize) -> i64 {
        let mut recorder = Running::recorder(&self.agent, "200ms");
        let last = put_many(&self.client, prefix, n, 10).await;
        self.store.wait_recorded(last).await;
        recorder.terminate();
        last
    }

    async fn restore(&self, arguments: &[&str]) -> RunOutput {
        let data_dir = self.path("restored");
        let _ = fs::remove_dir_all(&data_dir);
        let restore = self.store.with("--data-dir", text(&data_dir));
        let output = restore.backup(&[&["restore", "--output=json"], arguments].concat()).await;
        assert_eq!(data_dir.exists(), output.code == 0, "{}", output.stderr);
        output
    }

    async fn n_restored(&self, arguments: &[&str]) -> Value {
        self.restore(arguments).await.ok().json()["total_keys"].clone()
    }

    /// The files of a directory store whose names contain `part`, in order.
    fn objects(&self, part: &str) -> Vec<PathBuf> {
        let list = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
        let timeline = list(self.store_dir.clone()).next().expect("a timeline").path();
        let all = list(timeline.join("deltas")).chain(list(timeline)).map(|entry| entry.path());
        let found = BTreeSet::from_iter(all.filter(|path| text(path).contains(part)));
        Vec::from_iter(found)
    }

    fn damage(&self, part: &str) {
        flip_a_bit(&self.objects(part).pop().expect("an object"));
    }
}

fn id(backup: &Value) -> &str {
    backup["id"].as_str().expect("an ID")
}

/// The flag and the value that follow `words` in a hint.
fn advised<'a>(hint: &'a str, words: &str) -> [&'a str; 2] {
    let (_, rest) = hint.split_once(words).unwrap_or_else(|| panic!("no {words:?} in {hint}"));
    let mut words = rest.split_whitespace().map(|word| word.trim_end_matches('.'));
    [(); 2].map(|()| words.next().expect("a word"))
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_has_the_recorded_writes_and_ends_old_watches() {
    let server = StrictS3::start().await;
    let stage = Stage::start(ETCD, 1).await.with_store(Agent::with_s3_at(&server.url, "b"));
    put_many(&stage.client, "/a", 20, 10).await;
    let backup = stage.agent.back_up().await;
    let last = stage.record("/b", 30).await;
    let seen = put_many(&stage.client, "/lost", 5, 10).await;

    let file = stage.path("latest.db");
    let binary = server_binary(ETCD);
    let commands: [&[&str]; 3] = [
        &["backup", "fetch", "latest", text(&file)],
        &["backup", "verify", "latest"],
        &["backup", "drill", "latest", "--server-binary", text(&binary)],
    ];
    for command in commands {
        let report = stage.store.run(&[command, &["--output=json"]].concat()).await.ok().json();
        assert_eq!(report["revision"], last, "{command:?}");
    }
    stage.store.backup(&["get", "/b/00029", "--from-backup", "latest"]).await.ok();
    stage.store.backup(&["get", "/b/00029", "--from-backup", id(&backup)]).await.fails(4);
    let unchanged = ["restore-keys", "/b/", "--from-backup", "latest", "--dry-run"];
    let refusal = stage.agent.run(&unchanged).await.fails(7).stderr;
    assert!(refusal.contains("are the same") && !refusal.contains("deletions"), "{refusal}");

    let first = stage.restore(&["latest"]).await.ok().json();
    assert_eq!(first["state_revision"], last);
    assert_eq!(first["warnings"], Value::Array(vec![]));
    let restored = Cluster::boot(ETCD, &stage.path("restored"), "default").await;
    let (keys, revision) = get_all(&restored.client().await).await;
    assert_eq!((keys.len(), revision), (50, last + 1_000_000_000));
    // A client resumes its watch after the last revision that it has seen.
    let mut watch = std::process::Command::new("timeout");
    watch.arg("20").arg(tool(ETCD, "etcdctl")).args(["--endpoints", &restored.endpoints()]);
    let watched = watch.args(["watch", "--prefix", "/", &format!("--rev={}", seen + 1)]).output();
    let error = String::from_utf8(watched.expect("etcdctl").stderr).expect("text");
    assert!(error.contains("required revision has been compacted"), "{error}");
    drop(restored);

    // That cluster has served clients, but has left no backup.
    let second = stage.restore(&["latest"]).await.ok().json();
    assert_eq!(second["revision"], last + 2_000_000_000);
    assert_ne!(second["cluster_id"], first["cluster_id"]);
    assert_eq!(stage.n_restored(&[id(&backup)]).await, 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_restore_latest_one_by_one_form_one_cluster() {
    let stage = Stage::start(ETCD, 1).await;
    stage.agent.back_up().await;
    let members = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
    let restore = async |name, state: &[&str]| {
        stage.restore(&[state, &["--initial-cluster", members, "--name", name]].concat()).await
    };
    let cluster_of =
        async |name, state: &[&str]| restore(name, state).await.ok().json()["cluster_id"].clone();
    stage.record("k", 3).await;
    let first = cluster_of("a", &["latest"]).await;
    for name in ["a", "b"] {
        assert_eq!(cluster_of(name, &["latest"]).await, first);
    }
    // The old cluster is still running.
    stage.record("k", 1).await;
    restore("c", &["--time", "now"]).await.fails(7);
    let hint = restore("c", &["latest"]).await.fails(7).stderr;
    let theirs = Vec::from_iter(hint.split('`').nth(1).expect("a state").split_whitespace());
    assert_eq!(cluster_of("c", &theirs).await, first);

    // A second restore of the whole cluster, which may begin with any member.
    let second = cluster_of("c", &["latest"]).await;
    assert_ne!(second, first);
    for name in ["a", "b"] {
        assert_eq!(cluster_of(name, &["latest"]).await, second);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn copy_and_pin_take_the_deltas_of_latest() {
    let stage = Stage::start(ETCD, 1).await;
    let backup = stage.agent.back_up().await;
    let last = stage.record("a", 3).await.to_string();
    let other = format!("file://{}", text(&stage.path("other")));
    stage.store.backup(&["copy", "latest", "--store", &other]).await.ok();
    let copy = Agent::with_directory(&stage.path("other"));
    copy.backup(&["get", "a/00002", "--from-backup", "latest"]).await.ok();

    stage.store.backup(&["pin", "latest"]).await.ok().prints(&format!("--revision {last}"));
    put_many(&stage.client, "b", 1, 10).await;
    // Retention takes a longer pause between the last three backups for a clock jump.
    let expire_deltas = async || {
        for _ in 0..5 {
            stage.agent.back_up().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        stage.store.backup(&["prune", "--keep-last=1", "--keep-deltas=4s", "--yes"]).await.ok();
    };
    expire_deltas().await;
    assert_eq!(stage.n_restored(&["--revision", &last]).await, 3);
    stage.store.backup(&["unpin", id(&backup)]).await.ok();
    expire_deltas().await;
    stage.restore(&["--revision", &last]).await.fails(4);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_key_loss_latest_names_the_state_before_it() {
    let stage = Stage::start(ETCD, 1).await;
    put_many(&stage.client, "k/a", 20, 10).await;
    let good = stage.agent.back_up().await;
    stage.record("k/b", 5).await;
    let recorder = Running::recorder(&stage.agent, "200ms");
    delete_prefix(&stage.client, "k").await;
    stage.store.wait_for_backups(2).await;
    drop(recorder);

    let follow_the_advice = async || {
        stage.store.backup(&["fetch", "latest", text(&stage.path("s.db"))]).await.fails(7);
        let undo = ["restore-keys", "k", "--from-backup", "latest", "--yes"];
        stage.agent.run(&undo).await.fails_with(7, id(&good));
        let hint = stage.restore(&["latest"]).await.fails(7).stderr;
        let [flag, before] = advised(&hint, "with 25 keys, add");
        assert_eq!(stage.n_restored(&["latest", flag, before]).await, 25);
        let [flag, after] = advised(&hint, "anyway, add");
        assert_eq!(stage.n_restored(&["latest", flag, after]).await, 0);
    };
    follow_the_advice().await;
    let recover = stage.store.recovering_into(stage.dir.path());
    let hint = recover.run(&["recover", "--yes", "--from-backup", "latest"]).await.fails(7).stderr;
    let [flag, before] = advised(&hint, "with 25 keys, add");
    recover.run(&["recover", "--dry-run", flag, before]).await.ok();

    // The cluster can be lost before the agent has taken the backup that reports the loss.
    for part in [".manifest.", ".snapshot.", ".key-loss.pin"] {
        fs::remove_file(stage.objects(part).pop().expect("an object")).expect("removed");
    }
    follow_the_advice().await;
}

/// Whether this is the first download of a manifest, a snapshot or a delta.
fn is_first_download(seen: &Mutex<BTreeSet<String>>, request: &str) -> bool {
    let line = request.lines().next().unwrap_or_default();
    let is_data = [".manifest.", ".snapshot.", ".delta."].iter().any(|part| line.contains(part));
    line.starts_with("GET") && is_data && seen.lock().expect("the lock").insert(line.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_or_garbled_download_never_gives_an_older_backup() {
    static SEEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let stage = Stage::start(ETCD, 1).await.with_store(Agent::with_s3_at(&proxy.url, "b"));
    stage.agent.back_up().await;
    put_many(&stage.client, "a", 20, 10).await;
    stage.agent.back_up().await;
    stage.record("b", 1).await;

    let faults: [fn(&str, u16) -> Option<String>; 3] = [
        |request, _| is_first_download(&SEEN, request).then(|| response(408, "")),
        |request, _| {
            let timeout = "<Error><Code>RequestTimeout</Code></Error>";
            is_first_download(&SEEN, request).then(|| response(400, timeout))
        },
        |request, _| is_first_download(&SEEN, request).then(|| response(200, "garbled")),
    ];
    for fault in faults {
        SEEN.lock().expect("the lock").clear();
        proxy.set(ProxyFault::Rewrite(fault));
        assert_eq!(stage.n_restored(&["latest"]).await, 21);
        assert_eq!(SEEN.lock().expect("the lock").len(), 4, "two manifests, a snapshot, a delta");
    }
    proxy.set(ProxyFault::Rewrite(|request, _| {
        let is_newest = request.contains("Z-21-") && request.contains(".snapshot.");
        is_newest.then(|| response(400, "<Error><Code>Unheard</Code></Error>"))
    }));
    let error = stage.restore(&["latest", "--store-timeout", "2"]).await.fails(6).stderr;
    assert!(error.contains("Unheard") && !error.contains("anyway"), "{error}");
    // The notes name the clusters that were restored from this one, which may have newer backups.
    proxy.set(ProxyFault::Rewrite(|request, _| {
        request.contains("/notes.json").then(|| response(408, ""))
    }));
    stage.restore(&["latest", "--store-timeout", "2"]).await.fails(6);
    proxy.set(ProxyFault::None);
    let listed = stage.store.list().await;
    assert_eq!(listed["damaged"], Value::Array(vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_backup_is_used_silently_only_for_the_same_state() {
    let stage = Stage::start(ETCD, 1).await;
    put_many(&stage.client, "a", 2, 10).await;
    stage.agent.back_up().await;
    stage.record("b", 3).await;
    stage.record("c", 4).await;
    let newest = stage.agent.back_up().await;
    stage.damage(&format!("{}.snapshot.", id(&newest)));
    let same = stage.restore(&["latest"]).await.ok();
    assert_eq!(same.json()["total_keys"], 9);
    assert!(!same.stderr.contains("WARN"), "{}", same.stderr);

    stage.damage(".delta.");
    // The first run finds the damage, and the second knows of it.
    for _ in 0..2 {
        let hint = stage.restore(&["latest"]).await.fails(3).stderr;
        let [flag, revision] = advised(&hint, "anyway, add");
        let restored = stage.restore(&["latest", flag, revision]).await.ok().json();
        assert!((5..9).contains(&restored["total_keys"].as_u64().expect("a count")), "{restored}");
    }
    let hint = stage.restore(&["--time", "now"]).await.fails(3).stderr;
    stage.restore(&advised(&hint, "anyway, use")).await.ok();
    stage.store.backup(&["verify", "latest"]).await.fails(3);
    stage.store.backup(&["keys", "--from-backup", "latest"]).await.fails(3);

    let file = stage.path("s.db");
    for (answer, code) in [("no", 130), ("yes", 0)] {
        let asked =
            stage.store.on_terminal(&["backup", "fetch", "latest", text(&file)], &[answer]).await;
        asked.fails(code).prints("anyway, with");
        assert_eq!(file.exists(), code == 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_deltas_newer_users_and_an_unreadable_store_are_not_ignored() {
    let stage = Stage::start(ETCD, 1).await;
    stage.agent.back_up().await;
    stage.client.auth().user_add("anna", Some("a word for tests")).await.expect("a user");
    let newest = stage.agent.back_up().await;

    fs::write(stage.path("other"), "not a directory").expect("written");
    let other = format!("file://{}", text(&stage.path("other")));
    stage.restore(&["latest", "--store", &other]).await.fails_with(1, "anyway, add --revision 1.");

    stage.record("k", 3).await;
    let deltas = stage.objects(".delta.");
    let away = |delta: &PathBuf| stage.dir.path().join(delta.file_name().expect("a name"));
    deltas.iter().for_each(|delta| fs::rename(delta, away(delta)).expect("moved"));
    stage.restore(&["latest"]).await.fails_with(3, "are missing");
    deltas.iter().for_each(|delta| fs::rename(away(delta), delta).expect("moved back"));

    stage.damage(&format!("{}.snapshot.", id(&newest)));
    stage.restore(&["latest"]).await.fails(3);
    stage.restore(&["latest"]).await.fails_with(3, "users and roles");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_quorum_is_backed_up_only_on_request() {
    let mut cluster = Cluster::start(ETCD, 3).await;
    let survivor = client(&cluster.members[0].client_url).await;
    put_many(&survivor, "k", 1, 10).await;
    get_all(&survivor).await;
    cluster.kill(1);
    cluster.kill(2);
    until("no leader", Polling::secs(30), async || {
        survivor.maintenance().status().await.is_ok_and(|status| status.leader == 0)
    })
    .await;
    let dir = temp_dir();
    let store = Agent::with_directory(dir.path());
    let agent = store.with("--endpoints", &cluster.members[0].client_url);
    for command in [&["backup", "now"][..], &["backup", "now", "--pin"]] {
        agent.run(command).await.fails_with(5, "add --without-quorum");
    }
    assert_eq!(fs::read_dir(dir.path()).expect("a store").count(), 0);
    let forced = ["backup", "now", "--pin", "--without-quorum", "--output=json"];
    assert_eq!(agent.run(&forced).await.ok().json()["snapshot"]["total_keys"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_says_whether_it_has_deltas() {
    let stage = Stage::start(ETCD, 1).await;
    put_many(&stage.client, "a", 2, 10).await;
    let backup = stage.agent.back_up().await;
    stage.record("b", 3).await;
    for (number, (source, has_deltas)) in
        [("latest", true), (id(&backup), false)].iter().enumerate()
    {
        let file = stage.path(&format!("{number}.db"));
        let data_dir = stage.path(&format!("{number}.etcd"));
        for command in [
            &["backup", "fetch", source, text(&file)][..],
            &["backup", "restore", source, "--data-dir", text(&data_dir)],
        ] {
            let printed = stage.store.run(command).await.ok().stdout;
            assert_eq!(printed.contains("and its deltas"), *has_deltas, "{printed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_for_a_recorded_mistake_keeps_the_writes_before_it() {
    let stage = Stage::start(ETCD, 1).await;
    put_many(&stage.client, "kept", 20, 10).await;
    put_many(&stage.client, "k/a", 2, 10).await;
    stage.agent.back_up().await;
    let last = stage.record("k/b", 3).await;
    let before = get_all(&stage.client).await.0;
    let recorder = Running::recorder(&stage.agent, "200ms");
    delete_prefix(&stage.client, "k/").await;
    stage.store.wait_recorded(last + 1).await;
    drop(recorder);

    let undo = ["restore-keys", "k/", "--from-backup", "latest", "--yes"];
    let hint = stage.agent.run(&undo).await.fails(7).stderr;
    assert!(hint.contains("history") && !hint.contains("--from-backup"), "{hint}");
    let history = stage.agent.run(&["history", "k/"]).await.ok().stdout;
    let (_, rest) = history.split_once("--revision ").expect(&history);
    let revision = rest.split_whitespace().next().expect("a revision");
    let undo_file = stage.path("undo");
    let undo =
        ["restore-keys", "k/", "--revision", revision, "--yes", "--undo-file", text(&undo_file)];
    stage.agent.run(&undo).await.ok();
    assert!(get_all(&stage.client).await.0.keys().eq(before.keys()));
}
