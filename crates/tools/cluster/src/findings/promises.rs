//! Checks a finished report against the three promises of the verdict. Debug builds check every report, so every test that
//! evaluates a snapshot checks them too.
//!
//! The conditions are written from the snapshot, and not with the code that keeps the promises.

use super::{ClusterState, Finding, Remedy, Report, Severity, Topic};
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, MemberState, Reach};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Breach {
    /// The cluster is called healthy, although this member was not seen to serve.
    HealthyWithout(MemberId),
    /// This member does not serve, and has no finding.
    Unreported(MemberId),
    /// A contradiction is not reported, or a change of the members or their data is advised during it.
    Contradiction,
}

pub(super) fn breach(report: &Report, cluster: &ClusterSnapshot) -> Option<Breach> {
    for member in &cluster.members {
        let is_failing = fails(report, cluster, member);
        let is_reading = member.state.is_reached()
            && !member.is_learner
            && member.linearizable_read.is_pending();
        let is_unseen = is_failing || is_reading || member.state.is_undecided();
        if is_unseen && report.state == ClusterState::Healthy {
            return Some(Breach::HealthyWithout(member.id));
        }
        let is_paused = member.is_defragmenting.known() == Some(&true);
        let is_own = |it: &Finding| {
            it.members.contains(&member.id) && (it.severity < Severity::Info || is_paused)
        };
        if is_failing && !report.findings.iter().any(is_own) {
            return Some(Breach::Unreported(member.id));
        }
    }
    let is_reported = report.findings.iter().any(|it| it.topic == Some(Topic::Contradiction));
    let advises_change =
        report.findings.iter().flat_map(|it| &it.remedies).any(Remedy::changes_members);
    (cluster.commits_without_majority() && (!is_reported || advises_change))
        .then_some(Breach::Contradiction)
}

/// Members that respond during an outage do not count, because they share its finding.
fn fails(report: &Report, cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    let reach = report.reachability.member(member.id).map(|found| found.state);
    match member.state {
        MemberState::NotPolled | MemberState::Silent { .. } => false,
        MemberState::Healthy | MemberState::Impaired { .. } => cluster.is_left_behind(member),
        MemberState::Unreachable { .. } => reach != Some(Reach::Working),
        MemberState::NeverStarted
        | MemberState::AccessDenied { .. }
        | MemberState::Dead { .. }
        | MemberState::Hung { .. }
        | MemberState::NotReady { .. }
        | MemberState::Lost { .. } => true,
    }
}
