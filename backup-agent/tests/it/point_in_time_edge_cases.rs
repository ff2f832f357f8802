//! Deltas that are merged without a decryption key, compaction while no agent records, and changes to users.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::support::{
    Cluster, QUORATE, Running, Stage, compact, put_leased, put_many, text, write_age_key,
};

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
    let Stage { client, store, agent, store_dir, dir, .. } = &Stage::start(QUORATE, 1).await;
    let key = dir.path().join("key.txt");
    let recipient = write_age_key(&key);
    let take = agent.with("--encrypt-to", &recipient);
    let recorder = Running::recorder(&take, "100ms");
    store.wait_for_backups(1).await;
    let mut last = 0;
    let deadline = Instant::now() + Duration::from_secs(60);
    while deltas(store_dir).len() < 70 {
        assert!(Instant::now() < deadline, "{} objects", deltas(store_dir).len());
        last = put_many(client, "k", 3, 10).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    store.wait_recorded(last).await;
    drop(recorder);

    let n_before = deltas(store_dir).len();
    let next = take.with("--schedule", "* * * * * *").with("--delta-every", "1h");
    next.backup(&["run", "--runs", "1"]).await.ok();
    let after = deltas(store_dir);
    assert!(after.len() < 5, "{n_before} objects became {after:?}");
    assert!(after.iter().any(|name| name.ends_with(".age.joined")), "{after:?}");

    let reader = store.with("--identity-file", text(&key));
    for revision in [last / 3, last / 2, last - 1] {
        let data_dir = dir.path().join(format!("data-{revision}"));
        let restore = reader.with("--data-dir", text(&data_dir));
        let restore = restore.with("--revision", &revision.to_string());
        let restored = restore.report(&["restore", "--bump-revision=0"]).await;
        let hash = client.maintenance().hash_kv(revision).await.expect("a hash").hash;
        assert_eq!(restored["hash_kv"], hash, "revision {revision}");
    }
}

/// The cluster was written to and compacted while no agent ran. The agent takes a backup at once and resumes recording.
/// A restore to a revision in the gap fails with an error that lists the available ranges.
#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_gap_needs_a_backup() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    put_many(client, "k", 5, 10).await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    let before = put_many(client, "k", 5, 10).await;
    store.wait_recorded(before).await;
    drop(recorder);

    let in_gap = put_many(client, "k", 5, 10).await;
    let revision = put_many(client, "k", 5, 10).await;
    compact(client, revision).await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_recording().await;
    let last = put_many(client, "later", 5, 10).await;
    store.wait_recorded(last).await;
    drop(recorder);

    let restore = async |revision: i64| {
        let data_dir = dir.path().join(format!("data-{revision}"));
        let agent =
            store.with("--revision", &revision.to_string()).with("--data-dir", text(&data_dir));
        agent.backup(&["restore", "--bump-revision=0", "--output", "json"]).await
    };
    let restored = restore(last).await.ok().json();
    let hash = client.maintenance().hash_kv(last).await.expect("a hash").hash;
    assert_eq!((restored["revision"].as_i64(), &restored["hash_kv"]), (Some(last), &hash.into()));
    let available = format!("can restore is from revision {revision} up to {last}");
    restore(in_gap).await.fails_with(4, &available);
}

/// A watch does not report user changes, so they trigger a full backup, and later restores include them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn changed_users_are_backed_up() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    // Let the recorder read the auth revision before it changes.
    store.wait_recorded(put_many(client, "before", 1, 10).await).await;
    client.auth().user_add("anna", Some("a word for tests")).await.expect("a user");
    store.wait_for_backups(2).await;
    drop(recorder);

    // A change made while no agent runs is noticed too.
    client.auth().user_add("ben", Some("a word for tests")).await.expect("a user");
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(3).await;
    let last = put_many(client, "k", 5, 10).await;
    store.wait_recorded(last).await;
    drop(recorder);

    let data_dir = dir.path().join("data");
    let restore = store.with("--data-dir", text(&data_dir)).with("--revision", &last.to_string());
    restore.backup(&["restore"]).await.ok();
    let booted = Cluster::boot("3.7.4", &data_dir, "default").await;
    let users = booted.client().await.auth().user_list().await.expect("users").users;
    assert_eq!(users, ["anna", "ben"]);
}

/// Changes during a store outage keep their arrival times.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn changes_during_a_store_outage_keep_their_times() {
    let Stage { client, store, agent, store_dir, dir, .. } = &Stage::start("3.7.4", 1).await;
    let away = dir.path().join("away");
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    store.wait_recorded(put_many(client, "before", 3, 10).await).await;

    // Replace the directory with a file, so that every write fails.
    std::fs::rename(store_dir, &away).expect("moved");
    std::fs::write(store_dir, "").expect("written");
    let mut points = Vec::new();
    let checked: [usize; 3] = [1, 4, 7];
    for index in 0..8 {
        // Longer than the pause after which a change would count as late.
        tokio::time::sleep(Duration::from_secs(if index == 3 { 20 } else { 0 })).await;
        let revision = put_many(client, "meanwhile", 1, 10).await;
        // A change's time is when the agent receives it, which can take a while on a busy host.
        let pause = if checked.contains(&index) { 2000 } else { 300 };
        tokio::time::sleep(Duration::from_millis(pause)).await;
        points.push((jiff::Timestamp::now(), revision));
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    std::fs::remove_file(store_dir).expect("removed");
    std::fs::rename(&away, store_dir).expect("moved back");
    let (_, last) = points[points.len() - 1];
    store.wait_recorded(last).await;
    drop(recorder);
    let status = store.report(&["status"]).await;
    assert_eq!(status["any_time"]["gaps"], serde_json::json!([]), "{status:#}");

    for (at, revision) in checked.map(|index| points[index]) {
        let data_dir = dir.path().join(format!("data-{revision}"));
        let restore = store.with("--time", &at.to_string());
        let restore = restore.with("--data-dir", text(&data_dir));
        let restored = restore.report(&["restore"]).await;
        assert_eq!(restored["state_revision"].as_i64(), Some(revision), "at {at}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_reports_what_it_approximates() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    client.auth().user_add("anna", Some("a word for tests")).await.expect("a user");
    client.lease().grant(3600, 1).await.expect("a lease");
    let base = put_many(client, "k", 5, 10).await;
    agent.backup(&["now"]).await.ok().prints("content   verified");

    // The backup has lease 1, and the recorder can read lease 2. Only the TTL of lease 3 is unknown.
    for lease in 1..=3 {
        if lease > 1 {
            client.lease().grant(3600, lease).await.expect("a lease");
        }
        put_leased(client, &format!("lock{lease}"), "", lease).await;
    }
    for lease in [1, 3] {
        client.lease().revoke(lease).await.expect("revoked");
    }
    let (leased, last) = (base + 3, put_many(client, "k", 1, 10).await);
    let recorder = Running::recorder(agent, "200ms");
    store.wait_recorded(last).await;
    drop(recorder);

    let data_dir = dir.path().join("data");
    let restore = async |arguments: &[&str]| {
        let output = store.with("--data-dir", text(&data_dir)).run(arguments).await.ok();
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
    put_many(client, "k", 1, 10).await;
    agent.backup(&["now"]).await.ok();
    assert_eq!(warnings(last).await, "[]");
    let before_deletion = jiff::Timestamp::now().to_string();
    client.auth().user_delete("anna").await.expect("deleted");
    agent.backup(&["now"]).await.ok();
    let logged = restore(&["backup", "restore", "--time", &before_deletion]).await.stderr;
    assert!(logged.contains("users and roles"), "{logged}");
}
