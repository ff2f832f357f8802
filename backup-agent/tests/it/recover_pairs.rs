//! Joins every database of several generated histories to every log. A result must be a state that existed, and a
//! member's own pair must never be refused.
//!
//! `QUORATE_PAIRS_SEED` repeats a run.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::datadir::{DataDir, TailPolicy};
use quorate_etcd_files::rescue::MemberLog;
use quorate_storage::{StoppedError, StoppedMember};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use testbed::wait::{Polling, until};

use crate::damaged_survivor::{ETCD_3_4, ETCD_3_5, export, keys_in, restore};
use crate::recover_mismatch::compare_and_swap;
use crate::support::{
    Cluster, Hook, Keys, QUORATE, client, compact_all, delete, free_ports, get_all, put,
    put_leased, temp_dir,
};

/// A copy of a data directory, and the keys that its member had.
struct Copy {
    dir: PathBuf,
    keys: Keys,
    history: u32,
}

/// One member that lives through several histories. All of those that begin alike have the same IDs.
struct Generator {
    version: &'static str,
    cluster: Cluster,
    dir: tempfile::TempDir,
    rng: StdRng,
    n_values: u32,
    history: u32,
    crashed: Vec<Copy>,
    restored: Vec<Copy>,
}

impl Generator {
    async fn new(version: &'static str, seed: u64) -> Self {
        Self {
            version,
            cluster: Cluster::start_with(version, 1, &["--snapshot-count=10"]).await,
            dir: temp_dir(),
            rng: StdRng::seed_from_u64(seed),
            n_values: 0,
            history: 0,
            crashed: Vec::new(),
            restored: Vec::new(),
        }
    }

    async fn update(&mut self, client: &Client, key: &str) {
        self.n_values += 1;
        compare_and_swap(client, key, Some(&format!("value {}", self.n_values))).await;
    }

    async fn act(&mut self, client: &Client) {
        let key = format!("key{}", self.rng.random_range(0..6));
        match self.rng.random_range(0..12) {
            0..=4 => self.update(client, &key).await,
            5 | 6 => compare_and_swap(client, &key, None).await,
            7 => {
                self.n_values += 1;
                put(client, &key, &format!("value {}", self.n_values)).await;
            }
            8 => {
                let lease = client.lease().grant(3600, 0).await.expect("a lease").id;
                put_leased(client, &key, "", lease).await;
                client.lease().revoke(lease).await.expect("revoked");
            }
            9 => {
                let revision = get_all(client).await.1;
                // It fails if nothing was written since the last one, which is an entry too.
                let _ =
                    client.kv().compact(pb::CompactionRequest { revision, physical: true }).await;
            }
            _ => self.defragment(client).await,
        }
    }

    /// If etcd 3.5.1 crashes after this and is restarted, it applies its last writes twice. So it gets here
    /// only in the last life of a history.
    async fn defragment(&self, client: &Client) {
        if self.version != ETCD_3_5 || self.crashed.len() % 2 == 1 {
            client.maintenance().defragment().await.expect("defragmented");
        }
    }

    /// A restored database that has none of the log's writes looks like any other.
    async fn save(&self, client: &Client) {
        if self.version == QUORATE {
            client.maintenance().defragment().await.expect("defragmented");
        } else {
            client.maintenance().hash().await.expect("a hash");
        }
    }

    async fn live_and_crash(&mut self) {
        let client = self.cluster.client().await;
        for _ in 0..2 {
            self.update(&client, "leader").await;
        }
        if self.crashed.len() >= 4 {
            self.save(&client).await;
        }
        for _ in 0..self.rng.random_range(0..25) {
            self.act(&client).await;
        }
        if self.crashed.len() % 4 == 1 {
            self.update(&client, "last").await;
            self.defragment(&client).await;
        }
        self.crash(&client).await;
    }

    /// Keeps both the files and their restored snapshot.
    async fn crash(&mut self, client: &Client) {
        let keys = get_all(client).await.0;
        self.cluster.kill(0);
        let number = self.crashed.len();
        let dir = self.dir.path().join(format!("crashed-{number}"));
        copy(&self.cluster.members[0].data_dir, &dir);
        let file = dir.with_extension("db");
        export(&dir, None, &file).expect("an export");
        self.crashed.push(Copy { dir, keys: keys.clone(), history: self.history });
        let dir = self.dir.path().join(format!("restored-{number}"));
        restore(&file, &dir, &self.cluster.members[0].peer_url);
        self.restored.push(Copy { dir, keys, history: self.history });
    }

    /// Continues from the restored snapshot of a crash, or from nothing.
    async fn begin_history(&mut self, restored: Option<usize>) {
        self.history += 1;
        let data_dir = &self.cluster.members[0].data_dir;
        fs::remove_dir_all(data_dir).expect("wiped");
        restored.iter().for_each(|number| copy(&self.restored[*number].dir, data_dir));
        self.cluster.restart(0).await;
    }

    async fn generate(&mut self) {
        self.live_and_crash().await;
        for restored in [None, Some(0), Some(2)] {
            self.cluster.restart(0).await;
            self.live_and_crash().await;
            self.begin_history(restored).await;
            self.live_and_crash().await;
        }
    }

