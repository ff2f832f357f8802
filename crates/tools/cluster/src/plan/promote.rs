//! Promotion of a learner to a voter. These checks decide whether a learner is fit to vote, and the `learner` finding
//! follows them.

use super::checks::{is_listed, same_data, serving};
use super::command::Etcdctl;
use super::members::{quorum_effect, single_step_plan};
use super::nospace::{below_quota, learner_has_room};
use super::{Action, Check, Plan, Step, Verdict};
use crate::findings::{Agreement, differs_from_a_voter};
use quorate_observe::{AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot, Quorum};

/// The fraction of the leader's log that a learner needs for promotion (`etcd:server/etcdserver/server.go`,
/// readyPercent).
pub(super) const READY_SHARE: f64 = 0.9;

pub fn promote(cluster: &ClusterSnapshot, id: MemberId) -> Plan {
    let doctor = cluster.place().doctor();
    let before = cluster.dependable_votes();
    let after = Quorum { voters: before.voters + 1, up: before.up + 1 };
    let member = cluster.member(id);
    let is_learner = member.is_some_and(|member| member.is_learner);
    let label = cluster.label_of(id);
    let mut checks = vec![
        serving(cluster),
        is_listed(member, id),
        Check::required("member is a learner", is_learner, "the member is already a voter"),
    ];
    checks.extend(fitness(cluster, id));
    checks.extend(catch_up_checks(cluster, member));
    checks.extend(same_data(cluster, &[]));
    let step = Step {
        what: format!("promote learner {label} ({id})"),
        command: Etcdctl::of(cluster).line(&["member", "promote", &id.to_string()]),
        action: Action::PromoteMember { id },
    };
    let undo = "A voter cannot be demoted. Remove the member, then add it again as a learner.";
    let unhashed = format!(
        "A learner cannot be hashed. Run `{doctor}` after the promotion to compare its data."
    );
    single_step_plan(cluster, step, checks, &[&quorum_effect(before, after), &unhashed], undo)
}

/// The conditions on the learner's database and replication, which the server does not check. The runner repeats them.
pub(super) fn fitness(cluster: &ClusterSnapshot, id: MemberId) -> impl Iterator<Item = Check> {
    let doctor = cluster.place().doctor();
    let data = doubt_about_learner(cluster, id).map(|doubt| {
        let found = format!("{doubt}: remove the learner, and run `{doctor}` again");
        Check::new("learner's data is not in doubt", found, false, Verdict::Blocks)
    });
    let learner = cluster.member(id);
    let replication = learner.and_then(|learner| replication_check(cluster, learner));
    data.into_iter()
        .chain(learner.and_then(|learner| learner_has_room(cluster, learner)))
        .chain(replication)
}

/// The conditions on a learner that the running plan has added. It started empty and copied the leader, so its data is
/// no more in doubt than the voters', and a repair promotes it while the CORRUPT alarm is still active.
pub(super) fn fitness_of_added(cluster: &ClusterSnapshot, learner: &MemberSnapshot) -> Vec<Check> {
    // A nearly full cluster must still be able to replace a member.
    let voters_have_room = below_quota(cluster).verdict == Verdict::Holds;
    let room = learner_has_room(cluster, learner).filter(|_| voters_have_room);
    room.into_iter().chain(replication_check(cluster, learner)).collect()
}

/// A blocking check if the learner is cut off or has stopped applying entries. The new quorum may need the learner at
/// once, and the 90% rule does not notice: with a long log, a learner stays above 90% long after it was cut off.
fn replication_check(cluster: &ClusterSnapshot, learner: &MemberSnapshot) -> Option<Check> {
    let problem = if learner.leader.known() == Some(&None) {
        "has no leader"
    } else if cluster
        .leader_member()
        .is_some_and(|leader| cluster.reachability().may_be_apart(leader.id, learner.id))
    {
        "has no connection to the leader"
    } else if learner.has_missed_a_round() {
        "is not applying new entries"
    } else {
        return None;
    };
    let found = format!("the learner {problem}: check its log and its network");
    Some(Check::new("learner keeps up with the log", found, false, Verdict::Blocks))
}

