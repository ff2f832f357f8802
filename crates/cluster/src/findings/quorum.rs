//! Rules about cluster reachability and fault tolerance.

use super::consistency::before_adding;
use super::coverage::names;
use super::{Finding, Remedy, Severity, Thresholds, Verdict};
use crate::model::{
    ClusterSnapshot, MemberSnapshot, MemberState, Quorum, Refusal, UnmatchedState, is_loopback,
    is_same,
};

/// At least one endpoint responds and grants access.
pub(super) fn reachable(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let is_blind = snapshot.cluster_id.reason().is_some();
    let mut silent = Vec::new();
    let mut refusing: Vec<(Refusal, Vec<String>)> = Vec::new();
    for stranger in &snapshot.unmatched_endpoints {
        match &stranger.state {
            UnmatchedState::Silent { reason } => {
                silent.push(format!("{}: {reason}", stranger.endpoint));
            }
            UnmatchedState::Refused { reason, refusal } => {
                let line = format!("{}: {reason}", stranger.endpoint);
                match refusing.iter_mut().find(|(known, _)| known == refusal) {
                    Some((_, lines)) => lines.push(line),
                    None => refusing.push((*refusal, vec![line])),
                }
            }
            UnmatchedState::OtherCluster { .. } | UnmatchedState::NotListed { .. } => {}
        }
    }
    let mut findings = Vec::new();
    let severity = |is_all: bool| if is_all { Severity::Critical } else { Severity::Warning };
    if !silent.is_empty() {
        let is_all = is_blind && refusing.is_empty();
        let title =
            if is_all { "no endpoint is responding" } else { "an endpoint is not responding" };
        let is_closed_here = |line: &String| {
            line.split(": ").next().is_some_and(is_loopback) && line.ends_with("connection refused")
        };
        let advice = match is_all {
            _ if silent.iter().all(is_closed_here) => {
                "Nothing listens on that port of this host. Start the member or the tunnel, or pass the cluster's --endpoints."
            }
            true => {
                "Check --endpoints and the network path from this host (VPN, firewall, tunnel). The cluster itself may be healthy."
            }
            false => {
                "Check --endpoints and the network path from this host (VPN, firewall, tunnel)."
            }
        };
        let finding = Finding::new("reachable", severity(is_all), title).subject("silent");
        findings.push(finding.evidence(silent.join(", ")).advice(advice));
    }
    for (refusal, lines) in refusing {
        let title = format!("cannot access the cluster: {}", refusal.word());
        let finding =
            Finding::new("reachable", severity(is_blind), title).subject(refusal.subject());
        findings.push(finding.evidence(lines.join(", ")).advice(refusal.advice()));
    }
    Verdict::Checked(findings)
}

/// The cluster has quorum and can tolerate another failure.
pub(super) fn quorum(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(quorum) = snapshot.quorum.last().copied() else {
        let reason = snapshot.quorum.reason().unwrap_or("member list unknown");
        return Verdict::NotKnown(reason.into());
    };
    let is_serving = snapshot.is_serving.known() == Some(&true);
    let finding = |severity, title: &str, advice: &str| {
        Finding::new("quorum", severity, title).evidence(votes(snapshot, quorum)).advice(advice)
    };
    let is_unknown = |it: &MemberSnapshot| {
        !it.is_learner && matches!(it.state, MemberState::Unreachable { is_heard: false, .. })
    };
    let found = match snapshot.fault_tolerance() {
        None if is_serving => finding(
            Severity::Warning,
            "most voters are unreachable from here",
            "The cluster is still serving, so the members can reach each other. Check the network path from this host.",
        ),
        None if snapshot.is_majority_gone() => finding(
            Severity::Critical,
            "quorum lost: writes and linearizable reads fail",
            "Start the members that are down. Only if their disks are permanently lost, restore a backup or \
             recover from a surviving member.",
        )
        .remedy(Remedy::manual("start the members that are down", &[]))
        .remedy(Remedy::manual(
            "if their disks are lost: restore a backup, or recover from a surviving member",
            &["quorate-backup-agent recover --help"],
        )),
        None => finding(
            Severity::Critical,
            "no leader visible: the other voters are unreachable from here",
            "The unreachable members may still have quorum and be serving. Check the network between this host \
             and them before doing anything else.",
        ),
        Some(0) if quorum.voters == 1 => finding(
            Severity::Info,
            "no fault tolerance: the cluster has a single voter",
            "Grow the cluster to three members. Until then, take regular backups.",
        ),
        Some(0) if snapshot.leader.known() == Some(&None) && !is_serving => finding(
            Severity::Warning,
            "no quorum: the running voters have not elected a leader",
            "An election needs every one of them. If it takes more than a few seconds, check the network between them \
             and their logs, and start any voter that is down.",
        ),
        Some(0) if quorum.voters == 2 && quorum.up == 2 => finding(
            Severity::Warning,
            "no fault tolerance: the cluster has only two voters",
            &before_adding(snapshot, "Add a third member. Two voters are less available than one, because both must be up."),
        ),
        Some(0) if snapshot.members.iter().any(is_unknown) => finding(
            Severity::Warning,
            "fault tolerance is unknown: a voter cannot be checked from here",
            "Check again from a host that reaches every member. Until then, postpone maintenance.",
        ),
        Some(0) => finding(
            Severity::Warning,
            "no fault tolerance: one more failure loses quorum",
            "Bring the failed members back first, and postpone maintenance on the others.",
        ),
        Some(_) => return Verdict::Checked(even(snapshot, quorum)),
    };
    Verdict::Checked(vec![found])
}

