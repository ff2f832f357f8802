//! `recover`: a real cluster that has lost its quorum comes back, with every acknowledged write.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use testbed::wait::until;

use crate::support::{
    Agent, Cluster, Hook, QUORATE, S3Server, assert_shows, client, get_all, put_many, temp_dir,
    text,
};

/// Every file below a directory with its bytes.
fn tree(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(path).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.append(&mut tree(&path));
        } else {
            files.insert(path.clone(), std::fs::read(&path).expect("a file"));
        }
    }
    files
}

/// Shared by the writers.
#[derive(Default)]
struct Load {
    is_stopped: AtomicBool,
    n_acknowledged: AtomicUsize,
}

impl Load {
    async fn wait_for_more_than(&self, n_writes: usize) {
        let has_more = async || self.n_acknowledged.load(Ordering::SeqCst) > n_writes;
        until(&format!("more than {n_writes} writes"), Duration::from_secs(60), has_more).await;
    }
}

/// Writes until stopped. Returns the acknowledged writes with their revisions.
async fn write_until(load: Arc<Load>, endpoint: String) -> Vec<(String, i64)> {
    let client = client(&endpoint).await;
    let mut acknowledged = Vec::new();
    for index in 0.. {
        if load.is_stopped.load(Ordering::SeqCst) {
            break;
        }
        let key = format!("under-load/{index:06}");
        let request = pb::PutRequest {
            key: key.clone().into(),
            value: key.clone().into(),
            ..Default::default()
        };
        // An election can fail a write.
        if let Ok(answer) = client.kv().put(request).await {
            acknowledged.push((key, answer.header.expect("a header").revision));
            load.n_acknowledged.fetch_add(1, Ordering::SeqCst);
        }
    }
    acknowledged
}

/// Of three members, one dies, then the leader dies under load, and then the survivor is stopped. `recover` restores three consistent
/// members with every acknowledged write, without modifying the survivor's directory. A second run has nothing to do.
#[tokio::test(flavor = "multi_thread")]
async fn one_etcd_survivor_recovers_every_acknowledged_write() {
    survivor_recovers_every_acknowledged_write("3.7.4", 3).await;
}

/// The same with a Quorate cluster, which is recovered as a single-node cluster.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn one_quorate_survivor_recovers_every_acknowledged_write() {
    survivor_recovers_every_acknowledged_write(QUORATE, 3).await;
}

async fn survivor_recovers_every_acknowledged_write(version: &str, n_back: usize) {
    let mut cluster = Cluster::start(version, 3).await;
    put_many(&cluster.client().await, "before", 50, 20).await;
    let leader = cluster.leader().await;
    let (lost, survivor) = ((leader + 1) % 3, (leader + 2) % 3);
    // With one member down, every acknowledged write is on both remaining members.
    cluster.kill(lost);
    let load = Arc::new(Load::default());
    let endpoint = cluster.members[leader].client_url.clone();
    let writers: Vec<_> =
        (0..4).map(|_| tokio::spawn(write_until(Arc::clone(&load), endpoint.clone()))).collect();
    tokio::time::sleep(Duration::from_millis(2000)).await;
    load.wait_for_more_than(50).await;
    cluster.kill(leader);
    cluster.kill(survivor);
    load.is_stopped.store(true, Ordering::SeqCst);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.expect("a writer"));
    }
    assert!(acknowledged.len() > 50, "only {} writes", acknowledged.len());

    let source = cluster.members[survivor].data_dir.clone();
    let before = tree(&source);
    let hook = Hook::new(version);
    let server = S3Server::start().await;
    let work = temp_dir();
    let agent = Agent::with_s3(&server, "rescue")
        .with("--from-data-dir", text(&source))
        .recovering_into(work.path())
        .with_server(version)
        .with_hook(&hook)
        .with("--wait", "30");
    let survivor = &cluster.members[survivor];
    let agent = match n_back {
        1 => agent.with("--initial-cluster", &format!("{}={}", survivor.name, survivor.peer_url)),
        _ => agent,
    };

    let plan = agent.run(&["recover", "--dry-run", "-v"]).await.ok().stdout;
    assert!(plan.contains("etcdutl snapshot restore"), "{plan}");
    assert_eq!(plan.matches("member promote").count(), n_back - 1, "{plan}");
    assert!(!work.path().join("work").exists(), "a dry run does nothing");
    // Without a terminal there is no prompt, so --yes is required.
    agent.run(&["recover"]).await.fails(7);

    let output = agent.run(&["recover", "--yes", "--output", "json"]).await.ok();
    let done = output.json()["done"].as_array().expect("steps").len();
    assert_eq!(tree(&source), before, "the survivor's directory is only read");

    let recovered = client(&survivor.client_url).await;
    let (pairs, now) = get_all(&recovered).await;
    assert!(now > 1_000_000_000, "the revision must be bumped past any lost revision: {now}");
    for (key, revision) in &acknowledged {
        // Writers share keys, so another writer may have overwritten this key at a higher revision.
        let found = pairs.get(key.as_bytes()).unwrap_or_else(|| panic!("{key} is lost"));
        assert!(found.1 >= *revision, "{key} was written at {revision}, found {}", found.1);
    }
    assert_eq!(pairs.keys().filter(|key| key.starts_with(b"before/")).count(), 50);
    let members = recovered.cluster().member_list().await.expect("a list").members;
    assert_eq!(members.len(), n_back);
    assert!(members.iter().all(|member| !member.is_learner));

    // Both the rescued state and the fresh one are in the store now.
    let store = Agent::with_s3(&server, "rescue");
    let listed = store.list().await;
    assert_eq!(listed["backups"].as_array().expect("backups").len(), 2, "{listed}");
    // The two backups belong to different clusters, and `check` selects the live one.
    store.backup(&["check"]).await.ok();
    let again = agent.run(&["recover", "--yes", "-v"]).await.ok();
    assert_eq!(again.stderr.matches("already done").count(), done, "{}", again.stderr);
}

