//! `backup now`, `list`, `verify`, `prune` against real etcd, into a directory and into S3.

use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::manifest::Manifest;

use crate::cross_check::flip_a_byte;
use crate::support::{
    Agent, Cluster, Fault, S3Server, Stage, assert_shows, compact, flip_a_bit, key_files, put_many,
    temp_dir, text, tool,
};

/// The backup verifies, and etcdutl reads the same hash and revision from the stored file.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_taken_from_a_follower_and_confirmed() {
    let Stage { client, store, agent, store_dir, .. } = &Stage::start("3.7.4", 3).await;
    let revision = put_many(client, "k", 20, 100).await;

    let manifest = agent.report(&["now", "--verify", "full"]).await;
    assert_eq!(manifest["snapshot"]["revision"], revision);
    assert_eq!(manifest["snapshot"]["total_keys"], 20);
    assert_eq!(manifest["source"]["is_leader"], false);
    assert_eq!(manifest["source"]["server_version"], "3.7.4");
    assert_eq!(manifest["proof"]["verdict"], "confirmed");
    assert_eq!(manifest["proof"]["answers"].as_array().expect("answers").len(), 1);
    assert_eq!(manifest["members"].as_array().expect("members").len(), 3);

    let file = store_dir.join("plain.db");
    store.backup(&["fetch", "latest", text(&file)]).await.ok();
    let mut etcdutl = std::process::Command::new(tool("3.7.4", "etcdutl"));
    etcdutl.args(["snapshot", "status", "--write-out=json"]).arg(&file);
    let status = Agent::finish(etcdutl).await.json();
    assert_eq!(status["hash"], manifest["snapshot"]["status_hash"]);
    assert_eq!(status["revision"], manifest["snapshot"]["revision"]);
    assert_eq!(status["totalKey"], manifest["snapshot"]["total_keys"]);

    let listed = store.list().await;
    assert_eq!(listed["backups"][0]["id"], manifest["id"]);
    store.backup(&["verify", "latest"]).await.ok();
    let table = store.backup(&["list"]).await.ok().stdout;
    assert!(table.contains("confirmed") && table.starts_with("ID"), "{table}");
}

/// HashKV is comparable even if another member has compacted further than the source.
#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_store_is_confirmed_too() {
    let Stage { client, agent, .. } = &Stage::start("3.5.1", 3).await;
    let revision = put_many(client, "k", 12, 10).await;
    put_many(client, "k", 6, 10).await;
    compact(client, revision).await;
    let manifest = agent.back_up().await;
    assert_eq!(manifest["snapshot"]["compact_revision"], revision);
    assert_eq!(manifest["proof"]["verdict"], "confirmed", "{manifest}");
}

/// A multipart upload, with credentials from files and from the environment.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_large_backup_goes_to_s3_in_parts() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 40, 1_000_000).await;
    let server = S3Server::start().await;
    let agent = Agent::with_s3(&server, "prod/etcd");
    // Compressed, the repetitive data would fit into one part.
    let take = agent.at(&cluster).with("--compression", "none");

    let manifest = take.back_up().await;
    assert!(manifest["snapshot"]["size_bytes"].as_u64().expect("a size") > 2 * (16 << 20));
    assert_eq!(manifest["proof"]["verdict"], "unconfirmed");
    agent.backup(&["verify", manifest["id"].as_str().expect("an id")]).await.ok();

    let keys = temp_dir();
    let (id_file, secret_file) = key_files(keys.path());
    let by_file = Agent::default()
        .with("--store", &server.store("prod/etcd"))
        .with("--s3-endpoint", &server.url)
        .with_key_files(id_file, secret_file);
    assert_eq!(by_file.n_backups().await, 1);
}

/// `verify` detects any modified byte, and `list` detects a missing object.
#[tokio::test(flavor = "multi_thread")]
async fn a_corrupted_object_is_detected() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 5, 10).await;
    let server = S3Server::start().await;
    let agent = Agent::with_s3(&server, "b");
    let take = agent.at(&cluster);
    let manifest = take.back_up().await;
    let id = manifest["id"].as_str().expect("an id");
    let object = manifest["snapshot"]["object"].as_str().expect("a name");

    let path = server.object_path(&format!("b/{object}"));
    flip_a_bit(&path);
    let run_output = agent.backup(&["verify", id]).await.fails(3);
    assert_shows(&run_output.stderr, &["hint:", "damaged"]);

    std::fs::remove_file(&path).expect("removed");
    let listed = agent.list().await;
    assert_eq!(listed["backups"].as_array().expect("backups").len(), 0);
    assert!(listed["damaged"][0]["reason"].as_str().expect("a reason").contains("missing"));
    agent.backup(&["verify", "latest"]).await.fails(4);
}

