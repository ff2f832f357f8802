//! Explains what a rule could not check, and what would make the check possible.
//!
//! Each such explanation is a `Gap`: a reason and a remedy.

use std::time::Duration;

use super::rules::Input;
use crate::audit::{Gap, GapKind};
use quorate_observe::{ClusterSnapshot, MemberSnapshot, MemberState, Value};

pub(super) const PASS_METRICS_URLS: &str =
    "Pass --metrics-urls with each member's --listen-metrics-urls or --listen-client-http-urls.";

pub(super) const FIX_FINDINGS: &str = "Fix the findings first.";

const REACH_EVERY_MEMBER: &str = "Check again from a host that reaches every member.";

const CHECK_AGAIN: &str = "Check again in a moment.";

/// The coverage gap for a rule that could not run at all.
pub(super) fn gap_for_whole_rule(cluster: &ClusterSnapshot, reason: String) -> Gap {
    let is_not_responding = |member: &MemberSnapshot| member.term.known().is_none();
    let is_serving_reads = cluster.is_serving.known() == Some(&true);
    let lacks_metrics = cluster.members.iter().all(|member| member.metrics_url.known().is_none());
    match (is_serving_reads, lacks_metrics) {
        // Two causes take precedence. Without a member list, even the rule's own `reason` would be a guess.
        _ if cluster.members.is_empty() => not_audited(cluster),
        _ if cluster.leader_member().is_some_and(is_not_responding) => {
            Gap::new(reason, REACH_EVERY_MEMBER).with_kind(GapKind::SilentMember)
        }
        (false, _) => Gap::new(reason, FIX_FINDINGS),
        (true, true) => no_metrics(&cluster.members.iter().collect::<Vec<_>>()),
        (true, false) => Gap::new(reason, CHECK_AGAIN),
    }
}

/// The coverage gap for a background check that has no result yet.
pub(super) fn not_audited(cluster: &ClusterSnapshot) -> Gap {
    match cluster.members.is_empty() {
        true => Gap::new("member list unknown", FIX_FINDINGS),
        false => Gap::new("the check has not finished, or was not recorded", CHECK_AGAIN),
    }
}

/// One gap for each cause of members lacking `input`.
pub(super) fn gaps_for_missing_input(cluster: &ClusterSnapshot, input: Input) -> Vec<Gap> {
    // A member that has never started has nothing to check.
    let started = cluster.members.iter().filter(|member| member.state != MemberState::NeverStarted);
    let lacking = started.filter(|member| input(member).is_some());
    // Every status response has a term, so a member without one is not responding.
    let (silent, responding): (Vec<_>, Vec<_>) = lacking.partition(|m| m.term.known().is_none());
    let (without_metrics, others): (Vec<_>, Vec<_>) =
        responding.into_iter().partition(|member| member.metrics_url.known().is_none());
    let mut gaps = Vec::new();
    if !silent.is_empty() {
        let is_out_of_reach =
            |member: &&MemberSnapshot| matches!(member.state, MemberState::Unreachable { .. });
        let remedy = match silent.iter().all(is_out_of_reach) {
            true => REACH_EVERY_MEMBER,
            false => FIX_FINDINGS,
        };
        gaps.push(
            Gap::new(format!("no status from {}", names(silent)), remedy)
                .with_kind(GapKind::SilentMember),
        );
    }
    if !without_metrics.is_empty() {
        gaps.push(no_metrics(&without_metrics));
    }
    if let Some(reason) = others.first().and_then(|member| input(member)) {
        let remedy = "Check this on the member's host.";
        gaps.push(Gap::new(format!("{}: {reason}", names(others)), remedy));
    }
    gaps
}

/// The gaps for the responding voters that lack a value which is measured with linearizable reads.
pub(super) fn failed_reads(
    cluster: &ClusterSnapshot,
    value: fn(&MemberSnapshot) -> &Value<Duration>,
) -> Vec<Gap> {
    let responding_voters =
        cluster.members.iter().filter(|m| !m.is_learner && m.term.known().is_some());
    let (pending, failed): (Vec<_>, Vec<_>) = responding_voters
        .filter(|m| value(m).known().is_none())
        .partition(|m| value(m).is_pending());
    let gaps = [
        (pending, "too few linearizable reads have finished", CHECK_AGAIN),
        (
            failed,
            "linearizable reads fail or are denied",
            "Fix the findings first, or pass --user.",
        ),
    ];
    let gaps = gaps.into_iter().filter(|(members, ..)| !members.is_empty());
    gaps.map(|(on, reason, remedy)| Gap::new(format!("{reason} on {}", names(on)), remedy))
        .collect()
}

fn no_metrics(members: &[&MemberSnapshot]) -> Gap {
    Gap::new(format!("no metrics from {}", names(members.iter().copied())), PASS_METRICS_URLS)
}

/// The members' labels, separated by commas.
pub fn names<'a>(members: impl IntoIterator<Item = &'a MemberSnapshot>) -> String {
    members.into_iter().map(MemberSnapshot::label).collect::<Vec<_>>().join(", ")
}
