//! Promotion of a learner to a voter.

use super::checks::{known, quorum, same_data, serving};
use super::command::Etcdctl;
use super::members::{majorities, single_step_plan};
use super::{Action, Check, Plan, Step, Verdict};
use crate::findings::differs_from_a_voter;
use crate::model::{ClusterSnapshot, MemberId, MemberSnapshot, Quorum};

/// The fraction of the leader's log that a learner needs for promotion (`etcd:server/etcdserver/server.go`,
/// readyPercent).
pub(super) const READY_SHARE: f64 = 0.9;

pub fn promote(cluster: &ClusterSnapshot, id: MemberId) -> Plan {
    let before = quorum(cluster);
    let after = Quorum { voters: before.voters + 1, up: before.up + 1 };
    let member = cluster.member(id);
    let is_learner = member.is_some_and(|member| member.is_learner);
    let share = ready_share(cluster, member);
    let label = member.map_or_else(|| id.to_string(), MemberSnapshot::label);
    let mut checks = vec![
        serving(cluster),
        known(member, id),
        Check::new(
            "member is a learner",
            if is_learner { "" } else { "the member is already a voter" },
            is_learner,
            Verdict::Blocks,
        ),
        Check::new(
            "learner is responding",
            if member.is_some_and(|m| m.state.is_reached()) {
                ""
            } else {
                "the learner is not responding"
            },
            member.is_some_and(|member| member.state.is_reached()),
            Verdict::Blocks,
        ),
        Check::new(
            "learner has caught up with the leader",
            share.map_or("the learner's replication progress is unknown".to_owned(), |share| {
                format!("learner has {:.0}% of the leader's log, 90% needed", share * 100.0)
            }),
            share.is_some_and(|share| share >= READY_SHARE),
            if share.is_some() { Verdict::Blocks } else { Verdict::Warns },
        ),
    ];
    if differs_from_a_voter(cluster, id) {
        let found = "the learner's data differs from a voter's";
        checks.push(Check::new("learner has the voters' revision", found, false, Verdict::Blocks));
    }
    checks.extend(same_data(cluster, &[]));
    let step = Step {
        what: format!("promote learner {label} ({id})"),
        command: Etcdctl::of(cluster).line(&["member", "promote", &id.to_string()]),
        action: Action::PromoteMember { id },
    };
    let undo = "A voter cannot be demoted. Remove the member, then add it again as a learner.";
    let unhashed = "A learner cannot be hashed. Run `quoratectl doctor` after the promotion to compare its data.";
    single_step_plan(cluster, step, checks, &[&majorities(before, after), unhashed], undo)
}

/// The fraction of the leader's log that a member has.
pub(super) fn ready_share(
    cluster: &ClusterSnapshot,
    member: Option<&MemberSnapshot>,
) -> Option<f64> {
    let leader = *cluster.leader_member()?.commit_index.last()?;
    let own = *member?.commit_index.last()?;
    (leader > 0).then(|| own as f64 / leader as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Value, samples};

    fn found(plan: &Plan, verdict: Verdict) -> Vec<&str> {
        let checks = plan.checks.iter().filter(|check| check.verdict == verdict);
        checks.map(|check| check.found.as_str()).collect()
    }

    /// Promotion requires 90 % of the leader's log.
    #[test]
    fn promotion_waits_for_catch_up() {
        let mut cluster = samples::healthy();
        let leader = *cluster.members[0].commit_index.last().unwrap_or(&0);
        cluster.members[2].is_learner = true;
        cluster.members[2].commit_index = Value::Known(leader / 2);
        let id = cluster.members[2].id;
        let plan = promote(&cluster, id);
        assert_eq!(
            found(&plan, Verdict::Blocks),
            ["learner has 50% of the leader's log, 90% needed"]
        );
        cluster.members[2].commit_index = Value::Known(leader - 1);
        assert!(!promote(&cluster, id).is_blocked());
    }
}