/// A member that still responds, or a running survivor, stops the recovery before anything is changed.
#[tokio::test(flavor = "multi_thread")]
async fn a_live_member_stops_the_recovery() {
    let mut cluster = Cluster::start("3.7.4", 3).await;
    put_many(&cluster.client().await, "k", 3, 3).await;
    let work = temp_dir();
    let agent = Agent::default()
        .with_survivor(&cluster.members[0])
        .recovering_into(work.path())
        .with_server("3.7.4");
    agent.run(&["recover", "--yes"]).await.fails_with(7, "running server");

    cluster.kill(0);
    let output = agent.run(&["recover", "--yes"]).await.fails(7);
    assert_shows(&output.stderr, &["old members are still running: m2, m3", "majority responds"]);
    assert!(!work.path().join("new").exists());
}

/// The revision is bumped so that caches resync, a failed start can be resumed, and `--undo` only moves the new directory aside.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recovery_from_a_backup_can_be_resumed_and_undone() {
    let mut cluster = Cluster::start("3.5.1", 1).await;
    let revision = put_many(&cluster.client().await, "k", 20, 10).await;
    let server = S3Server::start().await;
    let store = Agent::with_s3(&server, "b");
    let take = store.at(&cluster);
    take.backup(&["now"]).await.ok();
    cluster.kill(0);

    let hook = Hook::new("3.5.1");
    let works = std::fs::read_to_string(hook.script()).expect("the script");
    hook.write("exit 3\n");
    let work = temp_dir();
    let data_dir = work.path().join("new");
    let agent = store
        .with("--from-backup", "latest")
        .with("--data-dir", text(&data_dir))
        .with("--work-dir", text(&work.path().join("work")))
        .with_server("3.5.1")
        .with_hook(&hook)
        .with("--wait", "30");
    agent.run(&["recover", "--yes"]).await.fails_with(8, "start hook of m1 failed with");
    hook.write(&works);
    let output = agent.run(&["recover", "--yes", "-v"]).await.ok();
    assert!(output.stderr.contains("already done"), "{}", output.stderr);

    let (pairs, now) = get_all(&cluster.client().await).await;
    assert_eq!((pairs.len(), now), (20, revision + 1_000_000_000));

    agent.run(&["recover", "--yes", "--undo"]).await.fails_with(7, "is still running");
    drop(hook);
    // The journal has the original flags, so --work-dir is enough.
    let work_dir = work.path().join("work");
    store.with("--work-dir", text(&work_dir)).run(&["recover", "--yes", "--undo"]).await.ok();
    assert!(!data_dir.exists());
    let aside = std::fs::read_dir(work.path()).expect("a directory").filter_map(|entry| {
        let name = entry.expect("an entry").file_name().into_string().expect("text");
        name.starts_with("new.undone-").then_some(name)
    });
    assert_eq!(aside.count(), 1);

    let listed = store.list().await;
    let given_up = listed["backups"][1]["cluster_id"].as_str().expect("the recovery's backup");
    assert_eq!(listed["undone"], serde_json::json!([given_up]));
    store.backup(&["list"]).await.ok().prints(&format!("undone: cluster {given_up} "));

    // After the undo, `latest` refers to the old cluster again, both before and after its next backup.
    let latest = async |name: &str| {
        let restore = store.with("--data-dir", text(&work.path().join(name)));
        let made = restore.report(&["restore", "latest"]).await;
        made["state_revision"].as_i64()
    };
    assert_eq!(latest("before").await, Some(revision));
    cluster.restart(0).await;
    let later = put_many(&cluster.client().await, "later", 1, 10).await;
    take.backup(&["now"]).await.ok();
    assert_eq!(latest("after").await, Some(later));
}
