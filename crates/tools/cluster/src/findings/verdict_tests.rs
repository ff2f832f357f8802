//! Checks what the cluster's state and the exit code claim.

use std::time::Duration;

use super::promises::{Breach, breach};
use super::*;
use crate::plan::Operation;
use quorate_observe::{
    CertificateRole, ClusterSnapshot, MemberId, MemberSnapshot, MemberState, Progress, STALL_AFTER,
    Value, samples,
};

const SINCE: Duration = Duration::from_secs(1);

fn changed(mut cluster: ClusterSnapshot, change: fn(&mut ClusterSnapshot)) -> ClusterSnapshot {
    change(&mut cluster);
    cluster
}

fn verdict(cluster: &ClusterSnapshot) -> (ClusterState, u8) {
    let report = evaluate(cluster, &Thresholds::default());
    (report.state, report.exit_code(cluster))
}

#[test]
fn health_waits_for_every_probe() {
    let changes: [fn(&mut ClusterSnapshot); 5] = [
        |cluster| cluster.members[2].state = MemberState::NotPolled,
        |cluster| cluster.members[2].state = MemberState::Silent { since: SINCE },
        |cluster| cluster.members[2].linearizable_read = Value::default(),
        |cluster| cluster.members[2].term = Value::Stale { value: 4, age: SINCE },
        |cluster| cluster.has_pending_endpoint = true,
    ];
    for (at, change) in changes.into_iter().enumerate() {
        let cluster = changed(samples::healthy(), change);
        assert_eq!(verdict(&cluster), (ClusterState::MembersUnconfirmed, 3), "change {at}");
    }
}

#[test]
fn a_cluster_that_has_just_gone_silent_is_not_healthy() {
    let cluster = changed(samples::healthy(), |cluster| {
        for member in &mut cluster.members {
            member.state = MemberState::Silent { since: SINCE };
        }
    });
    assert_eq!(verdict(&cluster), (ClusterState::NoContact, 3));
}

#[test]
fn a_tunnel_or_a_missing_login_raises_no_alarm() {
    assert_eq!(verdict(&samples::unreachable()), (ClusterState::Healthy, 0));
    let anonymous = changed(samples::healthy(), |cluster| {
        cluster.is_serving = Value::unknown("user name is empty");
        for member in &mut cluster.members {
            member.linearizable_read = Value::unknown("user name is empty");
        }
    });
    assert_eq!(verdict(&anonymous), (ClusterState::Healthy, 0));
}

#[test]
fn a_defragmentation_is_neither_healthy_nor_an_alarm() {
    let cluster = changed(samples::unreachable(), |cluster| {
        cluster.members[2].state = MemberState::NotReady { since: SINCE };
        cluster.members[2].is_defragmenting = Value::Known(true);
    });
    let report = evaluate(&cluster, &Thresholds::default());
    assert_eq!(
        (report.state, report.exit_code(&cluster)),
        (ClusterState::Defragmenting, 0),
        "{report:#?}"
    );
}

#[test]
fn a_member_that_no_rule_reports_still_has_a_finding() {
    let joining = changed(samples::unreachable(), |cluster| cluster.members[2].client_urls.clear());
    let stalled = changed(samples::healthy(), |cluster| {
        let progress = Progress { apply_stalled: STALL_AFTER, ..Progress::default() };
        cluster.members[2].progress = Value::Known(progress);
        cluster.members[2].lag = Value::unknown("leader unknown");
    });
    for cluster in [joining, stalled] {
        let findings = evaluate(&cluster, &Thresholds::default()).findings;
        let own = findings.iter().filter(|it| it.members == [samples::IDS[2]]);
        let titles = Vec::from_iter(own.map(|it| it.title.as_str()));
        assert_eq!(titles, ["n3 was not seen to serve this cluster"]);
        assert_eq!(verdict(&cluster), (ClusterState::Degraded, 1));
    }
}

/// Two of four voters seem to be down, while writes commit.
fn contradictory() -> ClusterSnapshot {
    changed(samples::one_down(), |cluster| {
        let ghost = MemberSnapshot { id: MemberId(7), ..cluster.members[2].clone() };
        cluster.members.push(ghost);
    })
}

#[test]
fn no_rule_advises_a_change_of_the_members_during_a_contradiction() {
    let cluster = changed(contradictory(), |cluster| {
        cluster.audit.former_members = vec!["http://10.0.0.9:2379".into()]
    });
    let report = evaluate(&cluster, &Thresholds::default());
    let finding = report.findings.iter().find(|it| it.rule == Rule::OneCluster).unwrap();
    assert!(finding.advice.starts_with("Do not change the members"), "{finding:#?}");
    assert!(!format!("{:?}", finding.remedies).contains("rejoin"), "{finding:#?}");
}

#[test]
fn each_broken_promise_is_noticed() {
    let after = |cluster: ClusterSnapshot, spoil: fn(&mut Report)| {
        let mut report = evaluate(&cluster, &Thresholds::default());
        spoil(&mut report);
        breach(&report, &cluster)
    };
    let third = samples::IDS[2];
    let pending = changed(samples::healthy(), |it| it.members[2].state = MemberState::NotPolled);
    assert_eq!(
        after(pending, |it| it.state = ClusterState::Healthy),
        Some(Breach::HealthyWithout(third))
    );
    assert_eq!(
        after(samples::one_down(), |it| it.findings.clear()),
        Some(Breach::Unreported(third))
    );
    let conceal: fn(&mut Report) = |report| report.findings.retain(|it| it.rule != Rule::Quorum);
    let advise_removal: fn(&mut Report) = |report| {
        let act = Some(Operation::Remove { member: MemberId(7) });
        report.findings[0].remedies.push(Remedy { act, ..Remedy::manual("remove it") });
    };
    for spoil in [conceal, advise_removal] {
        assert_eq!(after(contradictory(), spoil), Some(Breach::Contradiction));
    }
}

#[test]
fn a_warning_about_the_future_leaves_the_cluster_healthy() {
    let with_days = |days| {
        let mut cluster = samples::healthy();
        let certificate =
            samples::certificate(CertificateRole::Server, Some(samples::IDS[0]), days);
        cluster.audit.certificates.as_mut().unwrap().result.found.push(certificate);
        verdict(&cluster)
    };
    assert_eq!(with_days(19), (ClusterState::Healthy, 1));
    assert_eq!(with_days(-1), (ClusterState::Degraded, 2));
    let filling =
        changed(samples::healthy(), |it| it.members[0].db_size = Value::Known(1_700 << 20));
    assert_eq!(verdict(&filling), (ClusterState::Healthy, 1));
}
