//! Rules about single members: alive, readable, started, close to the leader, agreeing on who belongs.

use super::{Finding, Remedy, Severity, Thresholds, Verdict, all_unknown};
use crate::model::{
    ClusterSnapshot, Contact, Hearing, Measure, MemberSnapshot, MemberState, Origin,
};
use crate::plan::Act;

const NO_LIST: &str = "the member list is not known";

fn each(snapshot: &ClusterSnapshot, judge: impl Fn(&MemberSnapshot) -> Option<Finding>) -> Verdict {
    if snapshot.members.is_empty() {
        return Verdict::NotKnown(NO_LIST.into());
    }
    Verdict::Checked(snapshot.members.iter().filter_map(judge).collect())
}

/// Every member is alive, and can be reached from here.
pub(super) fn up(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let is_quorum_lost = snapshot.is_quorum_lost();
    each(snapshot, |member| {
        let name = member.label();
        let (severity, title, advice) = match &member.state {
            MemberState::Dead { .. } if is_quorum_lost => (
                Severity::Warning,
                format!("{name} is dead: its machine refuses the connection"),
                "Start it again with its data directory. Without a quorum no member can be removed or replaced.",
            ),
            MemberState::Dead { .. } => (
                Severity::Warning,
                format!("{name} is dead: its machine refuses the connection"),
                "Start it again with its data directory. Is the disk gone? Replace it.",
            ),
            MemberState::Hung { .. } => (
                Severity::Warning,
                format!("{name} hangs: it takes connections and answers nothing"),
                "Look at its process and its disk, then restart it.",
            ),
            MemberState::Lost { .. } => (
                Severity::Warning,
                format!("{name} is lost: neither we nor the other members reach it"),
                "Look at its machine: is it off, or cut off? Replace the member only if the machine is gone for good.",
            ),
            MemberState::Unreachable { is_heard: true, .. } => (
                Severity::Info,
                format!("{name} cannot be reached from here, and is well"),
                "Look at the way from here: VPN, firewall, tunnel. The member needs nothing.",
            ),
            MemberState::Unreachable { .. } => (
                Severity::Warning,
                format!("{name} cannot be reached from here, and nobody can tell whether it lives"),
                "Look at the way from here first: VPN, firewall, tunnel.",
            ),
            _ => return None,
        };
        let finding = Finding::new("member-up", severity, title)
            .about([member.id])
            .evidence(peer_reports(snapshot, member))
            .advice(advice);
        if !member.state.may_be_given_up() {
            return Some(finding);
        }
        let restart = Remedy::by_hand("start it again with its data directory", &[]);
        if is_quorum_lost {
            return Some(finding.remedy(restart));
        }
        let act = Act::Replace { member: member.id, name: None, peer_urls: Vec::new() };
        let replace = Remedy::by_plan(snapshot, "the disk is gone: replace it", act);
        Some(finding.remedy(restart).remedy(replace))
    })
}

/// How every address failed, and what the others say.
fn peer_reports(snapshot: &ClusterSnapshot, member: &MemberSnapshot) -> String {
    let mut parts: Vec<String> = Vec::new();
    for address in &member.addresses {
        if let Contact::Fails { reason, .. } = &address.contact {
            let given = if address.origin == Origin::Given { " (given)" } else { "" };
            parts.push(format!("{}{given}: {reason}", address.url));
        }
    }
    let who = |wanted: fn(&Hearing) -> bool| {
        let words = member.peer_reports.iter().filter(|word| wanted(&word.says));
        let names = words.filter_map(|word| snapshot.member(word.peer));
        names.map(MemberSnapshot::label).collect::<Vec<_>>().join(", ")
    };
    let hears = who(|says| *says == Hearing::Hears);
    let lost = who(|says| matches!(says, Hearing::HasLost { .. }));
    if !hears.is_empty() {
        parts.push(format!("heard by {hears}"));
    }
    if !lost.is_empty() {
        parts.push(format!("lost by {lost}"));
    }
    parts.join("; ")
}

