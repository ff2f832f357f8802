//! Rules about individual members: liveness, access, first start, lag and member list agreement.

use super::certificates::has_lapsed_peer_certificate;
use super::consistency::with_data_caution;
use super::links::{broken_links, loopback_peer_url, stale_peer_url};
use super::{Finding, Remedy, Severity, Thresholds, Verdict, all_unknown};
use crate::model::{
    ClusterSnapshot, Contact, Measure, MemberSnapshot, MemberState, Origin, PeerContact, Reach,
};
use crate::plan::{Etcdctl, Operation, commands};

const NO_LIST: &str = "member list unknown";

/// Collects the findings of a per-member rule. Without a member list, the rule counts as not checked.
pub(super) fn check_each_member(
    snapshot: &ClusterSnapshot,
    evaluate_member: impl Fn(&MemberSnapshot) -> Option<Finding>,
) -> Verdict {
    if snapshot.members.is_empty() {
        return Verdict::NoInput(NO_LIST.into());
    }
    Verdict::Checked(snapshot.members.iter().filter_map(evaluate_member).collect())
}

/// Every member is alive, and reachable from this host and from its peers.
pub(super) fn up(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let (reachability, is_quorum_lost) = (snapshot.reachability(), snapshot.is_quorum_lost());
    check_each_member(snapshot, |member| {
        // The consistency rule reports a member that has another cluster's data. Such a member looks down, but may have
        // the only copy of that data.
        if member.has_other_data {
            return None;
        }
        let cause = stale_peer_url(snapshot, &reachability, member)
            .or_else(|| broken_links(snapshot, &reachability, member))
            .or_else(|| locked_out(snapshot, member));
        if cause.is_some() {
            return cause;
        }
        let is_working =
            reachability.member(member.id).is_some_and(|found| found.state == Reach::Working);
        let Some((severity, title, advice)) = describe_state(snapshot, member, is_working) else {
            return loopback_peer_url(snapshot, member);
        };
        let finding = Finding::new("member-up", severity, title)
            .about([member.id])
            .evidence(peer_reports(snapshot, member));
        if !member.state.is_removable() {
            return Some(finding.advice(advice));
        }
        let restart = Remedy::manual("restart it with its existing data directory", &[]);
        if is_quorum_lost {
            return Some(finding.advice(advice).remedy(restart));
        }
        let finding = finding.advice(with_data_caution(snapshot, advice));
        if reachability.voters().any(|other| other.id != member.id && other.state == Reach::Broken)
        {
            // A cluster accepts no new member while a voter is down, so a replacement has to wait.
            let title = "if its disk is lost, remove it; add a new member once no voter is down";
            let remove = Remedy::by_plan(snapshot, title, Operation::Remove { member: member.id });
            return Some(finding.remedy(restart).remedy(remove));
        }
        let act = Operation::Replace { member: member.id, name: None, peer_urls: Vec::new() };
        let replace = Remedy::by_plan(snapshot, "replace the member (if its disk is lost)", act);
        Some(finding.remedy(restart).remedy(replace))
    })
}

