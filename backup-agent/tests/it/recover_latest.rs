//! `recover` exits with 0 only if the cluster serves the state that was asked for, and accepts writes.

use quorate_client::proto::etcdserverpb::DeleteRangeRequest;

use crate::support::{
    Agent, FaultyS3Proxy, Hook, ProxyFault, QUORATE, Running, S3Server, Stage, get_all, put_many,
    temp_dir, text,
};

const ETCD: &str = "3.5.1";

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_rejects_its_test_write_is_a_failure() {
    let Stage { cluster, client, dir, .. } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "key", 20, 100_000).await;
    let before = get_all(client).await;
    cluster.kill(0);

    // This release does not report its quota.
    let hook = Hook::with_flags(ETCD, &["--quota-backend-bytes=1000000".into()]);

    let agent =
        Agent::default().manual_recovery(dir.path(), &hook).with_survivor(&cluster.members[0]);
    agent.run(&["recover", "--yes"]).await.fails_with(8, "rejects writes: it has a NOSPACE alarm");
    assert_eq!(get_all(&cluster.client().await).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_fails_is_not_skipped_unasked() {
    let Stage { cluster, client, dir, .. } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "key", 3, 10).await;
    get_all(client).await;
    cluster.kill(0);
    let s3 = S3Server::start().await;

    let store = Agent::with_s3(&s3, "prod").with_variable("AWS_SECRET_ACCESS_KEY", "mistyped");
    let agent =
        store.manual_recovery(dir.path(), &Hook::new(ETCD)).with_survivor(&cluster.members[0]);
    agent.run(&["recover", "--yes"]).await.fails_with(7, "--no-store");
    agent.run(&["recover", "--dry-run", "--no-store"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_real_run_tests_whether_the_store_accepts_writes() {
    let Stage { cluster, client, dir, .. } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "key", 3, 10).await;
    get_all(client).await;
    cluster.kill(0);
    let s3 = S3Server::start().await;
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    proxy.set(ProxyFault::Refuse("PUT", 403, "AccessDenied"));

    let agent = Agent::with_s3_at(&proxy.url, "prod")
        .manual_recovery(dir.path(), &Hook::new(ETCD))
        .with_survivor(&cluster.members[0]);

    agent.run(&["recover", "--yes", "--dry-run"]).await.ok();
    assert_eq!(proxy.n_refused(), 0);
    agent.run(&["recover", "--yes"]).await.fails_with(7, "cannot use the backup store");
    assert!(!dir.path().join("new").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_loss_in_the_deltas_is_not_recovered_unasked() {
    let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "early", 30, 10).await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    let revision = put_many(client, "late", 5, 10).await;
    let before = get_all(client).await.0;
    let all =
        DeleteRangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    client.kv().delete(all).await.expect("deleted");
    store.wait_recorded(revision + 1).await;
    drop(recorder);
    cluster.kill(0);

    let hook = Hook::new(ETCD);
    let agent = store.manual_recovery(dir.path(), &hook).with("--from-backup", "latest");
    for flag in ["--dry-run", "--yes"] {
        let refused = agent.run(&["recover", flag]).await.fails(7).stderr;
        let refused = Vec::from_iter(refused.split_whitespace()).join(" ");
        assert!(refused.contains(&format!("35 keys, add --revision {revision}.")), "{refused}");
    }
    assert!(!dir.path().join("new").exists());
    let emptied = (revision + 1).to_string();
    agent.run(&["recover", "--dry-run", "--revision", &emptied]).await.ok();
    agent.run(&["recover", "--yes", "--revision", &revision.to_string()]).await.ok();
    assert_eq!(get_all(&cluster.client().await).await.0, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_commands_name_the_server_of_the_backup() {
    for (version, binary) in [(ETCD, "etcd"), (QUORATE, "quorate-server")] {
        let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start(version, 1).await;
        put_many(client, "key", 3, 10).await;
        agent.back_up().await;
        cluster.kill(0);

        let agent = store.recovering_into(dir.path()).with("--from-backup", "latest");
        let plan = agent.run(&["recover", "--dry-run", "-v"]).await.ok().stdout;
        assert!(plan.contains(&format!(" {binary} --name ")), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_real_recovery_marks_a_damaged_backup() {
    let Stage { cluster, client, store, agent, store_dir, dir } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "key", 3, 10).await;
    let backup = agent.back_up().await;
    cluster.kill(0);
    let object = store_dir.join(backup["snapshot"]["object"].as_str().expect("a name"));
    let mut bytes = std::fs::read(&object).expect("read");
    bytes[100] ^= 1;
    std::fs::write(&object, bytes).expect("written");
    let list = store_dir.join(backup["cluster_id"].as_str().expect("an ID")).join("damaged.json");

    let agent = store.manual_recovery(dir.path(), &Hook::new(ETCD)).with("--from-backup", "latest");
    agent.run(&["recover", "--yes", "--rehearsal"]).await.fails_with(3, "older backup");
    assert!(!list.exists());
    std::fs::remove_dir_all(dir.path().join("work")).ok();
    agent.run(&["recover", "--yes"]).await.fails(3);
    assert!(list.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rehearsal_is_not_backed_up_beside_its_source() {
    let Stage { cluster, client, store, dir, .. } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "key", 3, 10).await;
    let take = ["backup", "now", "--endpoints", &cluster.endpoints()];
    store.run(&take).await.ok();
    cluster.kill(0);
    let hook = Hook::new(ETCD);
    let agent = store.manual_recovery(dir.path(), &hook).with("--from-backup", "latest");
    agent.run(&["recover", "--yes", "--rehearsal"]).await.ok();

    store.run(&take).await.fails_with(7, "is a rehearsal");
    store.backup(&["check"]).await.ok();
    let empty = Agent::with_directory(&dir.path().join("empty"));
    for _ in 0..2 {
        empty.run(&take).await.ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_needs_the_private_key_too() {
    let Stage { cluster, store, dir, .. } = &mut Stage::start(ETCD, 1).await;
    let recipient = age::pq::Identity::generate().to_public().to_string();
    let take = store.with("--encrypt-to", &recipient);
    take.at(cluster).backup(&["now"]).await.ok();
    cluster.kill(0);
    let agent = store.manual_recovery(dir.path(), &Hook::new(ETCD)).with("--from-backup", "latest");
    for flag in ["--dry-run", "--yes"] {
        agent.run(&["recover", flag]).await.fails_with(7, "--identity-file");
    }
}

/// The recovery's test write is the only transaction in the new WAL, and has no effect on the database.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_cluster_without_writes_can_be_recovered_again() {
    let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start(ETCD, 1).await;
    put_many(client, "key", 3, 10).await;
    agent.backup(&["now"]).await.ok();
    cluster.kill(0);
    let hook = Hook::new(ETCD);
    let first = store.manual_recovery(dir.path(), &hook).with("--from-backup", "latest");
    first.run(&["recover", "--yes"]).await.ok();
    hook.kill_all();

    let again = temp_dir();
    let second = Agent::default()
        .manual_recovery(again.path(), &hook)
        .with("--from-data-dir", text(&dir.path().join("new")));
    second.run(&["recover", "--yes", "--dry-run"]).await.ok().prints("Data loss      none");
}
