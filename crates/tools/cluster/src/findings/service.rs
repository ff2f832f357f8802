//! Decides for each listed member whether it was seen to serve. The verdict follows from that, and a member that does
//! not serve gets a finding even if no rule knows why.

use super::{Finding, Report, Rule, Severity};
use quorate_observe::{ClusterSnapshot, Fault, MemberSnapshot, MemberState, Reach, Reachability};

/// The rules whose findings say that a member does not serve. Others, such as an expiry, merely name it.
const SERVICE_RULES: [Rule; 8] = [
    Rule::MemberUp,
    Rule::MemberAccess,
    Rule::MemberStarted,
    Rule::Stall,
    Rule::Serving,
    Rule::LeaderAgreement,
    Rule::OneCluster,
    Rule::Consistency,
];

/// From the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    /// It serves this host. Or only the path from here fails, as through a tunnel, and its peers reach it.
    Seen,
    /// By a defragmentation.
    Paused,
    /// One of its probes has not ended.
    Pending,
    Fails,
}

impl Service {
    pub(super) fn of(member: &MemberSnapshot, model: &Reachability) -> Self {
        let is_working = model.member(member.id).is_some_and(|found| found.state == Reach::Working);
        let service = match &member.state {
            MemberState::NotPolled | MemberState::Silent { .. } => Self::Pending,
            // An alarm is the whole cluster's problem.
            MemberState::Healthy | MemberState::Impaired { fault: Fault::Alarm { .. } } => {
                Self::of_responding(member)
            }
            // A member publishes its client URLs before it first serves.
            MemberState::Unreachable { .. } if is_working && !member.client_urls.is_empty() => {
                Self::Seen
            }
            _ => Self::Fails,
        };
        let is_defragmenting = member.is_defragmenting.known() == Some(&true);
        if service != Self::Seen && is_defragmenting { Self::Paused } else { service }
    }

    fn of_responding(member: &MemberSnapshot) -> Self {
        // A learner serves no linearizable reads.
        let is_reading = !member.is_learner && member.linearizable_read.is_pending();
        if member.is_stalled() {
            Self::Fails
        } else if is_reading || member.term.is_stale() {
            Self::Pending
        } else {
            Self::Seen
        }
    }

    /// An endpoint whose first probe has not ended may lead to a server that is not listed.
    pub(super) fn worst(cluster: &ClusterSnapshot, model: &Reachability) -> Self {
        let members = cluster.members.iter().map(|member| Self::of(member, model));
        let endpoint = cluster.has_pending_endpoint.then_some(Self::Pending);
        members.chain(endpoint).max().unwrap_or(Self::Pending)
    }
}

/// The rules leave some members to each other, and each may lack its input. This adds the findings that are then missing.
pub(super) fn report_the_rest(report: &mut Report, cluster: &ClusterSnapshot) {
    for member in &cluster.members {
        let name = member.label();
        // An outage is the finding of all members that respond.
        let shares_outage =
            member.state.is_reached() && report.reachability.quorum != Reach::Working;
        let finding = match Service::of(member, &report.reachability) {
            Service::Seen | Service::Pending => continue,
            _ if shares_outage => continue,
            Service::Paused => Finding::new(
                Rule::Serving,
                Severity::Info,
                format!("{name} is paused by a defragmentation"),
            )
            .advice("Wait for it to finish."),
            Service::Fails => Finding::new(
                Rule::Serving,
                Severity::Warning,
                format!("{name} was not seen to serve this cluster"),
            )
            .evidence(describe(member))
            .advice("It may still be receiving its data. Read its log. Do not stop or remove another member meanwhile."),
        };
        let is_own =
            |it: &Finding| SERVICE_RULES.contains(&it.rule) && it.members.contains(&member.id);
        if report.findings.iter().any(|it| is_own(it) && it.severity <= finding.severity) {
            continue;
        }
        // That rule's note would say that the member is fine.
        report.findings.retain(|it| !(is_own(it) && it.rule == Rule::MemberUp));
        report.passed.retain(|it| it.rule != Rule::Serving);
        report.findings.push(finding.about([member.id]).symptom());
    }
}

fn describe(member: &MemberSnapshot) -> String {
    if member.client_urls.is_empty() {
        "it has not published a client URL, which a member does before it first serves".to_owned()
    } else if member.is_stalled() {
        "it has stopped applying entries".to_owned()
    } else {
        format!("its state is: {}", member.state.label())
    }
}
