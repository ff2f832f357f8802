//! Deltas that are merged without a decryption key, compaction while no agent records, and changes to users.

use std::path::Path;
use std::time::{Duration, Instant};

use age::secrecy::ExposeSecret;
use quorate_client::proto::etcdserverpb::{CompactionRequest, PutRequest};

use crate::support::{Agent, Cluster, QUORATE, Running, client, put_many, text};

/// Names of the objects that hold changes.
fn deltas(store: &Path) -> Vec<String> {
    let clusters = std::fs::read_dir(store).into_iter().flatten().flatten();
    let dirs = clusters.filter_map(|cluster| std::fs::read_dir(cluster.path().join("deltas")).ok());
    let files = dirs.flatten().flatten();
    files.map(|file| file.file_name().into_string().expect("text")).collect()
}

/// An agent without the private key merges a hundred small encrypted deltas, and every revision in them restores.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn encrypted_deltas_are_merged_without_a_key() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let member = client(&cluster.endpoints()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let identity = age::pq::Identity::generate();
    let key = dir.path().join("key.txt");
    std::fs::write(&key, identity.to_string().expose_secret()).expect("written");
    let root = dir.path().join("store");
    let store = Agent::with_directory(&root);
    let take = store
        .clone()
        .with("--endpoints", &cluster.endpoints())
        .with("--encrypt-to", &identity.to_public().to_string());
    let recorder = Running::recorder(&take, "100ms");
    store.wait_for_backups(1).await;
    let mut last = 0;
    let deadline = Instant::now() + Duration::from_secs(60);
    while deltas(&root).len() < 70 {
        assert!(Instant::now() < deadline, "{} objects", deltas(&root).len());
        last = put_many(&member, "k", 3, 10).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    store.wait_recorded(last).await;
    drop(recorder);

    let n_before = deltas(&root).len();
    let next = take.clone().with("--schedule", "* * * * * *").with("--delta-every", "1h");
    next.backup(&["run", "--runs", "1"]).await.ok();
    let after = deltas(&root);
    assert!(after.len() < 5, "{n_before} objects became {after:?}");
    assert!(after.iter().any(|name| name.ends_with(".age.joined")), "{after:?}");

    let reader = store.clone().with("--identity-file", text(&key));
    for revision in [last / 3, last / 2, last - 1] {
        let data_dir = dir.path().join(format!("data-{revision}"));
        let restore = reader.clone().with("--data-dir", text(&data_dir));
        let restore = restore.with("--revision", &revision.to_string());
        let restored =
            restore.backup(&["restore", "--bump-revision=0", "--output", "json"]).await.ok().json();
        let hash = member.maintenance().hash_kv(revision).await.expect("a hash").hash;
        assert_eq!(restored["hash_kv"], hash, "revision {revision}");
    }
}

/// The cluster was written to and compacted while no agent ran. The agent takes a backup at once and resumes recording.
/// A restore to a revision in the gap fails with an error that lists the available ranges.
#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_gap_needs_a_backup() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let member = client(&cluster.endpoints()).await;
    put_many(&member, "k", 5, 10).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = Agent::with_directory(&dir.path().join("store"));
    let take = store.clone().with("--endpoints", &cluster.endpoints());
    let recorder = Running::recorder(&take, "200ms");
    store.wait_for_backups(1).await;
    let before = put_many(&member, "k", 5, 10).await;
    store.wait_recorded(before).await;
    drop(recorder);

    let in_gap = put_many(&member, "k", 5, 10).await;
    let revision = put_many(&member, "k", 5, 10).await;
    let compact = CompactionRequest { revision, physical: true };
    member.kv().compact(compact).await.expect("a compaction");
    let recorder = Running::recorder(&take, "200ms");
    store.wait_recording().await;
    let last = put_many(&member, "later", 5, 10).await;
    store.wait_recorded(last).await;
    drop(recorder);

    let restore = |revision: i64| {
        let data_dir = dir.path().join(format!("data-{revision}"));
        let agent = store.clone().with("--revision", &revision.to_string());
        async move {
            let flags = [
                "backup",
                "restore",
                "--bump-revision=0",
                "--output",
                "json",
                "--data-dir",
                text(&data_dir),
            ];
            agent.run(&flags).await
        }
    };
    let restored = restore(last).await.ok().json();
    let hash = member.maintenance().hash_kv(last).await.expect("a hash").hash;
    assert_eq!((restored["revision"].as_i64(), &restored["hash_kv"]), (Some(last), &hash.into()));
    let refused = restore(in_gap).await.fails(4);
    assert!(
        refused.stderr.contains(&format!("can restore is from revision {revision} up to {last}")),
        "{}",
        refused.stderr
    );
}