/// An upload that is rejected halfway leaves no valid backup, and the next run succeeds.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_interrupted_upload_is_not_a_backup() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 40, 1_000_000).await;
    let server = S3Server::start().await;
    let agent = Agent::with_s3(&server, "b").with("--log-level", "error");
    let take = agent.at(&cluster).with("--compression", "none");

    server.set_fault(Fault::WritesRefused);
    take.backup(&["now"]).await.fails_with(6, "403");
    server.set_fault(Fault::None);
    let listed = agent.list().await;
    assert_eq!(listed["backups"].as_array().expect("backups").len(), 0, "{listed}");
    assert_eq!(listed["unfinished"].as_array().expect("objects").len(), 0, "{listed}");

    take.backup(&["now"]).await.ok();
    agent.backup(&["verify", "latest"]).await.ok();
}

/// A run that is killed before it writes its manifest leaves an unfinished snapshot, which no command treats as a
/// backup.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_without_manifest_is_not_a_backup() {
    let Stage { store, agent, store_dir, .. } = &Stage::start("3.7.4", 1).await;
    let manifest = agent.back_up().await;
    let name = manifest["snapshot"]["object"].as_str().expect("a name");
    let manifest_name = name.replace(".snapshot.db.zst", ".manifest.json");
    std::fs::remove_file(store_dir.join(manifest_name)).expect("removed");

    let listed = store.list().await;
    assert_eq!(listed["backups"].as_array().expect("backups").len(), 0);
    assert_eq!(listed["unfinished"][0], name);
    // An unfinished snapshot may still be uploading, so a prune leaves it for a day.
    store.backup(&["prune", "--keep-last", "1"]).await.ok();
    assert!(store_dir.join(name).exists());
}

/// `prune --dry-run` explains and deletes nothing; `prune` deletes exactly what the plan says.
#[tokio::test(flavor = "multi_thread")]
async fn prune_explains_then_deletes() {
    let cluster = Cluster::start("3.4.23", 1).await;
    let server = S3Server::start().await;
    let agent = Agent::with_s3(&server, "b");
    let take = agent.at(&cluster);
    let mut ids = Vec::new();
    for _ in 0..3 {
        let manifest = take.back_up().await;
        ids.push(manifest["id"].as_str().expect("an id").to_owned());
    }
    let dry = agent.backup(&["prune", "--keep-last", "2", "--dry-run"]).await.ok().stdout;
    assert!(dry.contains("dry run") && dry.contains("within --keep-last"), "{dry}");
    assert_eq!(dry.lines().filter(|line| line.starts_with("delete")).count(), 1, "{dry}");

    let done = agent.report(&["prune", "--keep-last", "2"]).await;
    assert_eq!(done["done"]["n_backups"], 1);
    let listed = agent.list().await;
    let left: Vec<_> =
        listed["backups"].as_array().expect("backups").iter().map(|b| &b["id"]).collect();
    assert_eq!(left, [&ids[1], &ids[2]]);
    agent.backup(&["prune"]).await.fails(7);
}

/// Invalid arguments fail with an exit code and a hint, before anything is done.
#[tokio::test(flavor = "multi_thread")]
async fn bad_input_fails_with_a_hint() {
    let directory = temp_dir();
    let agent = Agent::with_directory(directory.path());
    let run_output =
        agent.backup(&["now", "--endpoints", "http://127.0.0.1:1", "--dial-timeout", "1"]).await;
    run_output.fails_with(5, "hint:");
    Agent::default().backup(&["list", "--store", "ftp://x"]).await.fails_with(2, "s3://");
    agent.backup(&["verify", "20261121T085857Z-7-0123abcd"]).await.fails(4);
    agent.backup(&["run", "--schedule", "whenever"]).await.fails(2);
}

