//! `snapshot export --skip-damaged` saves everything but the damaged revisions, and names each key that may be wrong.

use crate::lab::{Lab, command, ctl, json};
use std::fs;
use testbed::{Printed, programs};

const VALUES: &str = "m1/member/snap/state/000001.values";

/// A member that commits its database only when it compacts, so that later writes are only in its log.
fn start() -> Lab {
    Lab::start(programs::server(), 1, &["--backend-batch-interval=1h"])
}

impl Lab {
    fn commit(&self) {
        self.ok(&["compaction", "--physical", "1"]);
    }

    /// Puts a key if its revision is as expected, as Kubernetes does.
    fn update(&self, key: &str, revision: i64, value: &str) {
        let script = format!("mod(\"{key}\") = \"{revision}\"\n\nput {key} {value}\n\n\n");
        let output =
            Printed::with_input(&mut command(&["ctl", &self.endpoint(), "txn"]), script.as_bytes());
        assert!(output.stdout.starts_with("SUCCESS"), "{output:?}");
    }

    /// Kills the member, and calls `damage` with its value log and the position of the last `marker` in it.
    fn crash(&mut self, marker: &str, damage: impl FnOnce(&mut Vec<u8>, usize)) {
        self.cluster.members[0].kill();
        let mut values = fs::read(self.path(VALUES)).unwrap();
        let position = values.windows(marker.len()).rposition(|bytes| bytes == marker.as_bytes());
        damage(&mut values, position.unwrap());
        fs::write(self.path(VALUES), values).unwrap();
    }

    /// Like [`Lab::crash`], but also damages the marker in the log, which could replace the value.
    fn lose(&mut self, marker: &str, damage: impl FnOnce(&mut Vec<u8>, usize)) {
        self.crash(marker, damage);
        let path = self.path("m1/member/wal/0000000000000000-0000000000000000.wal");
        let mut log = fs::read(&path).unwrap();
        let position = log.windows(marker.len()).position(|bytes| bytes == marker.as_bytes());
        log[position.unwrap()] ^= 1;
        fs::write(path, log).unwrap();
    }

    fn export(&self, flags: &[&str]) -> Printed {
        let export = ["snapshot", "export", &self.path("m1"), &self.path("saved.db")];
        ctl(&[&export[..], flags].concat())
    }

    /// Returns the messages, and the snapshot's revision and number of keys.
    fn salvage(&self) -> (String, (i64, i64)) {
        let export = self.export(&["--skip-damaged"]);
        assert_eq!(export.code, Some(0), "{export:?}");
        let status = json(&["snapshot", "status", &self.path("saved.db")]);
        (
            export.stderr,
            (status["revision"].as_i64().unwrap(), status["totalKey"].as_i64().unwrap()),
        )
    }
}

#[test]
fn the_log_replaces_a_damaged_value() {
    let mut member = start();
    member.ok(&["put", "intact", "1"]);
    member.ok(&["put", "victim", "rotting"]);
    member.commit();
    member.crash("rotting", |values, position| values[position] ^= 1);

    let refusal = member.export(&[]);
    refusal.assert_fails("revision 3");
    refusal.assert_fails("--skip-damaged");
    assert!(!member.dir().join("saved.db").exists());
    let (messages, saved) = member.salvage();
    assert!(messages.contains("left no gap"), "{messages}");
    assert_eq!(saved, (3, 2));
}

#[test]
fn damage_to_the_newest_revision_does_not_affect_later_transactions() {
    let mut member = start();
    member.ok(&["put", "intact", "1"]);
    member.ok(&["put", "victim", "rotting"]);
    member.commit();
    for revision in [0, 4, 5] {
        member.update("unrelated", revision, "1");
    }
    member.lose("rotting", |values, position| values[position] ^= 1);

    let (messages, saved) = member.salvage();
    assert!(messages.contains("victim") && !messages.contains("unrelated"), "{messages}");
    assert_eq!(saved, (6, 2));
}

#[test]
fn writes_that_are_lost_in_the_replay_are_listed() {
    let mut member = start();
    member.ok(&["put", "victim", "rotting"]);
    member.commit();
    member.update("victim", 2, "new");
    member.update("unrelated", 0, "1");
    member.update("unrelated", 4, "2");
    member.lose("rotting", |values, position| values[position] ^= 1);
    let (messages, _) = member.salvage();
    let lost = messages.lines().filter(|line| line.contains("may have succeeded"));
    let lost: Vec<_> = lost.collect();
    assert!(lost.len() == 2 && lost[0].contains("unrelated"), "{messages}");
}

#[test]
fn a_lock_does_not_outlive_its_lease() {
    let mut member = start();
    let granted = member.ok(&["lease", "grant", "1000"]);
    let lease = granted.split(' ').nth(1).unwrap();
    member.ok(&["put", "/lock/holder", "", "--lease", lease]);
    member.ok(&["lease", "revoke", lease]);
    member.commit();
    member.lose("/lock/holder", |values, position| values[position] ^= 1);
    let (messages, (_, n_keys)) = member.salvage();
    assert!(messages.contains("lease no longer exists"), "{messages}");
    assert_eq!(n_keys, 0);
}

#[test]
fn a_truncated_value_log_is_salvaged() {
    let mut member = start();
    member.ok(&["put", "intact", "1"]);
    member.ok(&["put", "victim", "cut off"]);
    member.commit();
    member.lose("cut off", Vec::truncate);
    let (messages, saved) = member.salvage();
    assert!(messages.contains("victim"), "{messages}");
    assert_eq!(saved, (2, 1));
}