/// Why the learner may hold wrong data. A learner cannot be hashed, so such a doubt can never be resolved.
pub(crate) fn doubt_about_learner(cluster: &ClusterSnapshot, id: MemberId) -> Option<&'static str> {
    if Agreement::of(cluster, &[]) == Agreement::Different {
        Some(
            "the voters hold different data, and the learner may have copied the wrong data from a leader",
        )
    } else if differs_from_a_voter(cluster, id) {
        Some("the learner's data differs from a voter's")
    } else if cluster.has_alarm(&AlarmKind::Corrupt) {
        Some(
            "a CORRUPT alarm is active, and the learner cannot be hashed, so it may hold the wrong data",
        )
    } else {
        None
    }
}

/// Checks that the learner responds and has caught up.
fn catch_up_checks(cluster: &ClusterSnapshot, member: Option<&MemberSnapshot>) -> [Check; 2] {
    let responds = member.is_some_and(|member| member.state.is_reached());
    let silent = "the learner is not responding: check that it is running";
    let (found, verdict) = match ready_share(cluster, member) {
        None => ("the learner's replication progress is unknown".to_owned(), Verdict::Warns),
        Some(share) => {
            let found = format!(
                "the learner has {:.0}% of the leader's log, 90% needed",
                (share * 100.0).floor()
            );
            match share >= READY_SHARE {
                true => (found, Verdict::Holds),
                false => (found + ": wait until it has caught up", Verdict::Blocks),
            }
        }
    };
    [
        Check::required("learner is responding", responds, silent),
        Check { wanted: "learner has caught up with the leader".into(), found, verdict },
    ]
}

/// The fraction of the leader's log that a member has received and applied.
pub(crate) fn ready_share(
    cluster: &ClusterSnapshot,
    member: Option<&MemberSnapshot>,
) -> Option<f64> {
    let leader = *cluster.leader_member()?.commit_index.last()?;
    let received = *member?.commit_index.last()?;
    let replicated =
        member?.applied_index.last().map_or(received, |&applied| applied.min(received));
    (leader > 0).then(|| replicated as f64 / leader as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::members::tests::found;
    use crate::plan::preconditions::blocking_reason;
    use quorate_observe::{Progress, Value, samples};
    use std::time::Duration;

    /// Whether a plan that has added `n3` refuses to promote it.
    fn is_added_blocked(cluster: &ClusterSnapshot) -> bool {
        let peer_urls = cluster.members[2].peer_urls.clone();
        blocking_reason(&Action::PromoteAdded { peer_urls }, cluster).is_some()
    }

    #[test]
    fn an_added_learner_needs_room_unless_the_voters_are_full_too() {
        let fill = |member: &mut MemberSnapshot| {
            (member.db_size, member.db_quota) = (Value::Known(95), Value::Known(100));
        };
        let mut cluster = samples::healthy();
        cluster.members[2].is_learner = true;
        fill(&mut cluster.members[2]);
        assert!(is_added_blocked(&cluster));
        let quota = cluster.members[0].db_quota.last().expect("a quota");
        let reason = found(&promote(&cluster, cluster.members[2].id), Verdict::Blocks).join("");
        assert!(
            reason.ends_with(&format!("the voters' --quota-backend-bytes={quota}")),
            "{reason}"
        );
        cluster.members.iter_mut().for_each(fill);
        assert!(!is_added_blocked(&cluster));
    }

    #[test]
    fn a_learner_that_is_cut_off_is_not_promoted() {
        let is_blocked = |change: fn(&mut ClusterSnapshot)| {
            let mut cluster = samples::healthy();
            cluster.members[2].is_learner = true;
            change(&mut cluster);
            let is_blocked = promote(&cluster, cluster.members[2].id).is_blocked();
            assert_eq!(is_added_blocked(&cluster), is_blocked);
            is_blocked
        };
        assert!(!is_blocked(|_| {}));
        assert!(is_blocked(|cluster| cluster.members[2].leader = Value::Known(None)));
        assert!(is_blocked(|cluster| samples::cut_link(cluster, [0, 2], Duration::ZERO)));
        assert!(is_blocked(|cluster| {
            let apply_stalled = Duration::from_secs(1);
            cluster.members[2].progress =
                Value::Known(Progress { apply_stalled, ..Progress::default() });
        }));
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
            ["the learner has 50% of the leader's log, 90% needed: wait until it has caught up"]
        );
        cluster.members[2].commit_index = Value::Known(leader - 1);
        assert!(!promote(&cluster, id).is_blocked());
    }
}