/// How many voters are alive, and why not all of those add fault tolerance.
fn votes(snapshot: &ClusterSnapshot, quorum: Quorum) -> String {
    let seen = snapshot.votes_word();
    let mut text =
        format!("{} of {} voters {seen}, {} needed", quorum.up, quorum.voters, quorum.needed());
    let behind = names(snapshot.members.iter().filter(|member| snapshot.is_left_behind(member)));
    if !behind.is_empty() {
        text += &format!("; alive, but not keeping up with the log: {behind}");
    }
    for (one, other) in snapshot.broken_links() {
        text += &format!("; no connection between {} and {}", one.label(), other.label());
    }
    text
}

fn even(snapshot: &ClusterSnapshot, quorum: Quorum) -> Vec<Finding> {
    if !quorum.voters.is_multiple_of(2) {
        return Vec::new();
    }
    let title =
        format!("{} voters tolerate no more failures than {}", quorum.voters, quorum.voters - 1);
    let finding = Finding::new("quorum", Severity::Info, title)
        .evidence(format!("{} voters need a quorum of {}", quorum.voters, quorum.needed()))
        .advice(before_adding(snapshot, "Use an odd number of voters."));
    vec![finding]
}

/// All endpoints belong to one cluster.
pub(super) fn one_cluster(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(cluster_id) = snapshot.cluster_id.last() else {
        return Verdict::NotKnown("no endpoint has responded".into());
    };
    let findings = snapshot.unmatched_endpoints.iter().filter_map(|stranger| {
        let (severity, title, evidence, advice) = match &stranger.state {
            UnmatchedState::Silent { .. } | UnmatchedState::Refused { .. } => return None,
            UnmatchedState::OtherCluster { cluster_id: other } => (
                Severity::Critical,
                format!("{} belongs to another cluster", stranger.endpoint),
                format!("its cluster ID is {other}; the cluster shown is {cluster_id}"),
                "If this should be one cluster, it has split: stop that server before clients write to it, and keep \
                 its data directory. Otherwise fix --endpoints.",
            ),
            UnmatchedState::NotListed { member_id, is_serving: true } => (
                Severity::Critical,
                format!("the cluster has split: {} serves with a separate quorum", stranger.endpoint),
                format!("member {member_id} has this cluster's ID, but is not in the member list shown"),
                "This follows --force-new-cluster on one member. Each side may hold writes that the other lacks. Stop \
                 the clients, and save a snapshot of each side. Then stop the side that you give up, and keep its data \
                 directories.",
            ),
            UnmatchedState::NotListed { member_id, is_serving: false } => (
                Severity::Warning,
                format!("{} is not in the member list", stranger.endpoint),
                format!("it identifies as member {member_id}"),
                "It was probably removed. Stop it, and move its data directory aside.",
            ),
        };
        let advertises = |urls: &[String]| urls.iter().any(|url| is_same(url, &stranger.endpoint));
        let displaced = snapshot.members.iter().find(|member| advertises(&member.client_urls));
        let evidence = match displaced {
            Some(member) => format!("{evidence}; this is the address of {}", member.label()),
            None => evidence,
        };
        let finding = Finding::new("one-cluster", severity, title)
            .about(displaced.map(|member| member.id))
            .subject(&*stranger.endpoint);
        Some(finding.evidence(evidence).advice(advice))
    });
    Verdict::Checked(findings.collect())
}
