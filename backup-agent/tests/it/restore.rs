//! `restore` and `drill`: a backup boots in real etcd with identical data.

use quorate_client::proto::etcdserverpb as pb;

use crate::support::{
    Agent, Cluster, QUORATE, S3Server, Stage, client, compact, get_all, put_leased, put_many,
    server_binary, temp_dir, text,
};

/// A restored directory boots real etcd with the same keys, mod revisions, revision and leases; the old member ids are
/// not in it; the drill agrees.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_directory_boots_with_the_same_data() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let live = cluster.client().await;
    put_many(&live, "k", 30, 50).await;
    let lease = live.lease().grant(3600, 77).await.expect("a lease").id;
    put_leased(&live, "leased", "v", lease).await;
    let server = S3Server::start().await;
    let store = Agent::with_s3(&server, "b");
    let take = store.at(&cluster);
    let manifest = take.back_up().await;
    let before = get_all(&live).await;
    put_many(&live, "after", 3, 5).await;

    let directory = temp_dir();
    let data_dir = directory.path().join("restored");
    let restore = store.with("--data-dir", text(&data_dir));
    let restore = restore
        .with("--name", "m1")
        .with("--initial-cluster", "m1=http://127.0.0.1:2380")
        .with("--initial-advertise-peer-urls", "http://127.0.0.1:2380");
    let restored = restore.report(&["restore", "latest", "--bump-revision=0"]).await;
    assert_ne!(restored["cluster_id"], manifest["cluster_id"]);
    assert_eq!(restored["hash_kv"], manifest["snapshot"]["hash_kv"]);
    // A non-empty directory is not modified.
    restore.backup(&["restore", "latest"]).await.fails_with(7, "not empty");

    let booted = Cluster::boot("3.7.4", &data_dir, "m1").await;
    let restored_client = booted.client().await;
    assert_eq!(get_all(&restored_client).await, before);
    let left = restored_client.lease().time_to_live(77, true).await.expect("the lease");
    assert_eq!((left.granted_ttl, &left.keys[..]), (3600, &["leased".into()][..]));

    let report = store.with_server("3.7.4").report(&["drill"]).await;
    assert_eq!(report["hash_kv"], manifest["snapshot"]["hash_kv"]);
    assert_eq!(report["server_version"], "3.7.4");
}

/// A bumped restore starts above every revision that a client may have seen, and an old watch fails as compacted.
#[tokio::test(flavor = "multi_thread")]
async fn a_bumped_restore_raises_and_compacts_the_revision() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.5.1", 1).await;
    let revision = put_many(client, "k", 5, 5).await;
    agent.backup(&["now"]).await.ok();
    let data_dir = dir.path().join("restored");
    let restore = store.with("--data-dir", text(&data_dir)).with("--bump-revision", "1000");
    let restored = restore.report(&["restore", "latest", "--mark-compacted"]).await;
    assert_eq!(restored["revision"], revision + 1000);

    let booted = Cluster::boot("3.5.1", &data_dir, "default").await;
    let restored_client = booted.client().await;
    let (pairs, now) = get_all(&restored_client).await;
    assert_eq!((pairs.len(), now), (5, revision + 1000));
    let old = pb::RangeRequest { key: "k/00000".into(), revision, ..Default::default() };
    let error = restored_client.kv().range(old).await.expect_err("compacted");
    assert!(error.message().contains("compacted"), "{error}");

    let agent = store.at(&booted);
    let manifest = agent.back_up().await;
    assert_eq!(manifest["snapshot"]["total_keys"], 5, "the bump's placeholder row is not a key");
}

/// A backup of Quorate boots in real etcd, and one of real etcd boots in Quorate: the drill compares HashKV with either
/// server.
#[tokio::test(flavor = "multi_thread")]
async fn backups_restore_across_etcd_and_quorate() {
    for (from, into) in [(QUORATE, "3.7.4"), ("3.7.4", QUORATE)] {
        let cluster = Cluster::start(from, 1).await;
        put_many(&cluster.client().await, "k", 25, 40).await;
        let directory = temp_dir();
        let store = Agent::with_directory(directory.path());
        store.backup(&["list"]).await.ok().prints("no backups in file://");
        let take = store.at(&cluster);
        let manifest = take.back_up().await;
        store.backup(&["check", "--max-age", "1h"]).await.ok().prints("newest backup");
        store.backup(&["check", "--max-age", "0s"]).await.fails(9);
        let report = store.with_server(into).report(&["drill"]).await;
        assert_eq!(report["hash_kv"], manifest["snapshot"]["hash_kv"], "{from} into {into}");
        assert_eq!(report["revision"], manifest["snapshot"]["revision"]);
    }
}

/// etcd 3.5.1 rejects HashKV at the compact revision, and 3.7 returns the hash from before the compaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_at_the_compact_revision_is_confirmed_and_drilled_with_etcd_from_the_path() {
    for version in ["3.5.1", "3.7.4"] {
        let Stage { cluster, store, agent, .. } = &Stage::start(version, 2).await;
        let live = cluster.client().await;
        put_many(&live, "k", 3, 10).await;
        let revision = put_many(&live, "k", 2, 10).await;
        compact(&live, revision).await;
        for member in &cluster.members {
            // A linearizable read waits until the member has applied the compaction.
            get_all(&client(&member.client_url).await).await;
        }
        let manifest = agent.back_up().await;
        assert_eq!(manifest["proof"]["verdict"], "confirmed", "{manifest}");

        let etcd = server_binary(version);
        let store = store.with_variable("PATH", text(etcd.parent().expect("a directory")));
        let report = store.report(&["drill"]).await;
        assert_eq!(report["server_version"], version);
        store.backup(&["drill", "--server-binary", "quorate-server"]).await.fails(1);
    }
}
