//! Rule about learners, and the advice to remove them that other rules share.

use super::consistency::with_data_caution;
use super::coverage::names;
use super::members::check_each_member;
use super::{Finding, Remedy, Rule, Severity, Thresholds, Verdict};
use crate::plan::{Operation, advised_step, doubt_about_learner, ready_share};
use quorate_advice::text::short_duration;
use quorate_observe::{ClusterSnapshot, MemberSnapshot, MemberState};

/// Reports learners, which are meant to be promoted. The promote plan decides whether that is safe.
pub(super) fn learner(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    check_each_member(cluster, |member| {
        let is_started = member.is_learner && member.state != MemberState::NeverStarted;
        is_started.then(|| learner_finding(cluster, member))
    })
}

pub(super) fn learner_finding(cluster: &ClusterSnapshot, learner: &MemberSnapshot) -> Finding {
    let doctor = cluster.place().doctor();
    let ctl = cluster.place().ctl();
    let title = format!("{} is a learner (non-voting member)", learner.label());
    let finding = Finding::new(Rule::Learner, Severity::Info, title).about([learner.id]);
    if let Some(doubt) = doubt_about_learner(cluster, learner.id) {
        return finding
            .evidence(doubt)
            .advice(format!("Do not promote it, now or later. Remove it, keep its data directory, and run `{doctor}` again."))
            .remedy(remove_learner(cluster, learner));
    }
    let Some(share) = ready_share(cluster, Some(learner)).filter(|_| learner.state.is_reached())
    else {
        return finding
            .evidence("its replication progress is unknown")
            .advice("Check that it is running.");
    };
    let uptime = learner.uptime(cluster.at).map(short_duration);
    let running =
        uptime.map_or_else(String::new, |uptime| format!(", and has been running for {uptime}"));
    let finding = finding
        .evidence(format!("it has {:.0} % of the leader's log{running}", (share * 100.0).floor()));
    let promote = Operation::Promote { member: learner.id };
    if let Err(obstacle) = advised_step(cluster, &promote) {
        return finding.advice(format!("Do not promote it yet, because {obstacle}."));
    }
    let advice = format!(
        "It has caught up, but adds no fault tolerance until it is promoted. Its data was not hashed, because a learner \
         rejects the request, so run `{doctor}` again after the promotion. If you doubt its data, or it joined \
         before a member with different data was removed, run `{ctl} repair {} --guarded` instead, which replaces \
         it with a new voter.",
        learner.id
    );
    let promote = Remedy::by_plan(cluster, "promote the learner", promote);
    finding.advice(with_data_caution(cluster, &advice)).remedy(promote)
}

/// The reason to remove every learner when data has diverged. Once the wrong voter is gone, nothing shows whether a
/// learner has copied its data.
pub(super) const WHY_REMOVE_LEARNERS: &str =
    "A learner cannot be hashed, and may have copied wrong data from a leader.";

/// Puts the removal of `learners` before the finding's own advice and remedies. `why` is a full sentence.
pub(super) fn remove_first<'a>(
    cluster: &ClusterSnapshot,
    learners: impl Iterator<Item = &'a MemberSnapshot>,
    why: &str,
    mut finding: Finding,
) -> Finding {
    let doctor = cluster.place().doctor();
    let learners: Vec<_> = learners.collect();
    if learners.is_empty() {
        return finding;
    }
    finding.remedies.splice(..0, learners.iter().map(|learner| remove_learner(cluster, learner)));
    let noun = if learners.len() == 1 { "learner" } else { "learners" };
    let advice = format!(
        "First remove {noun} {}, without deleting any data directory, and run `{doctor}` again. {why} {}",
        names(learners),
        finding.advice
    );
    finding.advice(advice)
}

pub(super) fn remove_learner(cluster: &ClusterSnapshot, learner: &MemberSnapshot) -> Remedy {
    let title = format!("remove learner {}", learner.label());
    Remedy::by_plan(cluster, title, Operation::Remove { member: learner.id })
}
