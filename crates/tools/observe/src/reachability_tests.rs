//! Tests what the model of reachability concludes from each kind of evidence.

use std::time::Duration;

use super::{
    ClusterSnapshot, Fault, MemberId, MemberSnapshot, MemberState, PeerContact, PeerReport, Port,
    Progress, Reach, Refusal, STALL_AFTER, Value, samples,
};

fn headline(change: impl FnOnce(&mut ClusterSnapshot)) -> String {
    let mut cluster = samples::healthy();
    change(&mut cluster);
    cluster.reachability().headline().unwrap()
}

fn tolerance(change: impl FnOnce(&mut MemberSnapshot)) -> Option<usize> {
    let mut cluster = samples::healthy();
    change(&mut cluster.members[2]);
    cluster.fault_tolerance()
}

#[test]
fn a_voter_that_does_not_keep_up_adds_no_fault_tolerance() {
    assert_eq!(tolerance(|_| {}), Some(1));
    for fault in [Fault::NoLeader, Fault::ReadsFail { reason: "no response".into() }] {
        assert_eq!(tolerance(|member| member.state = MemberState::Impaired { fault }), Some(0));
    }
    let stalled = Value::Known(Progress { apply_stalled: STALL_AFTER, ..Progress::default() });
    assert_eq!(tolerance(|member| member.progress = stalled), Some(0));
}

#[test]
fn a_voter_that_denies_access_counts_unless_its_peers_have_lost_it() {
    let with_report = |contact| {
        tolerance(|member| {
            let (refusal, reason) = (Refusal::CertificateExpired, String::new());
            member.state = MemberState::AccessDenied { refusal, reason };
            member.peer_reports = vec![PeerReport { peer: member.id, contact }];
        })
    };
    assert_eq!(with_report(PeerContact::InContact), Some(1));
    assert_eq!(with_report(PeerContact::HasLost { since: STALL_AFTER }), Some(0));
}

#[test]
fn a_link_is_unknown_until_its_failure_has_lasted() {
    let cut_for = |since| headline(|cluster| samples::cut_link(cluster, [1, 2], since));
    assert_eq!(cut_for(Duration::ZERO), "3 of 3 alive, can lose at most 1");
    assert_eq!(cut_for(STALL_AFTER), "3 of 3 alive, can lose 0");
}

#[test]
fn one_report_of_etcd_needs_confirmation() {
    let mut cluster = samples::healthy();
    let state = |cluster: &ClusterSnapshot| {
        cluster.reachability().link(samples::IDS[1], samples::IDS[2]).state
    };
    samples::cut_direction(&mut cluster, [1, 2], STALL_AFTER);
    assert_eq!(state(&cluster), Reach::Unknown);
    assert_eq!(cluster.reachability().headline().unwrap(), "3 of 3 alive, can lose at most 1");
    assert!(!cluster.is_peer_port_in_question(&cluster.members[2]), "n1 is connected to it");
    cluster.members[0].inactive_peers = Value::unknown("no metrics");
    assert!(cluster.is_peer_port_in_question(&cluster.members[2]));
    let url = cluster.members[2].peer_urls[0].clone();
    for (port, expected) in [(Port::Open, Reach::Unknown), (Port::Refused, Reach::Broken)] {
        cluster.audit.ports.peer_ports.insert(url.clone(), port);
        assert_eq!(state(&cluster), expected);
    }
}

#[test]
fn heartbeats_refute_etcds_reports_of_both_directions() {
    let mut cluster = samples::healthy();
    samples::cut_direction(&mut cluster, [1, 2], STALL_AFTER);
    samples::cut_direction(&mut cluster, [2, 1], STALL_AFTER);
    for (n_sending_peers, is_cut) in [(1, true), (2, false)] {
        cluster.members[1].n_sending_peers = n_sending_peers;
        assert_eq!(cluster.reachability().is_cut(samples::IDS[1], samples::IDS[2]), is_cut);
    }
}

#[test]
fn one_cut_direction_guarantees_no_fault_tolerance() {
    let found = headline(|cluster| {
        cluster.members[0].program = Value::Known("quorate-server".into());
        samples::cut_direction(cluster, [1, 2], STALL_AFTER);
    });
    assert_eq!(found, "3 of 3 alive, can lose at most 1");
}

#[test]
fn one_direction_is_enough_for_quorate() {
    let mut cluster = samples::healthy();
    samples::cut_direction(&mut cluster, [1, 2], STALL_AFTER);
    for member in &mut cluster.members {
        member.program = Value::Known("quorate-server".into());
    }
    let model = cluster.reachability();
    assert!(model.is_cut(samples::IDS[1], samples::IDS[2]));
    assert!(!model.may_be_apart(samples::IDS[1], samples::IDS[2]));
}

#[test]
fn links_without_metrics_guarantee_nothing() {
    let found = headline(|cluster| {
        for member in &mut cluster.members {
            member.inactive_peers = Value::unknown("no metrics");
        }
    });
    assert_eq!(found, "3 of 3 alive, can lose at most 1");
}

#[test]
fn an_unknown_voter_is_neither_alive_nor_down() {
    let found = headline(|cluster| {
        cluster.members[2].state = MemberState::NotReady { since: STALL_AFTER };
    });
    assert_eq!(found, "2 of 3 alive, 1 unknown");
}

#[test]
fn five_voters_need_a_full_mesh_of_three() {
    let mut cluster = samples::healthy();
    cluster
        .members
        .extend([4, 5].map(|id| MemberSnapshot { id: MemberId(id), ..samples::member(1) }));
    assert_eq!(cluster.fault_tolerance(), Some(2));
    samples::cut_link(&mut cluster, [1, 2], STALL_AFTER);
    assert_eq!(cluster.fault_tolerance(), Some(1));
}

#[test]
fn running_voters_that_cannot_connect_have_no_quorum() {
    let mut cluster = samples::healthy();
    cluster.is_serving = Value::Known(false);
    samples::mark_dead(&mut cluster.members[0], STALL_AFTER);
    assert_eq!(cluster.reachability().quorum, Reach::Unknown);
    samples::cut_link(&mut cluster, [1, 2], STALL_AFTER);
    assert_eq!(cluster.reachability().quorum, Reach::Broken);
}

#[test]
fn an_active_peer_without_heartbeats_guarantees_nothing() {
    let found = headline(|cluster| cluster.members[1].n_unproven_peers = 1);
    assert_eq!(found, "3 of 3 alive, can lose at most 1");
}
