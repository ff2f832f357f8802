//! A member's database was replaced by one that was restored elsewhere, so its WAL does not continue it. No command
//! may join the two.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Output};

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_client::proto::etcdserverpb::request_op::Request;
use testbed::wait::{Polling, until};
use testbed::{Member, programs};

use crate::damaged_survivor::{ETCD_3_4, ETCD_3_5, keys_in};
use crate::support::{Agent, Cluster, Hook, Keys, Stage, get_all, put_many, text, tool};

const ETCD: &str = "3.7.4";

/// Puts or deletes a key as Kubernetes does, if it still has the revision that was read.
pub async fn compare_and_swap(client: &Client, key: &str, value: Option<&str>) {
    let revision = get_all(client).await.0.get(key.as_bytes()).map_or(0, |(_, revision)| *revision);
    let key = bytes::Bytes::from(key.to_owned());
    let compare = pb::Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    };
    let request = match value.map(|value| value.to_owned().into()) {
        Some(value) => Request::RequestPut(pb::PutRequest { key, value, ..Default::default() }),
        None => Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() }),
    };
    let success = vec![pb::RequestOp { request: Some(request) }];
    let txn = pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() };
    assert!(client.kv().txn(txn).await.expect("a transaction").succeeded);
}

struct Botched {
    version: &'static str,
    stage: Stage,
    at_snapshot: Keys,
    at_end: Keys,
}

impl Botched {
    async fn new(version: &'static str) -> Self {
        let mut stage = Stage::start_with(version, 1, &["--snapshot-count=20"]).await;
        let Stage { cluster, client: writer, store, agent, dir, .. } = &mut stage;
        for number in 0..10 {
            compare_and_swap(writer, &format!("kept{number}"), Some("v1")).await;
            compare_and_swap(writer, &format!("gone{number}"), Some("v1")).await;
            compare_and_swap(writer, &format!("gone{number}"), None).await;
        }
        let at_snapshot = get_all(writer).await.0;
        agent.backup(&["now"]).await.ok();
        let saved = dir.path().join("saved.db");
        store.backup(&["fetch", "latest", text(&saved)]).await.ok();
        for number in 0..10 {
            compare_and_swap(writer, &format!("new{number}"), Some("v1")).await;
            compare_and_swap(writer, &format!("new{number}"), Some("v2")).await;
        }
        let at_end = get_all(writer).await.0;
        cluster.kill(0);

        let restorer = if version == ETCD { "etcdutl" } else { "etcdctl" };
        let mut restore = Command::new(tool(version, restorer));
        restore.args(["snapshot", "restore", "saved.db", "--data-dir", "restored"]);
        testbed::output(restore.current_dir(dir.path())).expect("restored");
        let database = cluster.members[0].data_dir.join("member/snap/db");
        fs::copy(dir.path().join("restored/member/snap/db"), database).expect("copied");
        Self { version, stage, at_snapshot, at_end }
    }

    fn recovery(&self, agent: &Agent) -> Agent {
        let client_urls = format!("m1={}", self.stage.cluster.endpoints());
        self.stage.recovery(agent).with("--client-urls", &client_urls)
    }

    /// Returns the plan, and the keys that the recovered cluster serves.
    async fn recover(&self, agent: &Agent, flag: &str) -> (String, Keys) {
        let hook = Hook::new(self.version);
        let done = agent.run(&["recover", "--yes", flag, "--start-hook", &hook.command()]).await;
        let plan = done.ok().stdout;
        assert!(!plan.contains("Data loss      none"), "{plan}");
        let keys = get_all(&self.stage.cluster.client().await).await.0;
        hook.kill_all();
        for name in ["new", "work"] {
            fs::remove_dir_all(self.stage.path(name)).expect("removed");
        }
        (plan, keys)
    }
}

