//! Checks that a report names the right cause, names it first, and claims no more than the evidence shows.

use std::time::Duration;

use super::tests::{backup_status, finding, found, report};
use super::*;
use crate::plan::{Operation, advised_step};
use quorate_observe::{
    ClusterId, ClusterSnapshot, HostMember, HostReport, Issuer, MemberId, MemberSnapshot,
    MemberState, PeerIdentity, Port, Progress, STALL_AFTER, Value, samples,
};

#[test]
fn health_needs_a_commit() {
    let verdict = |is_committing| {
        let cluster = ClusterSnapshot { is_committing, ..samples::healthy() };
        let report = evaluate(&cluster, &Thresholds::default());
        let counts = (report.findings.len(), report.unexplained_gaps().len());
        (report.state, report.exit_code(&cluster), counts, cluster.fault_tolerance())
    };
    assert_eq!(verdict(Value::Known(true)), (ClusterState::Healthy, 0, (0, 0), Some(1)));
    assert_eq!(verdict(Value::Known(false)), (ClusterState::Degraded, 2, (1, 0), None));
    assert_eq!(verdict(Value::unknown("denied")), (ClusterState::Unconfirmed, 3, (0, 1), Some(1)));
}

#[test]
fn commits_without_a_majority_lead_to_no_change_of_the_members() {
    let mut cluster = samples::one_down();
    let mut ghost = cluster.members[2].clone();
    ghost.id = MemberId(7);
    cluster.members.push(ghost);
    let report = evaluate(&cluster, &Thresholds::default());
    let problems = Vec::from_iter(report.findings.iter().filter(|it| it.severity < Severity::Info));
    assert!(problems[0].title.contains("contradicts"), "{problems:#?}");
    assert!(problems.iter().all(|finding| finding.remedies.is_empty()), "{problems:#?}");
    assert_eq!(report.folded_under(problems[0]).count(), 2);
    let removal = Operation::Remove { member: MemberId(7) };
    assert!(advised_step(&cluster, &removal).is_err());
    cluster.members.push(MemberSnapshot { id: MemberId(8), ..cluster.members[1].clone() });
    assert!(advised_step(&cluster, &removal).is_ok());
}

#[test]
fn a_member_that_never_started_is_not_removed_without_quorum() {
    let mut cluster = samples::no_quorum();
    cluster.members[2] = samples::never_started().members.remove(2);
    let report = evaluate(&cluster, &Thresholds::default());
    let finding = report.findings.iter().find(|it| it.rule == Rule::MemberStarted).unwrap();
    assert!(!finding.advice.contains("remove it"), "{finding:#?}");
    assert!(finding.remedies.iter().all(|remedy| remedy.act.is_none()), "{finding:#?}");
}

#[test]
fn a_follower_that_answers_heartbeats_has_a_working_disk() {
    let title = |is_heard_by_leader| {
        let stall = finding("stall", |cluster| {
            let member = &mut cluster.members[1];
            member.commit_index = member.applied_index.clone();
            let progress =
                Progress { apply_stalled: STALL_AFTER, is_heard_by_leader, ..Progress::default() };
            member.progress = Value::Known(progress);
        });
        stall.title
    };
    assert!(title(Some(true)).ends_with("does not receive its entries"));
    assert!(title(Some(false)).ends_with("its disk may be stalled"));
    assert!(title(None).ends_with("its disk or its network"));
}

#[test]
fn a_slow_disk_precedes_its_consequences_but_not_a_dead_member() {
    let slow = Value::Known(Duration::from_millis(700));
    let findings = found(|cluster| {
        cluster.members[1].fsync_p99 = slow.clone();
        cluster.members[1].lag = Value::Known(9_000);
        cluster.leader_changes.count = 9;
    });
    assert_eq!(findings, ["warning fsync", "warning member-lag", "warning leader-changes"]);
    let findings = found(|cluster| {
        *cluster = samples::one_down();
        cluster.members[1].fsync_p99 = slow;
    });
    assert_eq!(findings, ["warning member-up", "warning quorum", "warning fsync"]);
}

#[test]
fn only_a_slow_leader_is_advised_to_move() {
    for (slow, moves) in [(0, true), (1, false)] {
        let report = report(|cluster| {
            cluster.members[slow].fsync_p99 = Value::Known(Duration::from_millis(700))
        });
        let mut commands = report.findings[0].remedies.iter().flat_map(|remedy| &remedy.commands);
        assert_eq!(commands.any(|command| command.contains("move-leader")), moves, "{report:#?}");
    }
}

#[test]
fn a_backup_that_an_outage_has_stopped_needs_no_other_schedule() {
    let report = report(|cluster| {
        *cluster = samples::no_quorum();
        backup_status(cluster).is_agent_healthy = Some(false);
    });
    let backup = report.findings.iter().find(|it| it.rule.name() == "backup").unwrap();
    assert!(backup.advice == "Backups resume once the cluster serves again.", "{backup:#?}");
}