/// Every member that answers answers us.
pub(super) fn access(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    each(snapshot, |member| {
        let MemberState::RefusesUs { refusal, reason } = &member.state else { return None };
        let title = format!("{} answers, but not to us: {}", member.label(), refusal.word());
        let finding = Finding::new("member-access", Severity::Warning, title).about([member.id]);
        Some(finding.evidence(reason.clone()).advice(refusal.advice()))
    })
}

/// Every listed member has started once.
pub(super) fn started(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    each(snapshot, |member| {
        if member.state != MemberState::NeverStarted {
            return None;
        }
        let title = format!("member {} was added but never started", member.label());
        let voice = if member.is_learner {
            ""
        } else {
            " A voter counts against the quorum from the moment it is added."
        };
        let remove = Remedy::by_plan(snapshot, "remove it", Act::Remove { member: member.id });
        let finding = Finding::new("member-started", Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "peer URLs {}, no client URL: it publishes one when it starts",
                member.peer_urls.join(", ")
            ))
            .advice(format!("Start it, or remove it if nobody will.{voice}"))
            .remedy(Remedy::by_hand("start it with --initial-cluster-state=existing", &[]))
            .remedy(remove);
        Some(finding)
    })
}

/// No member is far behind, in replication or in applying.
pub(super) fn lag(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|member| &member.lag)) {
        return Verdict::NotKnown(reason);
    }
    each(snapshot, |member| {
        let behind = *member.lag.known()?;
        if behind <= thresholds.lag_entries || member.is_learner {
            return None;
        }
        let own = match (member.commit_index.known(), member.applied_index.known()) {
            (Some(commit), Some(applied)) => commit.saturating_sub(*applied),
            _ => 0,
        };
        let (what, advice) = if own > thresholds.lag_entries {
            (
                "applies too slowly",
                "Its disk or CPU is too slow, or a defragmentation or compaction runs.",
            )
        } else {
            (
                "lags behind the leader",
                "Look at its disk (fsync) and at the network to the leader; while it lags it is no safety margin.",
            )
        };
        let title = format!("{} {what}", member.label());
        let finding = Finding::new("member-lag", Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "{behind} entries behind the leader, {own} of them received but not applied"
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
        return Verdict::NotKnown(NO_LIST.into());
    }
    if snapshot.dissenting_member_lists.is_empty() {
        return Verdict::fine();
    }
    let title = "the members disagree on who belongs";
    let finding = Finding::new("member-lists", Severity::Warning, title)
        .evidence(format!("another list from {}", snapshot.dissenting_member_lists.join(", ")))
        .advice("Normal for a moment during a membership change. If it stays, that member is cut off or was removed.");
    Verdict::Checked(vec![finding])
}

/// A learner does not stay one.
pub(super) fn learner(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let leader_index = snapshot.leader_member().and_then(|l| l.commit_index.known().copied());
    each(snapshot, |member| {
        if !member.is_learner || member.state == MemberState::NeverStarted {
            return None;
        }
        let applied = member.applied_index.known().copied();
        // etcd promotes from 90 % of the leader's index.
        let progress = applied.zip(leader_index).map(|(own, leader)| own * 100 / leader.max(1));
        let title = format!("{} is a learner and has no vote", member.label());
        let finding = Finding::new("learner", Severity::Info, title).about([member.id]);
        let promote =
            || Remedy::by_plan(snapshot, "give it its vote", Act::Promote { member: member.id });
        Some(match progress {
            Some(share) if share >= 90 => finding
                .evidence(format!("it has {share} % of the leader's log"))
                .advice(format!("It is in sync: etcdctl member promote {}", member.id))
                .remedy(promote()),
            Some(share) => finding
                .evidence(format!("it has {share} % of the leader's log, promotion needs 90 %"))
                .advice("Wait until it has caught up, then promote it."),
            None => finding.evidence("its progress is not known").advice("Make sure that it runs."),
        })
    })
}
