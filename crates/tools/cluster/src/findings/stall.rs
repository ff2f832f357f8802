//! Rule about progress: the log commits, and every member that responds applies it.

use super::{Finding, Remedy, Rule, Severity, Thresholds, Verdict};
use crate::audit::Gap;
use crate::plan::Operation;
use quorate_observe::{ClusterSnapshot, Measure, MemberSnapshot, Role, Value};

const CHECK_LARGE_PACKETS: &str = "Check the network between the members for packet loss, and for an MTU below their \
    own, as on a VPN or an overlay: `ping -M do -s 1472 PEER` must work if theirs is 1500.";

pub(super) fn stall(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let stalled = cluster.members.iter().filter(|member| member.is_stalled());
    let mut findings: Vec<Finding> = stalled.filter_map(|m| not_applying(cluster, m)).collect();
    let Some(leader) = cluster.leader_member() else {
        return match findings.is_empty() {
            true => Verdict::NoInput("there is no leader".into()),
            false => Verdict::Checked(findings),
        };
    };
    let is_explained = cluster.is_quorum_lost()
        || findings.iter().any(|finding| finding.severity == Severity::Critical)
        || leader.is_defragmenting.known() == Some(&true);
    match &cluster.is_committing {
        Value::Known(false) if !is_explained => {
            findings.push(not_committing(cluster, leader, !findings.is_empty()));
        }
        Value::Unknown(reason) if !is_explained => {
            let reason = format!("no write was seen to commit ({reason})");
            let gap = Gap::new(
                reason,
                "Check again while clients are writing, or pass a --user that may list alarms.",
            );
            return Verdict::PartlyChecked(findings, vec![gap]);
        }
        _ => {}
    }
    Verdict::Checked(findings)
}

/// The finding for a member that reports a stalled disk, or has stopped applying committed entries.
fn not_applying(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Option<Finding> {
    let (name, progress) = (member.label(), member.progress.known()?);
    let is_leader = cluster.leader.known() == Some(&Some(member.id));
    let has_entries = member.commit_index.known() > member.applied_index.known();
    // A follower that has nothing to apply waits either for its WAL or for the leader.
    let is_disk = match is_leader || has_entries || progress.is_disk_stalled {
        true => Some(true),
        false => progress.is_heard_by_leader.map(|is_heard| !is_heard),
    };
    let (title, evidence) = match progress.is_disk_stalled {
        true => (
            format!("the disk of {name} is stalled"),
            "the member reports it in its status".to_owned(),
        ),
        false => (
            match is_disk {
                Some(true) => {
                    format!("{name} has stopped applying writes: its disk may be stalled")
                }
                Some(false) => format!(
                    "{name} answers the leader's heartbeats, but does not receive its entries"
                ),
                None => format!(
                    "{name} has stopped applying writes, because of its disk or its network"
                ),
            },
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
        let finding = Finding::new(Rule::Stall, Severity::Info, title).about([member.id]);
        return Some(finding.evidence(evidence).advice("Wait for it to finish."));
    }
    if is_disk == Some(false) {
        let finding = Finding::new(Rule::Stall, Severity::Warning, title)
            .about([member.id])
            .evidence(evidence);
        let advice = format!(
            "{CHECK_LARGE_PACKETS} Its log shows whether it is waiting for a snapshot instead."
        );
        return Some(finding.advice(advice).chart(Measure::Lag));
    }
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
            finding.remedy(Remedy::by_plan(cluster, title, Operation::MoveLeader { to: to.id }))
        }
        None => finding,
    })
}

/// The finding for a leader whose log probes keep failing. `has_stalled_member` says that another finding has the cause.
fn not_committing(
    cluster: &ClusterSnapshot,
    leader: &MemberSnapshot,
    has_stalled_member: bool,
) -> Finding {
    let index = cluster.members.iter().filter_map(|member| member.commit_index.known()).max();
    let evidence = format!(
        "a request that only appends a log entry keeps failing, and the commit index stays at {}",
        index.copied().unwrap_or_default()
    );
    // A read needs heartbeats from a quorum, which members that wait for their disks do not send.
    let has_heartbeats = cluster.is_serving.known() == Some(&true) && cluster.voters().count() > 1;
    let finding = |title| Finding::new(Rule::Stall, Severity::Critical, title).chart(Measure::Lag);
    let finding = match (has_stalled_member, has_heartbeats) {
        (true, _) => finding("writes do not commit").advice("Fix the members that have stalled."),
        (false, true) => finding("writes do not commit, although heartbeats and reads pass")
            .advice(CHECK_LARGE_PACKETS),
        (false, false) => {
            let title = format!("writes are stuck on {}: a disk may be stalled", leader.label());
            stalled_disk(Severity::Critical, title, leader)
        }
    };
    finding.evidence(evidence)
}

fn stalled_disk(severity: Severity, title: String, member: &MemberSnapshot) -> Finding {
    Finding::new(Rule::Stall, severity, title)
        .about([member.id])
        .advice(
            "A hung fsync does not show in the latency metrics. Check the disk on the member's host with `iostat -x 1` \
             and `dmesg`. If the disk does not recover, stop the member, provided that the others have quorum without it.",
        )
        .chart(Measure::Lag)
}
