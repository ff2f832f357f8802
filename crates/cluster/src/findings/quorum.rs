//! Rules about reaching the cluster at all and about how many voters may still fail.

use super::{Finding, Remedy, Severity, Thresholds, Verdict};
use crate::model::{ClusterSnapshot, Quorum, Refusal, StrangerState};

/// Some endpoint answers, and answers us.
pub(super) fn reachable(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let is_blind = snapshot.cluster_id.reason().is_some();
    let mut silent = Vec::new();
    let mut refusing: Vec<(Refusal, Vec<String>)> = Vec::new();
    for stranger in &snapshot.strangers {
        match &stranger.state {
            StrangerState::Silent { reason } => {
                silent.push(format!("{}: {reason}", stranger.endpoint));
            }
            StrangerState::Refused { reason, refusal } => {
                let line = format!("{}: {reason}", stranger.endpoint);
                match refusing.iter_mut().find(|(known, _)| known == refusal) {
                    Some((_, lines)) => lines.push(line),
                    None => refusing.push((*refusal, vec![line])),
                }
            }
            StrangerState::OtherCluster { .. } | StrangerState::NotListed { .. } => {}
        }
    }
    let mut findings = Vec::new();
    let severity = |is_all: bool| if is_all { Severity::Critical } else { Severity::Warning };
    if !silent.is_empty() {
        let is_all = is_blind && refusing.is_empty();
        let title = if is_all { "no endpoint answers" } else { "an endpoint does not answer" };
        let advice = match is_all {
            true => {
                "Look at the way from here (VPN, firewall, tunnel) and at --endpoints. Whether the cluster works cannot be told from here."
            }
            false => "Look at the way from here (VPN, firewall, tunnel) and at --endpoints.",
        };
        let finding = Finding::new("reachable", severity(is_all), title).subject("silent");
        findings.push(finding.evidence(silent.join(", ")).advice(advice));
    }
    for (refusal, lines) in refusing {
        let title = format!("the servers answer, but not to us: {}", refusal.word());
        let finding = Finding::new("reachable", severity(is_blind), title).subject(refusal.word());
        findings.push(finding.evidence(lines.join(", ")).advice(refusal.advice()));
    }
    Verdict::Checked(findings)
}

/// Enough voters are alive, and one more may fail.
pub(super) fn quorum(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(quorum) = snapshot.quorum.last().copied() else {
        let reason = snapshot.quorum.reason().unwrap_or("the member list is not known");
        return Verdict::NotKnown(reason.into());
    };
    let is_serving = snapshot.is_serving.known() == Some(&true);
    let finding = |severity, title: &str, advice: &str| {
        let seen = snapshot.votes_word();
        let evidence =
            format!("{} of {} voters {seen}, {} needed", quorum.up, quorum.voters, quorum.needed());
        Finding::new("quorum", severity, title).evidence(evidence).advice(advice)
    };
    let found = match quorum.margin() {
        None if is_serving => finding(
            Severity::Warning,
            "most voters cannot be reached from here",
            "The cluster still serves, so they reach each other. Look at the way from here to them.",
        ),
        None if snapshot.is_majority_gone() => finding(
            Severity::Critical,
            "quorum is lost: no writes, no linearizable reads",
            "Start the members that are down. Only if their disks are gone for good, restore from a backup or recover from one survivor.",
        )
        .remedy(Remedy::by_hand("start the members that are down", &[]))
        .remedy(Remedy::by_hand(
            "their disks are gone: restore a backup, or recover from one survivor",
            &["quorate-backup-agent recover --help"],
        )),
        None => finding(
            Severity::Critical,
            "no leader in sight: the other voters do not answer from here",
            "They may serve without the members reached and without us. Look at the network between here and there before anything else.",
        ),
        Some(0) if quorum.voters == 1 => finding(
            Severity::Info,
            "one voter: the cluster survives no failure",
            "Add members until there are three; keep backups until then.",
        ),
        Some(0) if quorum.up == quorum.voters => finding(
            Severity::Warning,
            "two voters survive no failure",
            "Add a third member: two are more fragile than one.",
        ),
        Some(0) => finding(
            Severity::Warning,
            "no voter may fail any more",
            "Bring the members that are down back first; put off maintenance of the others.",
        ),
        Some(_) => return Verdict::Checked(even(quorum)),
    };
    Verdict::Checked(vec![found])
}

fn even(quorum: Quorum) -> Vec<Finding> {
    if !quorum.voters.is_multiple_of(2) {
        return Vec::new();
    }
    let title =
        format!("{} voters tolerate no more failures than {}", quorum.voters, quorum.voters - 1);
    let finding = Finding::new("quorum", Severity::Info, title)
        .evidence(format!("{} voters need {} up", quorum.voters, quorum.needed()))
        .advice("Use an odd number of voters.");
    vec![finding]
}

/// All endpoints belong to one cluster.
pub(super) fn one_cluster(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(cluster_id) = snapshot.cluster_id.last() else {
        return Verdict::NotKnown("no endpoint answered".into());
    };
    let findings = snapshot.strangers.iter().filter_map(|stranger| {
        let (severity, title, evidence, advice) = match &stranger.state {
            StrangerState::Silent { .. } | StrangerState::Refused { .. } => return None,
            StrangerState::OtherCluster { cluster_id: other } => (
                Severity::Critical,
                format!("{} belongs to another cluster", stranger.endpoint),
                format!("cluster id {other}, the others answer {cluster_id}"),
                "If it should be one cluster, it is split: stop the stray member before clients write to it. Otherwise correct --endpoints.",
            ),
            StrangerState::NotListed { member_id } => (
                Severity::Warning,
                format!("{} is not in the member list", stranger.endpoint),
                format!("it answers as member {member_id}"),
                "It was probably removed: stop it and delete its data directory.",
            ),
        };
        let finding = Finding::new("one-cluster", severity, title).subject(&*stranger.endpoint);
        Some(finding.evidence(evidence).advice(advice))
    });
    Verdict::Checked(findings.collect())
}
