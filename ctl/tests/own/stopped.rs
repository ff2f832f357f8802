//! Offline export, hashing and defragmentation of Quorate and etcd data directories.

use super::{ctl, ctl_ok, json, start};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testbed::{Cluster, Member, Version, programs, reference};

const LIMIT: Duration = Duration::from_secs(60);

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
fn hash_survives(mut cluster: Cluster, directory: &Path) {
    let url = cluster.client_urls()[0].clone();
    let dir = directory.join("m1");
    let dir = dir.to_str().unwrap();
    write(&url, 0, 30);
    let lease = ctl_ok(&["--endpoints", &url, "lease", "grant", "1000"]);
    let lease = lease.split(' ').nth(1).unwrap();
    ctl_ok(&["--endpoints", &url, "put", "leased", "1", "--lease", lease]);
    ctl_ok(&["--endpoints", &url, "del", "key3"]);
    let hash = live_hash(&url);
    cluster.members[0].process.kill().unwrap();
    // The last entries may be beyond the commit index that is on disk.
    let saved = directory.join("saved.db");
    let saved = saved.to_str().unwrap();
    let export = json(&["snapshot", "export", dir, saved]);
    assert_eq!(export["revision"], 33);
    assert_eq!(json(&["hashkv", saved])["hash"], hash);
    // The export only read the directory, so the member restarts with all its data.
    cluster.members[0].process.start_and_wait(LIMIT).unwrap();
    assert_eq!(live_hash(&url), hash);
}

/// After kill -9, the export contains every acknowledged write.
#[test]
fn a_killed_quorate_member_is_exported_completely() {
    let directory = tempfile::tempdir().unwrap();
    hash_survives(start(directory.path(), 1), directory.path());
}

/// The same for etcd.
#[test]
fn a_killed_etcd_member_is_exported_completely() {
    let directory = tempfile::tempdir().unwrap();
    let program = reference(Version::V3_7_4, "etcd");
    hash_survives(Cluster::launch(&program, directory.path(), 1, &[]), directory.path());
}

/// Scripts written for etcd name `member/snap/db`, which a Quorate member does not have.
#[test]
fn the_path_of_etcds_database_stands_for_a_quorate_member() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let mut cluster = start(directory.path(), 1);
    let url = cluster.client_urls()[0].clone();
    write(&url, 0, 3);
    let hash = live_hash(&url);
    let database = path("m1/member/snap/db");
    let run = |program: &Path, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    let restore = ["restore", &database, "--data-dir", &path("by-server")];
    let (is_success, errors) = run(programs::server(), &restore);
    assert!(!is_success && errors.contains("stop it"), "{errors}");
    cluster.members[0].process.stop(LIMIT).unwrap();

    assert_eq!(json(&["hashkv", &database])["hash"], hash);
    assert_eq!(json(&["snapshot", "status", &database])["revision"], 4);
    assert!(ctl_ok(&["du", "--file", &database]).contains("key"));
    ctl_ok(&["snapshot", "export", &database, &path("saved.db")]);
    ctl_ok(&["snapshot", "restore", &database, "--skip-hash-check", "--data-dir", &path("by-ctl")]);
    let (is_success, errors) = run(programs::server(), &restore);
    assert!(is_success, "{errors}");
    for file in ["saved.db", "by-ctl/member/snap/db", "by-server/member/snap/db"] {
        assert_eq!(json(&["hashkv", &path(file)])["hash"], hash, "{file}");
    }
    let (is_success, errors) =
        run(programs::quorate(), &["backup", "verify", "--from-file", &database]);
    assert!(!is_success && errors.contains("snapshot export"), "{errors}");

    // A snapshot that someone has copied there stands for itself.
    cluster.members[0].process.start_and_wait(LIMIT).unwrap();
    write(&url, 3, 1);
    cluster.members[0].process.stop(LIMIT).unwrap();
    assert_ne!(json(&["hashkv", &database])["hash"], hash);
    std::fs::copy(path("saved.db"), &database).unwrap();
    assert_eq!(json(&["hashkv", &database])["hash"], hash);
}

