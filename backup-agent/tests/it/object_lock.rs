//! Object Lock, with versioning (as on AWS) and without.

use aws_sdk_s3::types::{
    DefaultRetention, ObjectLockConfiguration, ObjectLockEnabled, ObjectLockMode,
    ObjectLockRetentionMode, ObjectLockRule,
};
use quorate_backup::store::{StoreLocation, VERSIONS_MAX, open_store};

use crate::support::{
    Agent, BUCKET, Cluster, StrictS3, assert_shows, put_many, s3_options, temp_dir, text,
};

/// Snapshots and manifests are locked at upload, including multipart uploads. Notes are not. `prune` keeps locked backups and reports when
/// their locks expire, and their versions cannot be deleted.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn backups_are_locked_for_the_configured_days() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 20, 1_000_000).await;
    for has_versions in [true, false] {
        let server = StrictS3::start_with_lock(has_versions).await;
        let agent = Agent::with_s3_at(&server.url, "b");
        let take = agent
            .at(&cluster)
            .with("--object-lock-days", "3")
            .with("--object-lock-mode", "compliance");
        let parts = take.backup(&["now", "--compression", "none", "--output", "json"]).await;
        let parts = parts.ok().json();
        assert!(parts["snapshot"]["size_bytes"].as_u64().expect("a size") > 16 << 20);
        let whole = take.backup(&["now", "--s3-checksum", "none", "--output", "json"]).await;
        let whole = whole.ok();
        assert!(!whole.stderr.contains("shows no lock"), "{}", whole.stderr);
        let s3 = server.client();
        let now = jiff::Timestamp::now().as_second();
        for backup in [&parts, &whole.json()] {
            let snapshot = backup["snapshot"]["object"].as_str().expect("a name");
            let dir = snapshot.split('/').next().expect("a directory");
            let manifest = format!("{dir}/{}.manifest.json", backup["id"].as_str().expect("an id"));
            for name in [snapshot, &manifest] {
                let head = s3.head_object().bucket(BUCKET).key(format!("b/{name}")).send().await;
                let head = head.expect("there");
                assert_eq!(head.object_lock_mode, Some(ObjectLockMode::Compliance), "{name}");
                let until = head.object_lock_retain_until_date.expect("a date").secs();
                assert!((until - now - 3 * 86_400).abs() < 120, "{name}: {until}");
            }
        }

        let pruned = agent.backup(&["prune", "--keep-last", "1", "--yes"]).await.ok().stdout;
        let id = parts["id"].as_str().expect("an id");
        assert_shows(&pruned, &[&format!("{id} stays until "), "0 backups deleted"]);
        let listed = agent.list().await;
        assert_eq!(listed["backups"].as_array().expect("backups").len(), 2);
        agent.backup(&["check"]).await.ok();
    }
}

async fn start_with_default_retention() -> StrictS3 {
    let server = StrictS3::start_with_lock(true).await;
    let retention = DefaultRetention::builder().mode(ObjectLockRetentionMode::Compliance).days(1);
    let lock = ObjectLockConfiguration::builder()
        .object_lock_enabled(ObjectLockEnabled::Enabled)
        .rule(ObjectLockRule::builder().default_retention(retention.build()).build());
    let request = server.client().put_object_lock_configuration().bucket(BUCKET);
    request.object_lock_configuration(lock.build()).send().await.expect("a default retention");
    server
}

/// Without versioning, the lease keeps its original name.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_overwritten_object_moves_on_only_in_a_versioned_bucket() {
    let (keys, name) = (temp_dir(), "c/lease.json");
    let location = StoreLocation::S3 { bucket: BUCKET.into(), prefix: "b".into() };
    let full = VERSIONS_MAX as usize;
    for (server, expected) in [
        (Box::pin(start_with_default_retention()).await, vec![full, full, 1]),
        (StrictS3::start().await, vec![1]),
    ] {
        let options = s3_options(&server.url, keys.path());
        let store = open_store(&location, &options).await.expect("a store");
        store.put_bytes(name, "first".into()).await.expect("written");
        for n in 0..full {
            let seen = store.observe(name).await.expect("read");
            assert!(store.replace(name, n.to_string().into(), seen.as_ref()).await.expect("sent"));
            store.put_bytes(name, format!("put {n}").into()).await.expect("written");
        }
        let listed = server.client().list_object_versions().bucket(BUCKET).send().await;
        let listed = listed.expect("versions");
        let counts = listed.versions().chunk_by(|a, b| a.key == b.key).map(<[_]>::len);
        assert_eq!(counts.collect::<Vec<_>>(), expected);
        store.sweep_unfinished(jiff::Timestamp::MIN).await.expect("swept");
        let other = open_store(&location, &options).await.expect("a store");
        assert_eq!(other.get_bytes(name, 100).await.expect("read"), format!("put {}", full - 1));
        assert_eq!(other.list().await.expect("listed").len(), 1);
    }
}

/// The hint explains how to create a suitable bucket.
#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_without_object_lock_is_reported() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let agent = Agent::with_s3_at(&server.url, "b").at(&cluster);
    let output = agent.backup(&["now", "--object-lock-days", "3"]).await.fails(6);
    assert!(output.stderr.contains("--object-lock-enabled-for-bucket"), "{}", output.stderr);
    agent.backup(&["now", "--object-lock-days", "36501"]).await.fails(2);

    // The policy keeps an agent's lock, so the hint must lead out of that too.
    let once = agent.with("--schedule", "@every 1s").with("--runs", "1");
    once.backup(&["run", "--object-lock-days", "3"]).await.fails(6);
    once.backup(&["run"]).await.fails_with(6, "set --object-lock-days to 0");
    once.backup(&["run", "--object-lock-days", "0"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_removes_a_lock_that_the_bucket_rejects() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let agent = Agent::with_s3_at(&server.url, "b").at(&cluster);
    let once = agent.with("--schedule", "@every 1s").with("--runs", "1");
    once.backup(&["run", "--object-lock-days", "3"]).await.fails(6);
    let root = temp_dir();
    std::fs::create_dir(root.path().join("etc")).expect("created");
    let host = agent.with_variable("QUORATE_HOST_ROOT", text(root.path()));
    host.backup(&["setup", "--yes", "--object-lock-days=0", "--drill-schedule=off"]).await.ok();
    agent.backup(&["now"]).await.ok();
}