async fn each_state_is_offered(version: &'static str) {
    let member = Botched::new(version).await;
    let alone = member.recovery(&Agent::default());
    let stored = member.recovery(&member.stage.store);
    for agent in [&alone, &stored] {
        let refused = agent.run(&["recover", "--yes"]).await.fails(7).stderr;
        assert!(refused.contains("--with-wal") && refused.contains("--without-wal"), "{refused}");
        assert!(!member.stage.path("new").exists());
        agent.run(&["recover", "--yes", "--dry-run"]).await.fails(7);
    }
    assert_eq!(member.recover(&alone, "--without-wal").await.1, member.at_snapshot);
    assert_eq!(member.recover(&alone, "--with-wal").await.1, member.at_end);
    let (plan, keys) = member.recover(&stored, "--with-wal").await;
    assert!(plan.contains("Recover from   the backup of"), "{plan}");
    assert_eq!(keys, member.at_end);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swapped_database_is_not_replayed_twice() {
    each_state_is_offered(ETCD).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_swapped_database_of_an_older_etcd_is_not_replayed_twice() {
    for version in [ETCD_3_4, ETCD_3_5] {
        each_state_is_offered(version).await;
    }
}

fn export(data_dir: &Path, file: &Path, flags: &[&str]) -> Output {
    let mut command = Command::new(programs::quorate());
    command.args(["ctl", "snapshot", "export"]).args([data_dir, file]).args(flags);
    command.output().expect("quorate runs")
}

fn assert_needs_salvage(data_dir: &Path, file: &Path, expected: &Keys) {
    let refused = export(data_dir, file, &[]);
    let errors = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && errors.contains("--skip-damaged"), "{errors}");
    assert!(!file.exists());
    assert!(export(data_dir, file, &["--skip-damaged"]).status.success());
    assert_eq!(keys_in(file), *expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swapped_database_is_neither_exported_nor_migrated() {
    let member = Botched::new(ETCD).await;
    let mut server = Member::new(programs::server(), member.stage.dir.path(), "m1")
        .with_data_dir(member.stage.data_dir())
        .process;
    server.start().expect("started");
    until("the server to refuse", Polling::secs(60), async || !server.is_running()).await;
    let log = server.log_text();
    assert!(log.contains("does not continue") && log.contains("quorate recover"), "{log}");
    assert_needs_salvage(
        member.stage.data_dir(),
        &member.stage.path("export.db"),
        &member.at_snapshot,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_does_not_stop_silently_at_a_hole() {
    let mut cluster = Cluster::start(ETCD, 1).await;
    let writer = cluster.client().await;
    put_many(&writer, "early", 30, 1000).await;
    writer.maintenance().defragment().await.expect("flushed");
    put_many(&writer, "late", 3, 10).await;
    let keys = get_all(&writer).await.0;
    cluster.kill(0);
    let data_dir = &cluster.members[0].data_dir;
    let segment = data_dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let segment = fs::File::options().write(true).open(segment).expect("a segment");
    segment.write_all_at(&[0; 4096], 8192).expect("written");
    assert_needs_salvage(data_dir, &data_dir.join("export.db"), &keys);
}

/// No member has saved that the last write is committed.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_keeps_the_last_write_after_all_members_have_crashed() {
    let flags = ["--backend-batch-interval=1h", "--election-timeout=3000"];
    let mut cluster = Cluster::start_with(ETCD, 3, &flags).await;
    put_many(&cluster.client().await, "key", 5, 10).await;
    cluster.kill_all();
    let n_complete = |name: &str, flags: &[&str]| {
        let is_complete = |member: &&Member| {
            let file = member.data_dir.join(name);
            assert!(export(&member.data_dir, &file, flags).status.success());
            keys_in(&file).len() == 5
        };
        cluster.members.iter().filter(is_complete).count()
    };
    let n_by_default = n_complete("default.db", &[]);
    assert!(n_by_default >= 2, "a majority has every acknowledged write");
    assert!(n_complete("committed.db", &["--tail=committed-only"]) < n_by_default);
}
