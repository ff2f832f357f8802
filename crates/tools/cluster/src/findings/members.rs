//! Rules about individual members: liveness, access, first start, lag and member list agreement.

use quorate_advice::{Condition, Flag, Supervisor, Title};
use quorate_net::is_on_every_host;

use super::certificates::has_lapsed_peer_certificate;
use super::consistency::with_data_caution;
use super::links::{self, broken_links, loopback_peer_url, stale_peer_url};
use super::outsiders::{added_by_mistake, outsider};
use super::pod::Pod;
use super::quorum::public_endpoint;
use super::step;
use super::{Finding, Remedy, Rule, Severity, Thresholds, Verdict, all_unknown, limits};
use crate::plan::{Etcdctl, Feature, Operation, advised_step};
use quorate_advice::text::printable;
use quorate_observe::{
    ClusterSnapshot, Contact, Measure, MemberSnapshot, MemberState, Misdirected, Origin,
    PeerContact, Reach, Reachability, UnmatchedState, is_same,
};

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
    let reachability = snapshot.reachability();
    check_each_member(snapshot, |member| {
        // The consistency rule reports a member that has another cluster's data. Such a member looks down, but may have
        // the only copy of that data.
        if member.has_other_data || is_reported_as_other_cluster(snapshot, member) {
            return None;
        }
        let cause = rejected(snapshot, member)
            .or_else(|| stale_peer_url(snapshot, &reachability, member))
            .or_else(|| broken_links(snapshot, &reachability, member))
            .or_else(|| locked_out(snapshot, member))
            .or_else(|| misdirected(snapshot, &reachability, member))
            .or_else(|| links::namesake(snapshot, member));
        if cause.is_some() {
            return cause;
        }
        let is_working =
            reachability.member(member.id).is_some_and(|found| found.state == Reach::Working);
        let Some((severity, title, advice)) = describe_state(snapshot, member, is_working) else {
            return loopback_peer_url(snapshot, member);
        };
        let is_unresolved = member.addresses.iter().any(|it| it.contact.failed_lookup().is_some());
        // This host cannot resolve the names of its containers anyway.
        let advice = &*match is_unresolved
            && !snapshot.audit.ports.is_stopped_container(&member.peer_urls)
        {
            true => {
                format!("Its name does not resolve here: if DNS is down, fix that first. {advice}")
            }
            false => advice.to_owned(),
        };
        let finding = Finding::new(Rule::MemberUp, severity, title)
            .about([member.id])
            .evidence(peer_reports(snapshot, member))
            .symptom();
        Some(match member.state.is_removable() {
            true => with_ways_back(snapshot, &reachability, member, finding, advice),
            false => finding.advice(advice),
        })
    })
}

/// Whether the `one-cluster` rule reports the server at the member's address.
fn is_reported_as_other_cluster(snapshot: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    snapshot.unmatched_endpoints.iter().any(|unmatched| {
        matches!(unmatched.state, UnmatchedState::OtherCluster { .. })
            && member.term.known().is_none()
            && member.client_urls.iter().any(|url| is_same(url, &unmatched.endpoint))
    })
}

/// Reports a member that is out of contact because its peers reject it.
fn rejected(snapshot: &ClusterSnapshot, member: &MemberSnapshot) -> Option<Finding> {
    if matches!(member.leader.known(), Some(Some(_))) || member.has_peer_contact() {
        return None;
    }
    let finding = added_by_mistake(snapshot, member)
        .or_else(|| outsider(snapshot, Rule::MemberUp, &member.label(), &member.peer_urls));
    Some(finding?.about([member.id]))
}

/// Reports an advertised URL that leads to another member. A member that is down has a more urgent finding.
fn misdirected(
    snapshot: &ClusterSnapshot,
    reachability: &Reachability,
    member: &MemberSnapshot,
) -> Option<Finding> {
    let Misdirected { url, responder } = member.misdirected.as_ref()?;
    reachability.member(member.id).filter(|found| found.state != Reach::Broken)?;
    let (name, other) = (member.label(), snapshot.label_of(*responder));
    let finding = Finding::new(Rule::MemberUp, Severity::Warning, format!("the address of {name} leads to {other}"))
        .about([member.id])
        .evidence(format!("{name} advertises {}, but {other} responds there", printable(url.as_bytes())))
        .advice(format!(
            "Correct the name in DNS or /etc/hosts, or the --advertise-client-urls of {name}. Until then, what a client \
             sends to {name} reaches {other}."
        ));
    Some(finding)
}