/// An export of a Quorate member restores into every etcd release with the same hash, using etcdutl
/// or `--for-etcd`.
#[test]
fn an_export_restores_into_etcd() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 1);
    let url = cluster.client_urls()[0].clone();
    write(&url, 0, 20);
    let hash = live_hash(&url);
    cluster.members[0].process.stop(LIMIT).unwrap();
    let (dir, saved) = (directory.path().join("m1"), directory.path().join("saved.db"));
    let (dir, saved) = (dir.to_str().unwrap(), saved.to_str().unwrap());
    ctl_ok(&["snapshot", "export", dir, saved]);
    assert_eq!(json(&["hashkv", dir])["hash"], hash);
    let utl = reference(Version::V3_7_4, "etcdutl");
    let restored = directory.path().join("restored");
    let ran = Command::new(utl)
        .args(["snapshot", "restore", saved, "--data-dir"])
        .arg(&restored)
        .output()
        .unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    let database = restored.join("member/snap/db");
    assert_eq!(json(&["hashkv", database.to_str().unwrap()])["hash"], hash);
    // Older releases have a different storage version, or none.
    for (release, version) in [("3.7", "3.7.0"), ("3.6", "3.6.0"), ("3.5", ""), ("3.4", "")] {
        let restored = directory.path().join(release);
        let data = restored.to_str().unwrap();
        ctl_ok(&["snapshot", "restore", saved, "--for-etcd", release, "--data-dir", data]);
        let database = restored.join("member/snap/db");
        let database = database.to_str().unwrap();
        assert_eq!(json(&["snapshot", "status", database])["version"], version);
        assert_eq!(json(&["hashkv", database])["hash"], hash);
    }
    for version in [Version::V3_7_4, Version::V3_5_1, Version::V3_4_23] {
        let (release, _) = version.name().rsplit_once('.').unwrap();
        assert_etcd_boots(version, &directory.path().join(release), hash);
    }
}

/// etcd boots the restored directory with all verifications on, reports `hash` and accepts writes.
fn assert_etcd_boots(version: Version, data: &Path, hash: i64) {
    if version != Version::V3_4_23 {
        // That release's etcdutl must accept the directory too. 3.4 has no etcdutl.
        let mut utl = Command::new(reference(version, "etcdutl"));
        let ran = utl.args(["defrag", "--data-dir"]).arg(data).output().unwrap();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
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
    etcd.process.stop(LIMIT).unwrap();
}

/// Offline defragmentation preserves the data, and fails while the member is running.
#[test]
#[ignore = "long"]
fn a_stopped_quorate_member_is_defragmented() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 1);
    let url = cluster.client_urls()[0].clone();
    write(&url, 0, 60);
    ctl_ok(&["--endpoints", &url, "compaction", "50"]);
    let hash = live_hash(&url);
    let dir = directory.path().join("m1");
    let link = directory.path().join("etcdutl");
    std::os::unix::fs::symlink(programs::quorate(), &link).unwrap();
    let defrag = |timeout: &str| {
        let mut command = Command::new(&link);
        command.args(["defrag", "--timeout", timeout, "--data-dir"]).arg(&dir).output().unwrap()
    };
    let refused = defrag("200ms");
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1));
    assert!(text.contains("in use: stop the server"), "{text}");
    cluster.members[0].process.stop(LIMIT).unwrap();
    let done = defrag("10s");
    let text = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{text}");
    assert!(text.contains("finished defragmenting directory"), "{text}");
    cluster.members[0].process.start_and_wait(LIMIT).unwrap();
    assert_eq!(live_hash(&url), hash);
}

#[test]
fn a_quorate_directory_is_not_migrated() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 1);
    cluster.members[0].process.stop(LIMIT).unwrap();
    let dir = directory.path().join("m1");
    let output = ctl(&["migrate", "--data-dir", dir.to_str().unwrap(), "--target-version", "3.6"]);
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(text.contains("needs no migration"), "{text}");
}