    /// A data directory with the database of one copy, and the other files of another.
    fn pair(&self, database: &Copy, log: &Copy) -> PathBuf {
        let root = self.dir.path().join("pair");
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(root.join("member")).expect("a directory");
        symlink(log.dir.join("member/wal"), root.join("member/wal")).expect("a link");
        if self.version == QUORATE {
            copy(&database.dir.join("member/snap"), &root.join("member/snap"));
        } else {
            copy(&log.dir.join("member/snap"), &root.join("member/snap"));
            copy(&database.dir.join("member/snap/db"), &root.join("member/snap/db"));
        }
        root
    }

    /// Returns whether the pair was joined.
    fn check(&self, database: &Copy, log: &Copy) -> bool {
        let case = format!("{}: {:?} with the log of {:?}", self.version, database.dir, log.dir);
        let root = self.pair(database, log);
        let file = root.join("salvaged.db");
        let strict_file = root.join("strict.db");
        let strict =
            StoppedMember::new(&root, None, None).export(TailPolicy::KeepTail, &strict_file);
        let is_refused = matches!(strict, Err(StoppedError::Files(FileError::Mismatch { .. })));
        let salvaged = match export(&root, None, &file) {
            // A database that was never saved is no state.
            Err(error) if is_refused && database.dir != log.dir => {
                assert!(error.to_string().contains("nothing can be recovered"), "{case}: {error}");
                return false;
            }
            salvaged => salvaged.expect(&case),
        };
        let is_joined = salvaged.findings.missing.is_empty() && salvaged.lost.is_none();
        assert!(is_joined || database.dir != log.dir, "{case}: {:?}", salvaged.findings);
        let expected = if is_joined { log.keys.clone() } else { self.keys_of_database(database) };
        // etcd 3.5.1 can save writes without their index, which hides that a database is ahead of the log.
        let may_be_ahead = self.version == ETCD_3_5 && database.history == log.history;
        let is_ahead = may_be_ahead && is_joined && keys_in(&file) == database.keys;
        let expected = if is_ahead { database.keys.clone() } else { expected };
        assert_eq!(keys_in(&file), expected, "{case}");
        if is_refused {
            assert!(!is_joined, "{case}");
        } else {
            strict.expect(&case);
            assert_eq!(keys_in(&strict_file), expected, "{case}");
        }
        is_joined
    }

    /// What the database has without any log.
    fn keys_of_database(&self, database: &Copy) -> Keys {
        let root = self.dir.path().join("alone");
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(root.join("member")).expect("a directory");
        copy(&database.dir.join("member/snap"), &root.join("member/snap"));
        let file = root.join("alone.db");
        // A database that was never saved has no keys.
        export(&root, None, &file).map(|_| keys_in(&file)).unwrap_or_default()
    }

    /// Uses the snapshot of a crash as a backup. Returns whether the log was applied to it.
    fn check_backup(&self, backup: &Copy, log: &Copy) -> bool {
        let file = self.dir.path().join("joined.db");
        let _ = fs::remove_file(&file);
        let member = MemberLog::read(&DataDir::new(&log.dir, None)).expect("a log");
        let Ok(joined) = member.join(&backup.dir.with_extension("db"), false) else { return false };
        joined.export(TailPolicy::KeepTail, false, &file).expect("an export");
        assert_eq!(keys_in(&file), log.keys, "{:?} with the log of {:?}", backup.dir, log.dir);
        true
    }
}

fn copy(from: &Path, to: &Path) {
    let mut command = Command::new("cp");
    testbed::output(command.args(["-rT", "--sparse=always"]).args([from, to])).expect("copied");
}