#[test]
fn a_slow_disk_explains_the_slowness_of_its_own_member() {
    let report = report(|cluster| {
        let slow = Value::Known(Duration::from_millis(700));
        let member = &mut cluster.members[1];
        (member.fsync_p99, member.commit_p99) = (slow.clone(), slow);
        (member.lag, member.slow_applies) = (Value::Known(9_000), Value::Known(1_000_000));
        cluster.members[2].lag = Value::Known(9_000);
    });
    let folded = report.folded_under(&report.findings[0]).map(|finding| finding.rule.name());
    assert_eq!(Vec::from_iter(folded), ["commit", "member-lag", "slow-applies"]);
    let open = report.findings.iter().filter(|finding| finding.explained_by.is_none());
    assert_eq!(Vec::from_iter(open.map(|finding| finding.rule.name())), ["fsync", "member-lag"]);
}

/// The first title if `n3` is hung, and the peer ports present these issuers: a key ID, and whether it is trusted.
fn with_issuers(issuers: [(&str, bool); 3]) -> String {
    let mut report = report(|cluster| {
        *cluster = samples::one_down();
        cluster.members[2].state = MemberState::Hung { since: STALL_AFTER };
        for (member, (key_id, is_trusted)) in cluster.members.iter().zip(issuers) {
            let issuer =
                Some(Issuer { name: "CN=etcd-ca".into(), key_id: Some(key_id.into()), is_trusted });
            let identity = PeerIdentity { cluster_id: None, issuer };
            cluster.audit.ports.identities.insert(member.peer_urls[0].clone(), identity);
        }
    });
    report.findings.remove(0).title
}

#[test]
fn a_ca_is_foreign_only_if_most_members_have_another() {
    assert!(with_issuers([("a", false), ("a", false), ("b", false)]).ends_with("from another CA"));
    for issuers in
        [[("a", true), ("a", true), ("b", true)], [("a", false), ("b", false), ("c", false)]]
    {
        assert!(with_issuers(issuers).contains("is hung"), "{issuers:?}");
    }
}

/// `n3` was founded apart from the others, and lists them as members that have never started.
#[test]
fn a_server_that_never_joined_knows_nothing_about_the_quorum() {
    let report = |port| {
        report(|cluster| {
            *cluster = samples::no_quorum();
            for (at, member) in cluster.members.iter_mut().enumerate() {
                let (ports, url) = (&mut cluster.audit.ports, member.peer_urls[0].clone());
                let cluster_id =
                    if at < 2 { Some(ClusterId(7)) } else { cluster.cluster_id.known().copied() };
                if at == 2 || port == Port::Open {
                    ports.identities.insert(url.clone(), PeerIdentity { cluster_id, issuer: None });
                }
                if at < 2 {
                    member.state = MemberState::NeverStarted;
                    ports.peer_ports.insert(url, port);
                }
            }
        })
    };
    let states = [Port::Open, Port::Unreachable, Port::Refused].map(|port| report(port).state);
    assert_eq!(
        states,
        [ClusterState::NoLeaderVisible, ClusterState::NoLeaderVisible, ClusterState::NoQuorum]
    );
    assert!(
        report(Port::Open).findings[0].advice.starts_with("First, n3 belongs to another cluster")
    );
}

#[test]
fn the_recovery_command_names_the_operators_files_only_on_their_host() {
    let commands = |members: &[HostMember]| {
        let mut quorum = finding("quorum", |cluster| {
            *cluster = samples::no_quorum();
            let flags = ["--cacert=/a b/ca.pem", "--insecure-skip-tls-verify", "--user=root"];
            cluster.access.flags = flags.map(String::from).into();
            cluster.audit.host.get_or_insert_default().members = members.to_vec();
        });
        quorum.remedies.remove(1).commands
    };
    let (recover, user) = ("sudo quorate recover", "--user=root --password-file=FILE");
    assert_eq!(commands(&[]), [format!("{recover} {user}")]);

    let mut survivor = HostMember { is_meant: true, ..HostMember::default() };
    survivor.examined.state = quorate_host::examination::State::Running;
    assert_eq!(commands(&[survivor]), [format!("{recover} '--cacert=/a b/ca.pem' {user}")]);
}

#[test]
fn the_demo_is_mentioned_only_without_a_cluster_and_a_member() {
    let advice = |host: HostReport| {
        let mut cluster = samples::nobody();
        cluster.audit.host = Some(host);
        evaluate(&cluster, &Thresholds::default()).findings.remove(0).advice
    };
    assert!(advice(HostReport::default()).contains("`quorate demo`"));
    assert!(
        !advice(HostReport { is_cluster_named: true, ..HostReport::default() }).contains("demo")
    );
    let members = vec![HostMember::default()];
    assert!(!advice(HostReport { members, ..HostReport::default() }).contains("demo"));
}
