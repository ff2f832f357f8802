//! Plants the faults of `docs/adr/0022-one-pass.md` that concern a backup, a restore or a drill.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_backup::format::manifest::{Manifest, SnapshotFacts};
use quorate_backup::system::file_hash::hash_file;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::snapfile::append_digest;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{
    Agent, Cluster, FaultyS3Proxy, ProxyFault, Running, S3Server, put_many, server_binary,
    temp_dir, text,
};

const ETCD: &str = "3.6.18";
const DAMAGED: i32 = 3;
const NOT_FOUND: i32 = 4;
const PAGE_BYTES: usize = 4096;
/// Begins the keys that are written first, whose page etcd does not touch again.
const EARLY: &str = "early-key";

async fn filled_cluster() -> Cluster {
    let cluster = Cluster::start_with(ETCD, 1, &["--backend-batch-limit=1"]).await;
    let live = cluster.client().await;
    put_many(&live, EARLY, 1, 1000).await;
    put_many(&live, "later", 20, 1000).await;
    cluster
}

/// Invalidates the header of every page that has an early key.
fn damage_pages(database: &Path) {
    let bytes = fs::read(database).expect("a database");
    let file = fs::File::options().write(true).open(database).expect("opened");
    let has_key = |page: &[u8]| page.windows(EARLY.len()).any(|it| it == EARLY.as_bytes());
    for (number, _) in bytes.chunks(PAGE_BYTES).enumerate().filter(|(_, page)| has_key(page)) {
        file.write_all_at(&[0xff; 12], (number * PAGE_BYTES) as u64).expect("written");
    }
}