/// Adds the advice and the remedies for a member that is down.
fn with_ways_back(
    snapshot: &ClusterSnapshot,
    reachability: &Reachability,
    member: &MemberSnapshot,
    finding: Finding,
    advice: &str,
) -> Finding {
    let replace = Operation::Replace { member: member.id, name: None, peer_urls: Vec::new() };
    let is_another_down =
        reachability.voters().any(|other| other.id != member.id && other.state == Reach::Broken);
    if let Some(pod) = Pod::of(snapshot, member) {
        return pod.advise(finding, !is_another_down && advised_step(snapshot, &replace).is_ok());
    }

    let finding = match snapshot.local_member(member.id).map(|local| &local.examined) {
        // A restart would lose what was deleted under it.
        Some(local)
            if local.deleted.is_none()
                && !local.is_denied
                && local.supervisor != Supervisor::None =>
        {
            finding.steps(snapshot, Title::then("restart it"), [step::start(snapshot, local, None)])
        }
        _ => finding.look_closer(snapshot, member.id),
    };
    let finding = match finding.remedies.is_empty() {
        true => finding.remedy(Remedy::manual("restart it with its existing data directory")),
        false => finding,
    };
    let advice = &*format!("{advice} {}", finding.advice).trim_end().to_owned();
    if snapshot.is_quorum_lost() {
        return finding.advice(advice);
    }
    let rejoin = step::rejoin(snapshot, None, public_endpoint(snapshot));
    // `rejoin` also configures and starts the new member, but it needs a host for that member.
    let can_rejoin = !member.peer_urls.iter().all(|url| is_on_every_host(url))
        && public_endpoint(snapshot).is_some()
        && rejoin.commands(snapshot.place()).is_ok()
        && advised_step(snapshot, &replace).is_ok();
    if !is_another_down && (can_rejoin || Feature::Learners.lacking(snapshot).is_some()) {
        return finding.advice(with_data_caution(snapshot, advice)).steps(
            snapshot,
            Title::when("its disk is lost", "replace the member from its host or a new one"),
            [rejoin],
        );
    }
    finding.advice(with_data_caution(snapshot, advice)).remedy(match is_another_down {
        // A cluster accepts no new member while a voter is down, so a replacement has to wait.
        true => Remedy::by_plan(
            snapshot,
            Title::when("its disk is lost", "remove it; add a new member once no voter is down"),
            Operation::Remove { member: member.id },
        ),
        false => Remedy::by_plan(
            snapshot,
            Title::when("its disk is lost", "replace the member"),
            replace,
        ),
    })
}

/// The severity, title and advice for a member that does not respond.
fn describe_state(
    snapshot: &ClusterSnapshot,
    member: &MemberSnapshot,
    is_working: bool,
) -> Option<(Severity, String, &'static str)> {
    let name = member.label();
    let is_stopped = snapshot.audit.ports.is_stopped_container(&member.peer_urls);
    Some(match &member.state {
        MemberState::Lost { .. } | MemberState::Unreachable { .. } if is_stopped && !is_working => {
            (
                Severity::Warning,
                format!("{name} is down: its container on this host is stopped"),
                "Start the container with its existing data.",
            )
        }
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
            "Read its log, and check its process, its disk and its free space. Then restart it. After a start, it also looks \
             hung if a firewall blocks the peer port.",
        ),
        MemberState::Lost { .. } => (
            Severity::Warning,
            format!("{name} is lost: unreachable from here, and a peer has lost contact"),
            "Check whether its host is down, or a firewall blocks its peer port. Replace the member only if the host is permanently gone.",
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
        Finding::new(Rule::MemberUp, Severity::Warning, title)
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
        let finding = Finding::new(Rule::MemberAccess, Severity::Warning, title).about([member.id]);
        Some(finding.evidence(reason.clone()).advice(refusal.advice()).symptom())
    })
}