async fn generated_pairs(version: &'static str, first_seed: u64) {
    let given =
        std::env::var("QUORATE_PAIRS_SEED").ok().map(|seed| seed.parse().expect("a number"));
    let first = given.unwrap_or(first_seed);
    for seed in first..first + testbed::thorough(1, 4) {
        println!("QUORATE_PAIRS_SEED={seed}");
        let mut generator = Generator::new(version, seed).await;
        generator.generate().await;
        let (mut n_joined, mut n_apart, mut n_backups) = (0, 0, 0);
        for log in &generator.crashed {
            for database in generator.crashed.iter().chain(&generator.restored) {
                *if generator.check(database, log) { &mut n_joined } else { &mut n_apart } += 1;
            }
            let backups = generator.crashed.iter();
            n_backups += backups.filter(|backup| generator.check_backup(backup, log)).count();
        }
        println!(
            "{version}: {n_joined} joined, {n_apart} kept apart, {n_backups} backups continued"
        );
        assert!(n_joined > generator.crashed.len() && n_apart > n_joined && n_backups > 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn pairs_of_etcd_3_4_give_only_real_states() {
    generated_pairs(ETCD_3_4, 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn pairs_of_etcd_3_5_give_only_real_states() {
    generated_pairs(ETCD_3_5, 200).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn pairs_of_etcd_3_6_give_only_real_states() {
    generated_pairs("3.6.18", 300).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn pairs_of_etcd_3_7_give_only_real_states() {
    generated_pairs("3.7.4", 400).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn pairs_of_quorate_give_only_real_states() {
    generated_pairs(QUORATE, 500).await;
}

/// The log of a restored leader lacks the first keys, so a new member gets a snapshot.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_snapshot_from_the_leader_is_the_members_own_database() {
    for version in [ETCD_3_4, ETCD_3_5, "3.6.18", "3.7.4", QUORATE] {
        let mut generator = Generator::new(version, 1).await;
        generator.live_and_crash().await;
        generator.begin_history(Some(0)).await;
        let writer = generator.cluster.client().await;
        let [url, peer_url] = free_ports().map(|port| format!("http://127.0.0.1:{port}"));
        writer.cluster().member_add_learner(vec![peer_url.clone()]).await.expect("added");
        let members = format!("{},learner={peer_url}", generator.cluster.initial_cluster());
        let learner = Hook::new(version);
        for n_writes in [0, 3] {
            learner.start("learner", &url, &peer_url, &members);
            for _ in 0..n_writes {
                generator.update(&writer, "leader").await;
            }
            let (keys, revision) = get_all(&writer).await;
            let follower = client(&url).await;
            until("the learner to catch up", Polling::secs(60).every_ms(20), async || {
                let status = follower.maintenance().status().await;
                status.is_ok_and(|status| status.header.is_some_and(|it| it.revision == revision))
            })
            .await;
            learner.kill_all();
            let member = StoppedMember::new(&learner.data_dir("learner"), None, None);
            let file = generator.dir.path().join(format!("learner-{n_writes}.db"));
            member.export(TailPolicy::KeepTail, &file).expect("a proven pair");
            assert_eq!(keys_in(&file), keys, "{version}");
            let file = file.with_extension("salvaged");
            let salvaged = export(&learner.data_dir("learner"), None, &file).expect("an export");
            assert!(salvaged.findings.missing.is_empty(), "{version}: {salvaged:?}");
        }
    }
}

/// What a cluster does after its restore. Each of these writes fails on the other cluster's database.
#[derive(Clone, Copy, Debug)]
enum Writes {
    Updates,
    Creations,
    Deletions,
}

/// Two clusters are restored with the same flags, make three writes and compact at the same revision.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_hides_the_logs_writes_is_not_joined() {
    let mut generator = Generator::new("3.7.4", 1).await;
    let first = generator.cluster.client().await;
    for key in ["old0", "old1", "old2"] {
        generator.update(&first, key).await;
    }
    generator.crash(&first).await;
    for writes in [Writes::Updates, Writes::Creations, Writes::Deletions] {
        for is_foreign in [false, true] {
            generator.begin_history(Some(0)).await;
            let writer = generator.cluster.client().await;
            for number in 0..3 {
                let key = match writes {
                    Writes::Updates => "old0".to_owned(),
                    Writes::Creations => format!("new{number}"),
                    Writes::Deletions => format!("old{number}"),
                };
                if matches!(writes, Writes::Deletions) && !is_foreign {
                    compare_and_swap(&writer, &key, None).await;
                } else {
                    generator.update(&writer, &key).await;
                }
            }
            compact_all(&writer).await;
            generator.save(&writer).await;
            generator.crash(&writer).await;
        }
        let [.., own, foreign] = &generator.crashed[..] else { panic!("two crashes") };
        assert!(generator.check(own, own), "{writes:?}");
        assert!(!generator.check(foreign, own), "{writes:?}");
    }
}

/// Only the newest revisions are compared at first, and here they are all deletions.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_member_is_joined_after_many_deletions() {
    let mut generator = Generator::new("3.7.4", 1).await;
    generator.live_and_crash().await;
    generator.begin_history(Some(0)).await;
    let writer = generator.cluster.client().await;
    generator.update(&writer, "leader").await;
    generator.update(&writer, "leader").await;
    // With values of this size, about 12 revisions are compared.
    let value = "x".repeat(1 << 20);
    for _ in 0..40 {
        put(&writer, "large", &value).await;
    }
    let keys = Vec::from_iter((0..40).map(|number| format!("gone{number}")));

    for key in &keys {
        put(&writer, key, "").await;
    }
    generator.save(&writer).await;
    for key in &keys {
        delete(&writer, key).await;
    }
    generator.crash(&writer).await;
    assert!(generator.check(&generator.crashed[1], &generator.crashed[1]));
}

/// Until a restored member has saved a write, its database looks like that of any other restore.
#[tokio::test(flavor = "multi_thread")]
async fn the_unsaved_first_writes_after_a_restore_are_reported_as_lost() {
    let mut generator = Generator::new("3.7.4", 1).await;
    generator.live_and_crash().await;
    generator.begin_history(Some(0)).await;
    let writer = generator.cluster.client().await;
    generator.update(&writer, "leader").await;
    generator.save(&writer).await;
    generator.crash(&writer).await;
    assert!(!generator.check(&generator.restored[0], &generator.crashed[1]));
}
