//! Withholds advice while the evidence contradicts itself.
//!
//! A snapshot that etcd 3.4 has restored keeps the old members in its database, and etcd 3.6 lists them although Raft does
//! not have them. Removing such a member crashes every real one.

use super::{Finding, Remedy, Report, Rule, Severity, Topic};
use quorate_observe::{ClusterSnapshot, Reach};

/// These rules advise adding, removing or replacing a member.
const MEMBERSHIP_RULES: [Rule; 3] = [Rule::MemberUp, Rule::MemberStarted, Rule::Learner];

/// Reports the contradiction in place of the quorum. The findings about members stay for their alerts, without their steps.
pub(super) fn withhold_advice(report: &mut Report, cluster: &ClusterSnapshot) {
    if !cluster.commits_without_majority() {
        return;
    }
    let model = &report.reachability;
    let is_down = |id| model.member(id).is_some_and(|found| found.state == Reach::Broken);
    let down = Vec::from_iter(cluster.voters().filter(|voter| is_down(voter.id)));
    let votes = model.votes();
    let title = "the evidence contradicts itself: writes commit without a majority";
    let finding = Finding::new(Rule::Quorum, Severity::Warning, title)
        .about(down.iter().map(|voter| voter.id))
        .subject("contradiction")
        .evidence(format!(
            "{} of the {} listed voters are needed, but these seem to be down: {}",
            votes.needed(),
            votes.voters,
            super::names(down)
        ))
        .advice(
            "Do not add, remove or replace a member. Either those voters run, and only this host cannot reach them, or the \
             list has members that the cluster does not count. That follows a restore by an older release, and removing \
             one of them crashes the cluster. Check on their hosts whether they run, and take a backup.",
        );
    report.findings.retain(|finding| finding.rule != Rule::Quorum);
    for other in report.findings.iter_mut().filter(|it| MEMBERSHIP_RULES.contains(&it.rule)) {
        other.advice =
            format!("Do not remove or replace it: {title}. Check on its host whether it runs.");
        other.remedies.clear();
    }
    for other in
        report.findings.iter_mut().filter(|it| it.remedies.iter().any(Remedy::changes_members))
    {
        other.advice = format!(
            "Do not change the members or their data yet: {title}. After that: {}",
            other.advice
        );
        other.remedies.retain(|remedy| !remedy.changes_members());
    }
    report.findings.push(Finding { topic: Some(Topic::Contradiction), ..finding });
}