/// Every listed member has started at least once.
pub(super) fn started(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    check_each_member(snapshot, |member| {
        // A server that has started as another cluster has its own finding.
        let started_as =
            snapshot.audit.ports.identity(&member.peer_urls).and_then(|found| found.cluster_id);
        let is_elsewhere = started_as.is_some_and(|id| Some(&id) != snapshot.cluster_id.last());
        if member.state != MemberState::NeverStarted || member.has_other_data || is_elsewhere {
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
        let finding = Finding::new(Rule::MemberStarted, Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "peer URLs {}, no client URL (a member publishes it on first start)",
                member.peer_urls.join(", ")
            ));
        if let Some(pod) = Pod::of(snapshot, member) {
            return Some(pod.advise(finding, false));
        }
        let finding =
            finding.remedy(Remedy::manual("start it with --initial-cluster-state=existing"));
        if snapshot.is_quorum_lost() {
            let advice = "Start the member. Members cannot be removed without quorum.";
            return Some(finding.advice(advice).look_closer(snapshot, member.id));
        }
        let finding = finding.advice(with_data_caution(
            snapshot,
            &format!("Start the member, or remove it if it is not needed.{caution}"),
        ));
        if !member.is_learner {
            return Some(examine_or_remove(snapshot, member, finding, remove));
        }
        let id = member.id.to_string();
        let words = ["repair", &id, Flag::Name.as_ref(), "NAME", Flag::Guarded.as_ref()];
        let title = Title::when(
            "an interrupted repair added it",
            "resume the repair (replace NAME with the member's name)",
        );
        let repair =
            |name| Operation::RepairMember { member: member.id, name, peer_urls: Vec::new() };
        // A member that never started has no name. If the plan lacks only that, the operator has to fill it in.
        // Otherwise `by_plan` reports what blocks the plan.
        let needs_only_a_name = advised_step(snapshot, &repair(Some("NAME".into()))).is_ok();
        let resume = match needs_only_a_name {
            true => Remedy::of(snapshot, title, [Etcdctl::of(snapshot).step(&words)]),
            false => Remedy::by_plan(snapshot, "resume an interrupted repair", repair(None)),
        };
        Some(finding.remedy(resume).remedy(remove))
    })
}

/// Somebody has added it, so its start has probably failed. Only its host shows why.
fn examine_or_remove(
    snapshot: &ClusterSnapshot,
    member: &MemberSnapshot,
    finding: Finding,
    mut remove: Remedy,
) -> Finding {
    let has_own_host = !member.peer_urls.iter().all(|url| is_on_every_host(url));
    if !has_own_host || !step::has_unexamined_hosts(snapshot) {
        return finding.remedy(remove);
    }
    remove.title.condition = Condition::If("it is not needed".to_owned());
    finding.look_closer(snapshot, member.id).remedy(remove)
}

/// No member is far behind, in replication or in applying.
pub(super) fn lag(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|member| &member.lag)) {
        return Verdict::NoInput(reason);
    }
    check_each_member(snapshot, |member| {
        let behind = *member.lag.known()?;
        if behind <= limits::LAG_ENTRIES || member.is_learner {
            return None;
        }
        let unapplied = match (member.commit_index.known(), member.applied_index.known()) {
            (Some(commit), Some(applied)) => commit.saturating_sub(*applied),
            _ => 0,
        };
        let (what, advice) = if unapplied > limits::LAG_ENTRIES {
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
        let finding = Finding::new(Rule::MemberLag, Severity::Warning, title)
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
    let finding = Finding::new(Rule::MemberLists, Severity::Warning, title)
        .evidence(format!("a different list is reported by {}", snapshot.dissenting_member_lists.join(", ")))
        .advice("This is normal during a membership change. If it persists, that member is partitioned or was removed.");
    Verdict::Checked(vec![finding])
}