/// The severity, title and advice for a member that does not respond.
fn describe_state(
    snapshot: &ClusterSnapshot,
    member: &MemberSnapshot,
    is_working: bool,
) -> Option<(Severity, String, &'static str)> {
    let name = member.label();
    Some(match &member.state {
        MemberState::Dead { .. } if snapshot.is_quorum_lost() => (
            Severity::Warning,
            format!("{name} is dead: connection refused"),
            "Restart it with its existing data directory. Members cannot be removed or replaced without quorum.",
        ),
        MemberState::Dead { .. } => (
            Severity::Warning,
            format!("{name} is dead: connection refused"),
            "Restart it with its existing data directory. If the disk is lost, replace the member.",
        ),
        // Every request starts with authentication, which a member cannot serve without a leader.
        MemberState::Hung { .. } if snapshot.access.has_user() => (
            Severity::Warning,
            format!("{name} is hung or partitioned: it accepts connections but does not respond"),
            "With password authentication, both look the same. Check the network between it and its peers first. Then read \
             its log, and check its process, its disk and its free space.",
        ),
        MemberState::Hung { .. } => (
            Severity::Warning,
            format!("{name} is hung: it accepts connections but does not respond"),
            "Read its log, and check its process, its disk and its free space. Then restart it.",
        ),
        MemberState::Lost { .. } => (
            Severity::Warning,
            format!("{name} is lost: unreachable from here, and a peer has lost contact"),
            "Check whether its host is down or partitioned. Replace the member only if the host is permanently gone.",
        ),
        MemberState::NotReady { .. } if member.is_defragmenting.known() == Some(&true) => (
            Severity::Info,
            format!("{name} is paused by a defragmentation"),
            "Wait for it to finish. Do not stop or remove another member meanwhile.",
        ),
        MemberState::NotReady { .. } => (
            Severity::Warning,
            format!(
                "{name} is not ready: its peers can reach it, but it does not respond to clients"
            ),
            "Read its log: it may still be catching up, be unable to, or keep restarting. Do not stop or remove another member \
             meanwhile. If it responds on its own host, check the proxies and tunnels between here and there.",
        ),
        MemberState::Unreachable { .. } if is_working => (
            Severity::Info,
            format!("{name} is unreachable from here, but its peers can reach it"),
            "Check the network path from this host (VPN, firewall, tunnel). The member is running, but was not checked.",
        ),
        MemberState::Unreachable { .. } => (
            Severity::Warning,
            format!("{name} is unreachable from here, and its state is unknown"),
            "Check the network path from this host first (VPN, firewall, tunnel). The leader's metrics show whether the member is alive.",
        ),
        _ => return None,
    })
}

/// Reports a member that cannot join because its peer certificate is invalid. It serves no clients while it waits, so
/// it looks hung, but replacing it would not help.
fn locked_out(snapshot: &ClusterSnapshot, member: &MemberSnapshot) -> Option<Finding> {
    let is_waiting = matches!(
        member.state,
        MemberState::Hung { .. }
            | MemberState::Lost { .. }
            | MemberState::Unreachable { has_peer_contact: false, .. }
    );
    (is_waiting && has_lapsed_peer_certificate(snapshot, member)).then(|| {
        let title = format!(
            "{} is running but cannot join: its peer certificate is not valid",
            member.label()
        );
        Finding::new("member-up", Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "its peer port presents that certificate; {}",
                peer_reports(snapshot, member)
            ))
            .advice("Renew its peer certificate. The member then rejoins with its data.")
    })
}

/// Describes how each address failed and which peers can reach the member.
fn peer_reports(snapshot: &ClusterSnapshot, member: &MemberSnapshot) -> String {
    let mut parts: Vec<String> = Vec::new();
    for address in &member.addresses {
        if let Contact::Fails { reason, .. } = &address.contact {
            let given = if address.origin == Origin::Given { " (configured)" } else { "" };
            parts.push(format!("{}{given}: {reason}", address.url));
        }
    }
    let peers_with = |predicate: fn(&PeerContact) -> bool| {
        let reports = member.peer_reports.iter().filter(|report| predicate(&report.contact));
        super::names(reports.filter_map(|report| snapshot.member(report.peer)))
    };
    let in_contact = peers_with(|contact| *contact == PeerContact::InContact);
    let lost = peers_with(|contact| matches!(contact, PeerContact::HasLost { .. }));
    if !in_contact.is_empty() {
        parts.push(format!("reachable from {in_contact}"));
    }
    if !lost.is_empty() {
        parts.push(format!("unreachable from {lost}"));
    }
    parts.join("; ")
}

