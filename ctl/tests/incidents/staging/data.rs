//! Members whose data differs.

use std::time::Duration;

use crate::lab::{Lab, Server, eventually};

/// Restores `m1` and `m2` from the snapshot `new.db`, and `m3` from `old.db`, as one cluster.
fn restore_unequally(lab: &mut Lab, flags: &[&str]) {
    lab.members.clear();
    let mut flags = flags.to_vec();
    if lab.server == Server::Quorate {
        // Without this setting, m3 would notice the difference and refuse to start.
        flags.push("--feature-gates=InitialCorruptCheck=false");
    }
    lab.lay_out(3, "http", &flags);
    let tool = if lab.server == Server::Quorate { "quorate ctl" } else { "etcdutl" };
    for (member, file) in lab.members.iter().zip(["new.db", "new.db", "old.db"]) {
        let (name, initial, peer_url) = (&member.name, lab.initial_cluster(), &member.peer_url);
        lab.shell(&format!(
            "rm -rf {name} && {tool} snapshot restore {file} --name {name} --data-dir {name} \
             --initial-cluster {initial} --initial-advertise-peer-urls {peer_url}"
        ));
    }
    lab.start_all();
}

fn save(lab: &Lab, colour: &str, file: &str) {
    lab.put("/colour", colour.into()).unwrap();
    lab.run_all(&[&format!("snapshot save {file}")]);
}

/// `m3` lacks the last revision. Its hash equals the others' at every revision that it has.
pub fn older_snapshot(lab: &mut Lab) {
    lab.cluster(1, &[]);
    save(lab, "red", "old.db");
    save(lab, "green", "new.db");
    restore_unequally(lab, &[]);
    lab.elect(0);
}

/// Writes never pause, and the other members have compacted the revisions that `m3` is at.
pub fn older_snapshot_under_load(lab: &mut Lab) {
    lab.cluster(1, &[]);
    save(lab, "red", "old.db");
    lab.put_many(1000, "/colour", &[]);
    lab.run_all(&["compaction 1000"]);
    save(lab, "green", "new.db");
    restore_unequally(lab, &[]);
    lab.elect(0);
    super::load::ordinary_traffic(lab, Duration::from_millis(100));
}

/// All members have the same revision, so only their hashes differ.
fn different_value(lab: &mut Lab, flags: &[&str]) {
    for (colour, file) in [("red", "old.db"), ("green", "new.db")] {
        lab.members.clear();
        lab.shell("rm -rf m1");
        lab.cluster(1, &[]);
        save(lab, colour, file);
    }
    restore_unequally(lab, flags);
}

pub fn divergent_leader(lab: &mut Lab) {
    different_value(lab, &[]);
    lab.elect(2);
}

/// The servers' own periodic check finds the difference. `m3` leads, so etcd's alarm blames another member, or
/// on 3.5.1 no member at all.
pub fn corrupt_alarm(lab: &mut Lab) {
    let flag = match lab.server {
        Server::Etcd35 => "--experimental-corrupt-check-time=1s",
        Server::Etcd37 | Server::Quorate => "--corrupt-check-time=1s",
    };
    different_value(lab, &[flag]);
    lab.elect(2);
    let maintenance = lab.client(0).maintenance();
    eventually("the CORRUPT alarm", || {
        !lab.runtime.block_on(maintenance.alarm_list()).unwrap().alarms.is_empty()
    });
}
