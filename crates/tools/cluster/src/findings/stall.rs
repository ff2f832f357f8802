//! Rule about members that respond but have stopped making progress, which is how a hung disk looks from outside.

use super::{Finding, Remedy, Severity, Thresholds, Verdict};
use crate::model::{ClusterSnapshot, Measure, MemberSnapshot, Role, STALL_AFTER};
use crate::plan::Operation;

pub(super) fn stall(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let stalled = cluster.members.iter().filter(|member| member.is_stalled());
    let mut findings: Vec<Finding> = stalled.filter_map(|m| not_applying(cluster, m)).collect();
    let Some(leader) = cluster.leader_member() else {
        return match findings.is_empty() {
            true => Verdict::NoInput("there is no leader".into()),
            false => Verdict::Checked(findings),
        };
    };
    // Only the leader's pending proposals indicate a cause, because the followers' proposals wait for it. Report them
    // unless a stalled member, a lost quorum or an orphaned proposal explains them.
    if findings.is_empty() && !cluster.is_quorum_lost() && !has_orphaned_proposal(cluster, leader) {
        findings.extend(not_committing(leader));
    }
    Verdict::Checked(findings)
}

/// Whether a proposal that is pending on the leader was probably lost in the election, and is only waiting to time out.
/// That is assumed if the leader serves reads and every responding voter keeps up. Working reads rule out a hung WAL on
/// etcd. Quorate reports one in its status, except in the release built from commit f015747, where this can miss it.
fn has_orphaned_proposal(cluster: &ClusterSnapshot, leader: &MemberSnapshot) -> bool {
    leader.linearizable_read.known().is_some()
        && !cluster.members.iter().any(|member| cluster.is_left_behind(member))
}

/// The finding for a member that reports a stalled disk, or has stopped applying committed entries.
fn not_applying(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Option<Finding> {
    let (name, progress) = (member.label(), member.progress.known()?);
    let (title, evidence) = match progress.is_disk_stalled {
        true => (
            format!("the disk of {name} is stalled"),
            "the member reports it in its status".to_owned(),
        ),
        false => (
            format!("{name} has stopped applying writes: its disk may be stalled"),
            format!(
                "its applied index has stayed at {} for at least {} s, with {} committed entries waiting",
                member.applied_index.known()?,
                progress.apply_stalled.as_secs(),
                member.lag.known()?
            ),
        ),
    };
    if member.is_defragmenting.known() == Some(&true) {
        let title = format!("{name} is paused by a defragmentation");
        let finding = Finding::new("stall", Severity::Info, title).about([member.id]);
        return Some(finding.evidence(evidence).advice("Wait for it to finish."));
    }
    let is_leader = cluster.leader.known() == Some(&Some(member.id));
    let severity = if is_leader { Severity::Critical } else { Severity::Warning };
    let mut finding = stalled_disk(severity, title, member).evidence(evidence);
    if !is_leader && !progress.is_disk_stalled {
        let advice = format!(
            "Read its log first: a follower also applies nothing while it waits for a snapshot from the leader, over a slow \
             network or without room for it. {}",
            finding.advice
        );
        finding = finding.advice(advice);
    }
    let is_keeping_up = |other: &&MemberSnapshot| {
        other.role.known() == Some(&Role::Follower) && !other.is_stalled()
    };
    Some(match cluster.members.iter().find(is_keeping_up).filter(|_| is_leader) {
        Some(to) => {
            let title = format!("transfer leadership to {}", to.label());
            finding.remedy(Remedy::by_plan(cluster, &title, Operation::MoveLeader { to: to.id }))
        }
        None => finding,
    })
}

/// The finding for a leader whose proposals have been pending for `STALL_AFTER` without any progress.
fn not_committing(leader: &MemberSnapshot) -> Option<Finding> {
    let stalled = leader.progress.known()?.proposals_stalled;
    (stalled >= STALL_AFTER).then(|| {
        let title = format!("writes are stuck on {}: a disk may be stalled", leader.label());
        stalled_disk(Severity::Critical, title, leader).evidence(format!(
            "the leader has had pending proposals for at least {} s, but has completed no fsync and applied no entry",
            stalled.as_secs()
        ))
    })
}

fn stalled_disk(severity: Severity, title: String, member: &MemberSnapshot) -> Finding {
    Finding::new("stall", severity, title)
        .about([member.id])
        .advice(
            "A hung fsync does not show in the latency metrics. Check the disk on the member's host with `iostat -x 1` \
             and `dmesg`. If the disk does not recover, stop the member, provided that the others have quorum without it.",
        )
        .chart(Measure::Lag)
}