/// Every responding member accepts our connection and credentials.
pub(super) fn access(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    check_each_member(snapshot, |member| {
        let MemberState::AccessDenied { refusal, reason } = &member.state else { return None };
        let title = format!("cannot access {}: {}", member.label(), refusal.label());
        let finding = Finding::new("member-access", Severity::Warning, title).about([member.id]);
        Some(finding.evidence(reason.clone()).advice(refusal.advice()))
    })
}

/// Every listed member has started at least once.
pub(super) fn started(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    check_each_member(snapshot, |member| {
        if member.state != MemberState::NeverStarted || member.has_other_data {
            return None;
        }
        let title = format!("member {} was added but never started", member.label());
        let caution = if member.is_learner {
            ""
        } else {
            " A voter counts toward the quorum size as soon as it is added."
        };
        let remove =
            Remedy::by_plan(snapshot, "remove the member", Operation::Remove { member: member.id });
        let finding = Finding::new("member-started", Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "peer URLs {}, no client URL (a member publishes it on first start)",
                member.peer_urls.join(", ")
            ))
            .advice(with_data_caution(
                snapshot,
                &format!("Start the member, or remove it if it is not needed.{caution}"),
            ))
            .remedy(Remedy::manual("start it with --initial-cluster-state=existing", &[]));
        if !member.is_learner {
            return Some(finding.remedy(remove));
        }
        let words = ["repair", &member.id.to_string(), "--name", "NAME", "--guarded"];
        let title = "if an interrupted repair added it, resume the repair (replace NAME with the member's name)";
        let repair =
            |name| Operation::RepairMember { member: member.id, name, peer_urls: Vec::new() };
        // A member that never started has no name. If the plan lacks only that, the operator has to fill it in.
        // Otherwise `by_plan` reports what blocks the plan.
        let needs_only_a_name = commands(snapshot, &repair(Some("NAME".into()))).is_ok();
        let resume = match needs_only_a_name {
            true => Remedy::manual(title, &[&Etcdctl::of(snapshot).quoratectl(&words)]),
            false => Remedy::by_plan(snapshot, "resume an interrupted repair", repair(None)),
        };
        Some(finding.remedy(resume).remedy(remove))
    })
}

/// No member is far behind, in replication or in applying.
pub(super) fn lag(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|member| &member.lag)) {
        return Verdict::NoInput(reason);
    }
    check_each_member(snapshot, |member| {
        let behind = *member.lag.known()?;
        if behind <= thresholds.lag_entries || member.is_learner {
            return None;
        }
        let unapplied = match (member.commit_index.known(), member.applied_index.known()) {
            (Some(commit), Some(applied)) => commit.saturating_sub(*applied),
            _ => 0,
        };
        let (what, advice) = if unapplied > thresholds.lag_entries {
            (
                "is slow to apply entries",
                "Its disk or CPU is too slow, or a defragmentation or compaction is running.",
            )
        } else {
            (
                "lags behind the leader",
                "Check its fsync latency and the network to the leader. A lagging member adds no fault tolerance.",
            )
        };
        let title = format!("{} {what}", member.label());
        let finding = Finding::new("member-lag", Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "{behind} entries behind the leader, {unapplied} of them received but not applied"
            ))
            .advice(advice)
            .chart(Measure::Lag)
            .chart(Measure::Fsync);
        Some(finding)
    })
}

/// All members have the same member list.
pub(super) fn lists_agree(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    if snapshot.members.is_empty() {
        return Verdict::NoInput(NO_LIST.into());
    }
    if snapshot.dissenting_member_lists.is_empty() {
        return Verdict::fine();
    }
    let title = "members disagree on the member list";
    let finding = Finding::new("member-lists", Severity::Warning, title)
        .evidence(format!("a different list is reported by {}", snapshot.dissenting_member_lists.join(", ")))
        .advice("This is normal during a membership change. If it persists, that member is partitioned or was removed.");
    Verdict::Checked(vec![finding])
}