/// One member of three has a flipped byte in its database. Whichever member is the source, the majority's data is backed up and the corrupt
/// member is reported.
#[tokio::test(flavor = "multi_thread")]
async fn one_corrupt_member_does_not_stop_backups() {
    let Stage { cluster, client, store, .. } = &mut Stage::start("3.7.4", 3).await;
    put_many(client, "k", 20, 100).await;
    let corrupt = (cluster.leader().await + 1) % 3;
    flip_a_byte(cluster, corrupt).await;
    put_many(client, "later", 3, 10).await;

    let corrupt_url = cluster.members[corrupt].client_url.clone();
    // Equally up-to-date followers are tried in endpoint order, so run twice, with a different follower first each
    // time.
    let mut urls: Vec<_> = cluster.members.iter().map(|member| member.client_url.clone()).collect();
    for _ in 0..2 {
        let agent = store.with("--endpoints", &urls.join(","));
        let manifest = agent.back_up().await;
        assert_eq!(manifest["proof"]["verdict"], "confirmed", "{manifest}");
        assert_ne!(manifest["source"]["endpoint"], corrupt_url);
        agent.backup(&["now"]).await.ok().prints(&format!("corrupt: {corrupt_url}"));
        urls.reverse();
    }
    store.backup(&["check"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_snapshot_is_damaged() {
    let Stage { store, agent, store_dir, .. } = &Stage::start("3.7.4", 1).await;
    let manifest = agent.back_up().await;
    let object = store_dir.join(manifest["snapshot"]["object"].as_str().expect("a name"));
    let file = std::fs::OpenOptions::new().write(true).open(object).expect("the object");
    file.set_len(1_000).expect("cut");
    let listed = store.backup(&["list"]).await.ok().stdout;
    assert!(listed.contains("damaged: ") && listed.contains("1000 bytes"), "{listed}");
    store.backup(&["check"]).await.fails(4);
}

/// With `--runs 1`, the agent's exit code is that of the run.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_single_run_sets_the_exit_code() {
    let directory = temp_dir();
    let agent = Agent::with_directory(directory.path()).with("--dial-timeout", "1");
    agent.backup(&["run", "--runs", "1", "--endpoints", "http://127.0.0.1:1"]).await.fails(5);
}

/// Every command needs the private key to read encrypted backups and deltas.
#[tokio::test(flavor = "multi_thread")]
async fn encrypted_backups_need_their_key() {
    use age::secrecy::ExposeSecret;
    let Stage { client, store, agent, store_dir, dir, .. } = &Stage::start("3.7.4", 1).await;
    put_many(client, "secret-name", 20, 100).await;
    #[expect(deprecated, reason = "X25519 keys are still in use")]
    let identity = age::x25519::Identity::generate();
    let key = dir.path().join("key.txt");
    std::fs::write(&key, identity.to_string().expose_secret()).expect("written");
    let take = agent.with("--encrypt-to", &identity.to_public().to_string());
    let plain = take.backup(&["now", "--compression", "none", "--output", "json"]).await;
    let object = plain.ok().json()["snapshot"]["object"].as_str().expect("a name").to_owned();
    let bytes = std::fs::read(store_dir.join(object)).expect("the object");
    assert!(!bytes.windows(11).any(|window| window == b"secret-name"));
    take.backup(&["now", "--verify", "full"]).await.ok();
    // An operator who has lost a key can see which backups needed it.
    let listed = store.backup(&["list"]).await.ok().stdout;
    let to = format!("encrypted to {}: 2 backups, ", identity.to_public());
    assert!(listed.contains(&to), "{listed}");
    store.backup(&["verify", "latest"]).await.fails_with(7, "--identity-file");
    let reader = store.with("--identity-file", text(&key));
    reader.backup(&["verify", "latest"]).await.ok();
    let data_dir = dir.path().join("data");
    reader.backup(&["restore", "latest", "--data-dir", text(&data_dir)]).await.ok();
}

/// A backup dated a year ahead is reported and is not `latest`. Neither `check` nor `prune` trusts its date.
#[tokio::test(flavor = "multi_thread")]
async fn a_future_dated_backup_does_not_hide_other_backups() {
    let Stage { client, store, agent, store_dir, .. } = &Stage::start("3.7.4", 1).await;
    let first = agent.back_up().await;
    let year = jiff::SignedDuration::from_hours(24 * 365);
    let ahead = redate(store_dir, &first, jiff::Timestamp::now() + year);
    store.backup(&["check"]).await.fails(9);

    put_many(client, "k", 3, 10).await;
    let second = agent.back_up().await;
    let checked = store.report(&["check"]).await;
    assert_eq!(checked["id"], second["id"]);
    assert!(checked["age_seconds"].as_i64().expect("an age") < 60, "{checked}");
    assert_eq!(checked["from_future"][0], ahead);
    store.backup(&["list"]).await.ok().prints(&format!("dated in the future: {ahead}"));
    let verified = store.report(&["verify", "latest"]).await;
    assert_eq!(verified["id"], second["id"]);
    agent.backup(&["now"]).await.ok();
    let pruned = store.backup(&["prune", "--keep-last", "1", "--yes"]).await.ok().stdout;
    assert_shows(&pruned, &["check the clocks", "1 backups deleted"]);
}

/// Changes a backup's date, as a wrong clock would, and returns its new ID.
fn redate(store: &std::path::Path, backup: &serde_json::Value, date: jiff::Timestamp) -> String {
    let text = |value: &serde_json::Value| value.as_str().expect("text").to_owned();
    let (dir, id) = (store.join(text(&backup["cluster_id"])), text(&backup["id"]));
    let old = dir.join(format!("{id}.manifest.json"));
    let bytes = std::fs::read(&old).expect("a manifest");
    let mut manifest = Manifest::decode("m", &bytes).expect("a manifest");
    manifest.id = BackupId::new(date, manifest.snapshot.revision, 7);
    (manifest.started_at, manifest.finished_at) = (date, date);
    let object = format!("{}.zst", manifest.id.snapshot_object(&manifest.cluster_id));
    std::fs::rename(store.join(&manifest.snapshot.object), store.join(&object)).expect("renamed");
    manifest.snapshot.object = object;
    let new = store.join(manifest.id.manifest_object(&manifest.cluster_id));
    std::fs::write(new, manifest.encode()).expect("written");
    std::fs::remove_file(old).expect("removed");
    manifest.id.to_string()
}
