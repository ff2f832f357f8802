//! `recover` joins a backup to the WAL of a member without a usable database, but only if that WAL
//! provably continues it.

use std::fs;

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use serde_json::{Value, json};

use crate::damaged_survivor::{ETCD_3_4, ETCD_3_5, export, restore};
use crate::support::{
    Agent, FaultyS3Proxy, Hook, ProxyFault, QUORATE, S3Server, Stage, assert_shows, compact_all,
    get_all, put_many, text, write_age_key,
};

const ETCD: &str = "3.7.4";

/// A sole member. It was restored, so its WAL lacks its first keys, as that of any old member does.
async fn start(version: &str) -> Stage {
    let mut stage = Stage::start(version, 1).await;
    put_many(&stage.client, "first", 5, 10).await;
    get_all(&stage.client).await;
    stage.cluster.kill(0);
    export(stage.data_dir(), None, &stage.path("first.db")).expect("an export");
    stage.begin_history().await;
    stage
}

impl Stage {
    /// Every history has the same IDs, and begins with the same keys, index and term.
    async fn begin_history(&mut self) {
        fs::remove_dir_all(self.data_dir()).expect("wiped");
        restore(&self.path("first.db"), self.data_dir(), &self.cluster.members[0].peer_url);
        self.cluster.restart(0).await;
        self.client = self.cluster.client().await;
    }

    fn lose_database(&mut self) {
        self.cluster.kill(0);
        fs::remove_dir_all(self.data_dir().join("member/snap")).expect("removed");
    }

    /// The pages with the keys stay readable.
    fn lose_bucket_list(&mut self) {
        self.lose_pages_with(b"authRoles");
    }

    fn lose_pages_with(&mut self, content: &[u8]) {
        self.cluster.kill(0);
        let path = self.data_dir().join("member/snap/db");
        let mut bytes = fs::read(&path).expect("a database");
        let has_content = |page: &&mut [u8]| page.windows(content.len()).any(|it| it == content);
        bytes.chunks_mut(4096).filter(has_content).for_each(|page| page.fill(0));
        fs::write(&path, bytes).expect("written");
    }

    async fn json_plan(&self) -> Value {
        self.recovery(&self.store)
            .run(&["recover", "--dry-run", "--output", "json"])
            .await
            .ok()
            .json()
    }

    async fn assert_not_joined(&self, reason: &str) {
        let plan = self.json_plan().await;
        assert!(plan["sources"]["sources"][0]["origin"]["backup"].is_object(), "{plan:#}");
        assert!(plan.to_string().contains(reason), "{reason}: {plan:#}");
    }
}

/// Creates keys as Kubernetes does, with transactions that change nothing if the key exists.
async fn create(client: &Client, keys: &[&str], lease: i64) {
    for key in keys.iter().map(|key| bytes::Bytes::from(key.to_string())) {
        let put = pb::PutRequest { key: key.clone(), lease, ..Default::default() };
        let target_union = Some(pb::compare::TargetUnion::Version(0));
        let txn = pb::TxnRequest {
            compare: vec![pb::Compare { key, target_union, ..Default::default() }],
            success: vec![pb::RequestOp {
                request: Some(pb::request_op::Request::RequestPut(put)),
            }],
            failure: Vec::new(),
        };
        client.kv().txn(txn).await.expect("a transaction");
    }
}