/// A watch does not report user changes, so they trigger a full backup, and later restores include them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn changed_users_are_backed_up() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let member = client(&cluster.endpoints()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = Agent::with_directory(&dir.path().join("store"));
    let take = store.clone().with("--endpoints", &cluster.endpoints());
    let recorder = Running::recorder(&take, "200ms");
    store.wait_for_backups(1).await;
    // Let the recorder read the auth revision before it changes.
    store.wait_recorded(put_many(&member, "before", 1, 10).await).await;
    member.auth().user_add("anna", Some("a word for tests")).await.expect("a user");
    store.wait_for_backups(2).await;
    drop(recorder);

    // A change made while no agent runs is noticed too.
    member.auth().user_add("ben", Some("a word for tests")).await.expect("a user");
    let recorder = Running::recorder(&take, "200ms");
    store.wait_for_backups(3).await;
    let last = put_many(&member, "k", 5, 10).await;
    store.wait_recorded(last).await;
    drop(recorder);

    let data_dir = dir.path().join("data");
    let restore = store.with("--data-dir", text(&data_dir)).with("--revision", &last.to_string());
    restore.backup(&["restore"]).await.ok();
    let booted = Cluster::boot("3.7.4", &data_dir, "default").await;
    let users = client(&booted.endpoints()).await.auth().user_list().await.expect("users").users;
    assert_eq!(users, ["anna", "ben"]);
}

/// Changes during a store outage keep their arrival times.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn changes_during_a_store_outage_keep_their_times() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let member = client(&cluster.endpoints()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (root, away) = (dir.path().join("store"), dir.path().join("away"));
    let store = Agent::with_directory(&root);
    let recorder =
        Running::recorder(&store.clone().with("--endpoints", &cluster.endpoints()), "200ms");
    store.wait_for_backups(1).await;
    store.wait_recorded(put_many(&member, "before", 3, 10).await).await;

    // Replace the directory with a file, so that every write fails.
    std::fs::rename(&root, &away).expect("moved");
    std::fs::write(&root, "").expect("written");
    let mut points = Vec::new();
    let checked: [usize; 3] = [1, 4, 7];
    for index in 0..8 {
        // Longer than the pause after which a change would count as late.
        tokio::time::sleep(Duration::from_secs(if index == 3 { 20 } else { 0 })).await;
        let revision = put_many(&member, "meanwhile", 1, 10).await;
        // A change's time is when the agent receives it, which can take a while on a busy host.
        let pause = if checked.contains(&index) { 2000 } else { 300 };
        tokio::time::sleep(Duration::from_millis(pause)).await;
        points.push((jiff::Timestamp::now(), revision));
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    std::fs::remove_file(&root).expect("removed");
    std::fs::rename(&away, &root).expect("moved back");
    let (_, last) = points[points.len() - 1];
    store.wait_recorded(last).await;
    drop(recorder);
    let status = store.backup(&["status", "--output", "json"]).await.ok().json();
    assert_eq!(status["any_time"]["gaps"], serde_json::json!([]), "{status:#}");

    for (at, revision) in checked.map(|index| points[index]) {
        let data_dir = dir.path().join(format!("data-{revision}"));
        let restore = store.clone().with("--time", &at.to_string());
        let restore = restore.with("--data-dir", text(&data_dir));
        let restored = restore.backup(&["restore", "--output", "json"]).await.ok().json();
        assert_eq!(restored["state_revision"].as_i64(), Some(revision), "at {at}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_reports_what_it_approximates() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let member = client(&cluster.endpoints()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = Agent::with_directory(&dir.path().join("store"));
    let take = store.clone().with("--endpoints", &cluster.endpoints());
    member.auth().user_add("anna", Some("a word for tests")).await.expect("a user");
    member.lease().grant(3600, 1).await.expect("a lease");
    let base = put_many(&member, "k", 5, 10).await;
    let shown = take.run(&["backup", "now"]).await.ok().stdout;
    assert!(shown.contains("content   verified"), "{shown}");

    // The backup has lease 1, and the recorder can read lease 2. Only the TTL of lease 3 is unknown.
    for lease in 1..=3 {
        if lease > 1 {
            member.lease().grant(3600, lease).await.expect("a lease");
        }
        let put = PutRequest { key: format!("lock{lease}").into(), lease, ..Default::default() };
        member.kv().put(put).await.expect("a put");
    }
    for lease in [1, 3] {
        member.lease().revoke(lease).await.expect("revoked");
    }
    let (leased, last) = (base + 3, put_many(&member, "k", 1, 10).await);
    let recorder = Running::recorder(&take, "200ms");
    store.wait_recorded(last).await;
    drop(recorder);

    let data_dir = dir.path().join("data");
    let restore = async |arguments: &[&str]| {
        let output = store.clone().with("--data-dir", text(&data_dir)).run(arguments).await.ok();
        std::fs::remove_dir_all(&data_dir).expect("removed");
        output
    };
    let warnings = async |revision: i64| {
        let arguments = ["backup", "restore", "--output=json", "--revision", &revision.to_string()];
        restore(&arguments).await.json()["warnings"].to_string()
    };
    assert_eq!(warnings(base).await, "[]");
    let both = warnings(leased).await;
    assert!(both.contains("key lock3 will expire 60 s") && both.contains("users and"), "{both}");

    // The next backup shows whether users have changed.
    put_many(&member, "k", 1, 10).await;
    take.run(&["backup", "now"]).await.ok();
    assert_eq!(warnings(last).await, "[]");
    let before_deletion = jiff::Timestamp::now().to_string();
    member.auth().user_delete("anna").await.expect("deleted");
    take.run(&["backup", "now"]).await.ok();
    let logged = restore(&["backup", "restore", "--time", &before_deletion]).await.stderr;
    assert!(logged.contains("users and roles"), "{logged}");
}