async fn assert_no_backup(agent: &Agent) {
    let listed = agent.list().await;
    assert_eq!(listed["backups"], serde_json::json!([]), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_source_gets_no_manifest() {
    let cluster = filled_cluster().await;
    damage_pages(&cluster.members[0].data_dir.join("member/snap/db"));
    let store = temp_dir();
    let agent = Agent::with_directory(store.path());
    agent.at(&cluster).backup(&["now"]).await.fails(DAMAGED);
    assert_no_backup(&agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_returns_other_bytes_gets_no_manifest() {
    let cluster = filled_cluster().await;
    let server = S3Server::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    proxy.set(ProxyFault::Rewrite(|head, _| {
        let is_download = head.starts_with("GET") && head.contains(".snapshot.db");
        is_download.then(|| "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nother".to_owned())
    }));
    let agent = Agent::with_s3_at(&proxy.url, "b");
    let output = agent.at(&cluster).backup(&["now"]).await;
    output.fails_with(DAMAGED, "reads back with");
    assert_no_backup(&agent).await;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    FlippedBit,
    Truncated,
    /// The object of another backup, which is intact.
    OtherObject,
    WrongRevision,
    WrongHashKv,
    /// The manifest has the hash of the damaged file, which no backup of ours would write.
    DamagedPage,
}

/// A directory store with one backup.
struct Stored {
    directory: TempDir,
    manifest: Value,
}

impl Stored {
    async fn take(cluster: &Cluster, compression: &str) -> Self {
        let directory = temp_dir();
        let agent =
            Agent::with_directory(directory.path()).at(cluster).with("--compression", compression);
        let manifest = agent.back_up().await;
        Self { directory, manifest }
    }

    fn object(&self) -> PathBuf {
        self.directory.path().join(self.manifest["snapshot"]["object"].as_str().expect("a name"))
    }

    fn is_size_right(&self) -> bool {
        let snapshot = &self.manifest["snapshot"];
        let size = snapshot["stored"]["size_bytes"].as_u64().or(snapshot["size_bytes"].as_u64());
        size == Some(self.object().metadata().expect("an object").len())
    }

    fn change_manifest(&self, change: impl FnOnce(&mut SnapshotFacts)) {
        let name = format!("{}.manifest.json", self.manifest["id"].as_str().expect("an ID"));
        let path = self.object().with_file_name(&name);
        let mut manifest =
            Manifest::decode(&name, &fs::read(&path).expect("read")).expect("a manifest");
        change(&mut manifest.snapshot);
        fs::write(path, manifest.encode()).expect("written");
    }

    async fn plant(&self, fault: Fault, other: &Stored) {
        let object = self.object();
        let mut bytes = fs::read(&object).expect("an object");
        let middle = bytes.len() / 2;
        match fault {
            Fault::FlippedBit => bytes[middle] ^= 1,
            Fault::Truncated => bytes.truncate(middle),
            Fault::OtherObject => bytes = fs::read(other.object()).expect("an object"),
            Fault::WrongRevision => self.change_manifest(|facts| facts.revision += 1),
            Fault::WrongHashKv => self.change_manifest(|facts| facts.hash_kv ^= 1),
            Fault::DamagedPage => bytes.truncate(bytes.len() / PAGE_BYTES * PAGE_BYTES),
        }
        fs::write(&object, bytes).expect("written");
        if fault == Fault::DamagedPage {
            damage_pages(&object);
            append_digest(&*OsDisk.open(&object).expect("opened")).expect("a digest");
            let (_, sha256) = hash_file(&object).await.expect("a hash");
            self.change_manifest(|facts| facts.sha256 = sha256);
        }
    }

    /// Runs a command on a copy of the store, because finding damage marks the backup.
    async fn assert_rejected(&self, command: &[&str], case: &str) {
        let work = temp_dir();
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(self.directory.path()).arg(work.path().join("store"));
        assert!(copy.status().expect("cp").success());
        let mut agent = Agent::with_directory(&work.path().join("store"));
        let data_dir = work.path().join("data");
        if command[1] == "restore" {
            agent = agent.with("--data-dir", text(&data_dir));
        }
        let id = self.manifest["id"].as_str().expect("an ID");
        let output = agent.run(&[command, &[id]].concat()).await;
        // A size that differs from the manifest's is noticed in the listing.
        let expected = if self.is_size_right() { DAMAGED } else { NOT_FOUND };
        assert_eq!(output.code, expected, "{case}, {command:?}: {}", output.stderr);
        assert!(!data_dir.exists(), "{case}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_fault_in_a_stored_backup_is_caught() {
    let cluster = filled_cluster().await;
    let server = server_binary(ETCD);
    for compression in ["none", "zstd"] {
        let other = Stored::take(&cluster, compression).await;
        put_many(&cluster.client().await, compression, 1, 10).await;
        for (fault, stops_restore) in [
            (Fault::FlippedBit, true),
            (Fault::Truncated, true),
            (Fault::OtherObject, true),
            (Fault::WrongRevision, true),
            (Fault::WrongHashKv, false),
            (Fault::DamagedPage, false),
        ] {
            if fault == Fault::DamagedPage && compression != "none" {
                continue;
            }
            let stored = Stored::take(&cluster, compression).await;
            stored.plant(fault, &other).await;
            let case = format!("{fault:?} with {compression}");
            stored.assert_rejected(&["backup", "verify"], &case).await;
            stored
                .assert_rejected(&["backup", "drill", "--server-binary", text(&server)], &case)
                .await;
            if !stops_restore {
                // Once a backup is marked as damaged, a restore checks everything.
                let agent = Agent::with_directory(stored.directory.path());
                agent.backup(&["verify", "latest"]).await.fails(DAMAGED);
            }
            stored.assert_rejected(&["backup", "restore"], &case).await;
        }
    }
}

/// Only one rename makes the directory a member's. By then, all of its files must be on the disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_power_loss_leaves_a_whole_restore_or_none() {
    let cluster = filled_cluster().await;
    let work = temp_dir();
    let agent = Agent::with_directory(&work.path().join("store"));
    let _recorder = Running::recorder(&agent.at(&cluster), "1s");
    agent.wait_for_backups(1).await;
    let last = put_many(&cluster.client().await, "recorded", 5, 1000).await;
    agent.wait_recorded(last).await;
    for revision in [last - 5, last] {
        let data_dir = work.path().join(revision.to_string());
        let restore = agent.with("--data-dir", text(&data_dir));
        let trace = work.path().join("trace");
        let strace =
            ["strace", "-fyo", text(&trace), "-e", "trace=/write|sync|rename|truncate|copy_file"];
        let mut strace = restore
            .command_under(&strace, &["backup", "restore", "--revision", &revision.to_string()]);
        assert!(strace.status().expect("strace").success());
        let unsynced = unsynced_at_publication(&fs::read_to_string(trace).expect("a trace"));
        assert_eq!(unsynced, Some(BTreeSet::new()), "revision {revision}");
    }
}

/// The written files in `member.tmp` that are not synced when it is renamed. `None` unless the database was among those written.
fn unsynced_at_publication(trace: &str) -> Option<BTreeSet<String>> {
    let mut unsynced = BTreeSet::new();
    let mut has_database = false;
    for line in trace.lines() {
        let Some((call, arguments)) = line.split_once('(') else { continue };
        if call.contains("rename") && arguments.contains("member.tmp\",") {
            return has_database.then_some(unsynced);
        }
        let path = arguments.split(['<', '>']).nth(1).unwrap_or_default();
        if !path.contains("member.tmp/") || path.contains("/scratch/") {
            continue;
        }
        if call.contains("sync") {
            unsynced.remove(path);
        } else {
            has_database |= path.ends_with("snap/db");
            unsynced.insert(path.to_owned());
        }
    }
    None
}