async fn every_write_is_recovered(version: &str, is_compacted: bool) {
    let mut stage = start(version).await;
    let writer = stage.cluster.client().await;
    for (lease, key) in [(1, "revoked early"), (2, "revoked late")] {
        writer.lease().grant(600, lease).await.expect("a lease");
        create(&writer, &[key, key], lease).await;
    }
    put_many(&writer, "early", 5, 10).await;
    writer.lease().revoke(1).await.expect("revoked");
    if is_compacted {
        compact_all(&writer).await;
    }
    stage.agent.backup(&["now"]).await.ok();
    create(&writer, &["first/00001", "late"], 0).await;
    writer.lease().revoke(2).await.expect("revoked");
    compact_all(&writer).await;
    put_many(&writer, "early", 9, 20).await;
    let expected = get_all(&writer).await;
    stage.lose_database();

    let agent = stage.recovery(&stage.store);
    let plan = agent.run(&["recover", "--dry-run"]).await.ok().stdout;
    assert_shows(&plan, &["Recover from   the backup of 2", "Data loss      none\n"]);
    let interrupted = ["recover", "--yes", "--start-hook", "false"];
    agent.run(&interrupted).await.fails(8);
    agent.run(&["recover", "--undo", "--yes"]).await.ok();
    agent.run(&interrupted).await.fails(8);
    let hook = Hook::new(version);
    let agent = agent.with_hook(&hook);
    let done = agent.run(&["recover", "--yes", "--output", "json"]).await.ok().json();
    assert_eq!(done["report"]["lost"], json!([]));
    assert_eq!(get_all(&stage.cluster.client().await).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_the_wal_of_etcd_have_every_write() {
    every_write_is_recovered(ETCD, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_the_wal_of_quorate_have_every_write() {
    every_write_is_recovered(QUORATE, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_fully_compacted_backup_is_continued() {
    for version in [ETCD_3_4, ETCD_3_5, ETCD, QUORATE] {
        every_write_is_recovered(version, true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn another_history_with_the_same_ids_is_not_joined() {
    for version in [ETCD, QUORATE] {
        let mut stage = start(version).await;
        create(&stage.client, &["a", "b", "c", "a"], 0).await;
        stage.agent.backup(&["now"]).await.ok();
        stage.cluster.kill(0);
        // They differ in the last write, in an earlier one, and in one that changed nothing there.
        for keys in [["a", "b", "x", "a"], ["a", "x", "c", "a"], ["a", "b", "c", "x"]] {
            stage.begin_history().await;
            create(&stage.client, &keys, 0).await;
            put_many(&stage.client, "late", 5, 10).await;
            stage.lose_database();
            stage.assert_not_joined("another history: the snapshot lacks").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wal_with_a_gap_is_not_joined() {
    for version in [ETCD, QUORATE] {
        let mut stage = start(version).await;
        put_many(&stage.client, "early", 5, 10).await;
        stage.agent.backup(&["now"]).await.ok();
        put_many(&stage.client, "late", 30, 1000).await;
        stage.lose_database();
        assert!(stage.json_plan().await["sources"]["sources"][0]["base"].is_string());
        let segment = stage.data_dir().join("member/wal/0000000000000000-0000000000000000.wal");
        let file = fs::File::options().write(true).open(segment).expect("a segment");
        std::os::unix::fs::FileExt::write_all_at(&file, &[0; 4096], 16384).expect("written");
        stage.assert_not_joined("there is a gap").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_database_is_not_filled_from_another_history() {
    let mut stage = start(ETCD).await;
    put_many(&stage.client, "one", 5, 300).await;
    stage.agent.backup(&["now"]).await.ok();
    stage.cluster.kill(0);
    stage.begin_history().await;
    put_many(&stage.client, "other", 40, 300).await;
    stage.client.maintenance().defragment().await.expect("defragmented");
    stage.lose_bucket_list();
    stage.assert_not_joined("another history").await;
    stage.recovery(&stage.store).run(&["recover", "--yes"]).await.fails(7);
}

/// Without its list of buckets, a database has no compact revision either.
#[tokio::test(flavor = "multi_thread")]
async fn compacted_revisions_are_not_listed_as_lost() {
    let mut stage = start(ETCD).await;
    let writer = stage.cluster.client().await;
    for round in 0..50 {
        put_many(&writer, &format!("kept{round}"), 1, 300).await;
        put_many(&writer, "overwritten", 1, 300).await;
    }
    compact_all(&writer).await;
    writer.maintenance().defragment().await.expect("defragmented");
    stage.agent.backup(&["now"]).await.ok();
    stage.lose_bucket_list();

    let recovery = stage.recovery(&stage.store);
    recovery.run(&["recover", "--dry-run"]).await.ok().prints("Data loss      none\n");
    let alone = export(stage.data_dir(), None, &stage.path("alone.db")).expect("an export");
    let ranges = alone.findings.missing.iter().filter(|line| line.starts_with("revision"));
    assert_eq!(ranges.count(), 1, "{:#?}", alone.findings.missing);
}

/// With a WAL, the backup is also the base of a replay. Without one, it only fills in the damaged rows.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_error_does_not_pass_for_rows_that_no_backup_has() {
    let mut stage = start(ETCD).await;
    let s3 = S3Server::start().await;
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    let store = Agent::with_s3_at(&proxy.url, "prod");
    let writer = stage.cluster.client().await;
    put_many(&writer, "stored", 40, 300).await;
    store.at(&stage.cluster).backup(&["now"]).await.ok();
    put_many(&writer, "later", 1, 10).await;
    writer.maintenance().defragment().await.expect("defragmented");
    stage.lose_pages_with(b"first/");

    let recovery = stage.recovery(&store);
    let lacks_rows = async |arguments: &[&str]| {
        let plan = recovery.run(arguments).await.ok().stdout;
        plan.contains("keys changed there")
    };
    for has_wal in [true, false] {
        if !has_wal {
            fs::remove_dir_all(stage.data_dir().join("member/wal")).expect("removed");
        }
        proxy.set(ProxyFault::None);
        assert!(!lacks_rows(&["recover", "--dry-run"]).await);

        proxy.set(ProxyFault::RefuseSnapshotReads);
        for flag in ["--dry-run", "--yes"] {
            recovery.run(&["recover", flag]).await.fails_with(7, "cannot use the backup store");
        }
        assert!(!stage.path("new").exists());
        assert!(lacks_rows(&["recover", "--dry-run", "--no-store"]).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_only_an_encrypted_backup_has_are_not_dropped_unasked() {
    let mut stage = start(ETCD).await;
    let key = stage.path("key.txt");
    let recipient = write_age_key(&key);
    let store = Agent::with_directory(&stage.path("encrypted"));
    let writer = stage.cluster.client().await;
    put_many(&writer, "stored", 40, 300).await;
    let take = store.with("--encrypt-to", &recipient);
    take.at(&stage.cluster).backup(&["now"]).await.ok();
    put_many(&writer, "later", 1, 10).await;
    writer.maintenance().defragment().await.expect("defragmented");
    stage.lose_pages_with(b"first/");

    let recovery = stage.recovery(&store);
    for has_wal in [true, false] {
        if !has_wal {
            fs::remove_dir_all(stage.data_dir().join("member/wal")).expect("removed");
        }
        let refused = recovery.run(&["recover", "--yes"]).await.fails(7).stderr;
        assert!(refused.contains("--identity-file") && refused.contains("--no-store"), "{refused}");
        assert!(!stage.path("new").exists());
        let with_key = ["recover", "--yes", "--dry-run", "--identity-file", text(&key)];
        let plan = recovery.run(&with_key).await.ok().stdout;
        assert!(!plan.contains("keys changed there"), "{plan}");
    }
}
