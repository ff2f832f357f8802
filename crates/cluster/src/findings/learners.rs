//! Rule about learners.

use super::consistency::{before_adding, remove_learner};
use super::members::each;
use super::{Agreement, Finding, Remedy, Severity, Thresholds, Verdict};
use crate::model::{ClusterSnapshot, MemberState};
use crate::plan::Operation;
use crate::text::short_duration;

/// Reports learners, which are meant to be promoted.
pub(super) fn learner(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let leader_index = snapshot.leader_member().and_then(|l| l.commit_index.known().copied());
    each(snapshot, |member| {
        if !member.is_learner || member.state == MemberState::NeverStarted {
            return None;
        }
        let applied = member.applied_index.known().copied();
        // etcd allows promotion at 90 % of the leader's index.
        let progress = applied.zip(leader_index).map(|(own, leader)| own * 100 / leader.max(1));
        let title = format!("{} is a learner (non-voting member)", member.label());
        let finding = Finding::new("learner", Severity::Info, title).about([member.id]);
        let uptime = member.uptime(snapshot.at).map(short_duration);
        let running =
            uptime.map_or_else(String::new, |it| format!(", and has been running for {it}"));
        let promote = || {
            Remedy::by_plan(
                snapshot,
                "promote the learner",
                Operation::Promote { member: member.id },
            )
        };
        Some(match progress {
            _ if Agreement::of(snapshot, &[]) == Agreement::Different => finding
                .evidence("the voters hold different data, and it may have copied the wrong data from a leader")
                .advice("Do not promote it, now or later. Remove it, and then follow the finding about different data.")
                .remedy(remove_learner(snapshot, member)),
            Some(share) if share >= 90 => finding
                .evidence(format!("it has {share} % of the leader's log{running}"))
                .advice(before_adding(snapshot, &format!(
                    "It has caught up, but adds no fault tolerance until it is promoted. Its data was not hashed, because \
                     a learner rejects the request, so run `quoratectl doctor` again after the promotion. If you doubt \
                     its data, or it joined before a member with different data was removed, run `quoratectl repair {} \
                     --guarded` instead, which replaces it with a new voter.",
                    member.id
                )))
                .remedy(promote()),
            Some(share) => finding
                .evidence(format!("it has {share} % of the leader's log; promotion needs 90 %"))
                .advice("Wait until it has caught up, then promote it."),
            None => finding
                .evidence("its replication progress is unknown")
                .advice("Check that it is running."),
        })
    })
}
