//! A complete CORRUPT recovery from the alarms screen, on real etcd.

use std::path::Path;

use testbed::temporary::{Cluster, Setup};
use testbed::{Version, reference};

use crate::actions::{open, quit, type_the_name, wait_for_end};
use crate::scene::etcdctl;

const INTACT_VALUE: &str = "a-sound-value-that-is-nowhere-else";

/// Changes only the marked value in a stopped member's database file.
fn damage(member: &Path) {
    let file = member.join("member/snap/db");
    let mut bytes = std::fs::read(&file).expect("the database");
    let intact = INTACT_VALUE.as_bytes();
    let found: Vec<usize> =
        (0..bytes.len() - intact.len()).filter(|at| bytes[*at..].starts_with(intact)).collect();
    assert!(!found.is_empty(), "the value is in the file");
    found.iter().for_each(|at| bytes[*at] = b'A');
    std::fs::write(&file, bytes).expect("the database");
}

/// The corrupt member is shown, identified by its hash, and replaced by an empty one with the same name. The alarm is
/// disarmed once all hashes agree.
#[test]
#[ignore = "long"]
fn corrupt_alarm_recovery() {
    let server = reference(Version::V3_7_4, "etcd");
    let flags = vec!["--corrupt-check-time=1s".to_owned()];
    let mut cluster = Cluster::start_as(Setup { server: server.clone(), n_members: 3, flags });
    let put = |cluster: &Cluster, key, value| etcdctl(&cluster.endpoint(0), &["put", key, value]);
    assert_eq!(put(&cluster, "marked", INTACT_VALUE), "OK\n");
    // The write does not wait for n3. A linearizable read on n3 does.
    let value_on_n3 = etcdctl(&cluster.endpoint(2), &["get", "--print-value-only", "marked"]);
    assert_eq!(value_on_n3.trim(), INTACT_VALUE);
    cluster.stop(2);
    damage(&cluster.dir().join("n3"));
    cluster.restart(2);
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    // The alarm can arrive before the member list, without which the repair is not offered.
    terminal.wait_for_all(&["CORRUPT", " of 3 alive"]);
    terminal.press_for("8", "› alarms");
    terminal.press_for("Enter", "Plan: replace corrupt member n3");
    type_the_name(&terminal);
    terminal.wait_for("needs you");
    terminal.press("c");
    let line = terminal.copied("--initial-cluster=");
    let value = |flag: &str| {
        let (_, value) = line.split_once(flag).expect("the start command has the flag");
        value.split([' ', '\'']).next().unwrap_or_default().to_owned()
    };
    let (initial, peer) = (value("--initial-cluster="), value("--initial-advertise-peer-urls="));
    // A removed etcd member exits automatically, and its data is no longer usable.
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.dir().join("n3")).expect("the old data");
    cluster.join(&server, "n3", &peer, &initial);
    wait_for_end(&terminal);
    terminal.wait_for("and disarm the alarm: done");
    terminal.press_for("Escape", "no active alarms");
    assert_eq!(put(&cluster, "after", "works"), "OK\n", "writes are still rejected");
    quit(&terminal);
}
