//! The log probe: who may send it, what it leaves behind, and what else it is good for.

use quorate_client::proto::etcdserverpb::StatusResponse;
use testbed::{Version, reference};

use crate::lab::{Lab, PASSWORDS, PATIENCE, Server, eventually};
use crate::operator::Tool;

#[test]
#[ignore = "long"]
fn the_probe_changes_nothing_and_needs_no_permissions() {
    let releases =
        [Version::V3_4_23, Version::V3_5_1, Version::V3_5_37, Version::V3_6_18, Version::V3_7_4];
    let programs = releases.map(|release| reference(release, "etcd"));
    for program in programs.iter().chain([&Server::Quorate.program()]) {
        let mut lab = Lab::new(Server::Etcd37);
        lab.lay_out(1, "http", &["--bcrypt-cost=4", "--logger=zap", "--backend-batch-limit=1"]);
        lab.members[0].process.set_program(program);
        lab.start_all();
        lab.assert_writable();
        let commits = |lab: &Lab| {
            let diagnosis = lab.diagnose(Tool::Doctor);
            let is_committing = &diagnosis.json["is_committing"]["value"];
            assert_eq!(*is_committing, true, "{program:?}\n{}", diagnosis.summary());
        };
        // The first run also outlasts the start, and the flush of that write.
        commits(&lab);
        let before = lab.status(0);
        commits(&lab);
        let after = lab.status(0);
        // Quorate's file gains a few copy-on-write pages in its first flushes, whatever they write.
        let is_quorate = *program == Server::Quorate.program();
        let data = |status: &StatusResponse| {
            let size = if is_quorate { status.db_size_in_use } else { status.db_size };
            (status.header.as_ref().unwrap().revision, size)
        };
        assert_eq!(
            (after.raft_index, data(&after)),
            (before.raft_index + 1, data(&before)),
            "{program:?}"
        );
        lab.run_all(&PASSWORDS);
        lab.tool_flags.push("--user=guest:secret".into());
        commits(&lab);
    }
}

/// etcd does not start to serve if it has joined with a snapshot of more than 5,000 entries, until the next entry. `None` if its
/// first proposal has won the race against the snapshot, and so has become that entry.
fn cluster_with_a_waiting_learner() -> Option<Lab> {
    let mut lab = Lab::new(Server::Etcd37);
    lab.cluster(1, &["--snapshot-count=100", "--snapshot-catchup-entries=10", "--unsafe-no-fsync"]);
    for _ in 0..52 {
        lab.put_many(100, "/key", &[]);
    }
    lab.endpoints = lab.client_urls();
    lab.add_member(true, &[]);
    lab.member("m2").start();
    let log = &lab.members[1].process;
    let is_waiting = eventually("the learner's first proposal", || {
        let serves = log.has_logged("ready to serve client requests").map(|()| false);
        serves.or_else(|_| log.has_logged("too many requests").map(|()| true))
    });
    is_waiting.then_some(lab)
}

#[test]
#[ignore = "long"]
fn a_learner_of_an_idle_cluster_is_promoted() {
    let lab = (0..20).find_map(|_| cluster_with_a_waiting_learner());
    let mut lab = lab.expect("etcd's learner has never had to wait");
    let members = lab.runtime.block_on(lab.client(0).cluster().member_list()).unwrap().members;
    let id = members.iter().find(|member| member.is_learner).unwrap().id;
    lab.follow(&[&format!(
        "quorate ctl --endpoints={} member promote {id:x} --guarded",
        lab.endpoints[0]
    )]);
    lab.member("m2").process.wait_ready(PATIENCE).unwrap();
    assert!(!lab.status(1).is_learner);
}
