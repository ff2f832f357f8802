//! Offline export, hashing and defragmentation of Quorate and etcd data directories.

use crate::lab::{Lab, ctl, ctl_ok, json, quorate};
use std::path::Path;
use std::process::Command;
use testbed::{Member, Printed, Version, programs, reference};

fn write(url: &str, from: usize, count: usize) {
    for n in from..from + count {
        ctl_ok(&["--endpoints", url, "put", &format!("key{n}"), &"v".repeat(200)]);
    }
}

fn live_hash(url: &str) -> i64 {
    let hash = json(&["--endpoints", url, "endpoint", "hashkv"]);
    hash[0]["HashKV"]["hash"].as_i64().unwrap()
}

/// A killed member's export, including its log, must have the hash that the member reported.
fn hash_survives(mut lab: Lab) {
    let dir = &lab.path("m1");
    write(&lab.url, 0, 30);
    let lease = lab.ok(&["lease", "grant", "1000"]);
    let lease = lease.split(' ').nth(1).unwrap();
    lab.ok(&["put", "leased", "1", "--lease", lease]);
    lab.ok(&["del", "key3"]);
    let hash = live_hash(&lab.url);
    lab.cluster.members[0].kill();
    // The last entries may be beyond the commit index that is on disk.
    let saved = &lab.path("saved.db");
    let export = json(&["snapshot", "export", dir, saved]);
    assert_eq!(export["revision"], 33);
    assert_eq!(json(&["hashkv", saved])["hash"], hash);
    // The export only read the directory, so the member restarts with all its data.
    lab.cluster.members[0].restart();
    assert_eq!(live_hash(&lab.url), hash);
}

/// After kill -9, the export contains every acknowledged write.
#[test]
fn a_killed_quorate_member_is_exported_completely() {
    hash_survives(Lab::quorate(1));
}

/// The same for etcd.
#[test]
fn a_killed_etcd_member_is_exported_completely() {
    hash_survives(Lab::etcd(Version::V3_7_4, 1));
}

/// Scripts written for etcd name `member/snap/db`, which a Quorate member does not have.
#[test]
fn the_path_of_etcds_database_stands_for_a_quorate_member() {
    let mut lab = Lab::quorate(1);
    write(&lab.url, 0, 3);
    let hash = live_hash(&lab.url);
    let database = lab.path("m1/member/snap/db");
    let mut restore = Command::new(programs::server());
    restore.args(["restore", &database, "--data-dir", &lab.path("by-server")]);
    Printed::of(&mut restore).assert_fails("stop it");
    lab.cluster.members[0].stop();

    assert_eq!(json(&["hashkv", &database])["hash"], hash);
    assert_eq!(json(&["snapshot", "status", &database])["revision"], 4);
    assert!(ctl_ok(&["du", "--file", &database]).contains("key"));
    ctl_ok(&["snapshot", "export", &database, &lab.path("saved.db")]);
    ctl_ok(&[
        "snapshot",
        "restore",
        &database,
        "--skip-hash-check",
        "--data-dir",
        &lab.path("by-ctl"),
    ]);
    Printed::of(&mut restore).ok();
    for file in ["saved.db", "by-ctl/member/snap/db", "by-server/member/snap/db"] {
        assert_eq!(json(&["hashkv", &lab.path(file)])["hash"], hash, "{file}");
    }
    quorate(&["backup", "verify", "--from-file", &database]).assert_fails("snapshot export");

    // A snapshot that someone has copied there stands for itself.
    lab.cluster.members[0].restart();
    write(&lab.url, 3, 1);
    lab.cluster.members[0].stop();
    assert_ne!(json(&["hashkv", &database])["hash"], hash);
    std::fs::copy(lab.path("saved.db"), &database).unwrap();
    assert_eq!(json(&["hashkv", &database])["hash"], hash);
}

/// An export of a Quorate member restores into every etcd release with the same hash, using etcdutl
/// or `--for-etcd`.
#[test]
fn an_export_restores_into_etcd() {
    let mut lab = Lab::quorate(1);
    write(&lab.url, 0, 20);
    let hash = live_hash(&lab.url);
    lab.cluster.members[0].stop();
    let dir = &lab.path("m1");
    let saved = &lab.path("saved.db");
    ctl_ok(&["snapshot", "export", dir, saved]);
    assert_eq!(json(&["hashkv", dir])["hash"], hash);
    let mut utl = Command::new(reference(Version::V3_7_4, "etcdutl"));
    Printed::of(utl.args(["snapshot", "restore", saved, "--data-dir", &lab.path("restored")])).ok();
    assert_eq!(json(&["hashkv", &lab.path("restored/member/snap/db")])["hash"], hash);
    // Older releases have a different storage version, or none.
    for (release, version) in [("3.7", "3.7.0"), ("3.6", "3.6.0"), ("3.5", ""), ("3.4", "")] {
        let data = &lab.path(release);
        ctl_ok(&["snapshot", "restore", saved, "--for-etcd", release, "--data-dir", data]);
        let database = &format!("{data}/member/snap/db");
        assert_eq!(json(&["snapshot", "status", database])["version"], version);
        assert_eq!(json(&["hashkv", database])["hash"], hash);
    }
    for version in [Version::V3_7_4, Version::V3_5_1, Version::V3_4_23] {
        let (release, _) = version.name().rsplit_once('.').unwrap();
        assert_etcd_boots(version, &lab.dir().join(release), hash);
    }
}

/// etcd boots the restored directory with all verifications on, reports `hash` and accepts writes.
fn assert_etcd_boots(version: Version, data: &Path, hash: i64) {
    if version != Version::V3_4_23 {
        // That release's etcdutl must accept the directory too. 3.4 has no etcdutl.
        let mut utl = Command::new(reference(version, "etcdutl"));
        Printed::of(utl.args(["defrag", "--data-dir"]).arg(data)).ok();
    }
    let mut etcd = Member::new(&reference(version, "etcd"), data, "etcd")
        .with_data_dir(data)
        .without_flag("name")
        .without_flag("initial-advertise-peer-urls")
        .with_flag("logger", "zap")
        .with_variable("ETCD_VERIFY", "all")
        .started();
    assert_eq!(live_hash(&etcd.client_url), hash, "{}", version.name());
    write(&etcd.client_url, 20, 2);
    etcd.stop();
}

/// Offline defragmentation preserves the data, and fails while the member is running.
#[test]
#[ignore = "long"]
fn a_stopped_quorate_member_is_defragmented() {
    let mut lab = Lab::quorate(1);
    write(&lab.url, 0, 60);
    lab.ok(&["compaction", "50"]);
    let hash = live_hash(&lab.url);
    let dir = lab.path("m1");
    let defrag = |timeout: &str| {
        let mut utl = Command::new(programs::standing_in_for("etcdutl"));
        Printed::of(utl.args(["defrag", "--timeout", timeout, "--data-dir", &dir]))
    };
    defrag("200ms").assert_exit(1, "in use: stop the server");
    lab.cluster.members[0].stop();
    defrag("10s").assert_exit(0, "finished defragmenting directory");
    lab.cluster.members[0].restart();
    assert_eq!(live_hash(&lab.url), hash);
}

#[test]
fn a_quorate_directory_is_not_migrated() {
    let mut lab = Lab::quorate(1);
    lab.cluster.members[0].stop();
    let migration = ctl(&["migrate", "--data-dir", &lab.path("m1"), "--target-version", "3.6"]);
    migration.assert_exit(1, "needs no migration");
}
