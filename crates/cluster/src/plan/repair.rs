//! Repairs a member whose data differs from the majority's, by replacing it with an empty one.

use super::checks::voters;
use super::command::Etcdctl;
use super::members::step_down;
use super::preconditions::has_started;
use super::space::{compare_step, set};
use super::{Action, Check, Plan, Step, Verdict, replace};
use crate::model::{AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot};

/// Verifies that the member differs from a majority, replaces it, verifies that all agree, then clears CORRUPT.
pub(super) fn repair(
    cluster: &ClusterSnapshot,
    id: MemberId,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let member = cluster.member(id);
    if let Some(learner) = member.filter(|member| member.is_learner) {
        return resume(cluster, learner, name);
    }
    let label = member.map_or_else(|| id.to_string(), MemberSnapshot::label);
    let mut plan = replace::replace_even_if_running(cluster, id, name, peer_urls);
    plan.checks.extend(checks(cluster, member));
    // The member is alive, so it is only removed after the first step has proven that its data differs.
    let mut steps = vec![compare_step(cluster, Some(id), None)];
    steps.extend(member.and_then(|member| step_down(cluster, member)));
    steps.append(&mut plan.steps);
    steps.extend(last_steps(cluster, id));
    plan.steps = steps;
    plan.effects.insert(
        0,
        format!("Data that only {label} has will remain only in its old data directory."),
    );
    plan.effects.push(format!(
        "The data has not been compared yet. Step 1 does that, and stops unless {label} differs."
    ));
    if set(cluster, |alarm| alarm.kind == AlarmKind::Corrupt).is_empty() {
        plan.title = format!("replace divergent member {label}");
    } else {
        plan.title = format!("replace corrupt member {label} and disarm the alarm");
        plan.effects.insert(0, "Writes are rejected until the alarm is disarmed.".into());
    }
    plan
}

/// Finishes a repair that was interrupted after it had added the replacement as a learner.
fn resume(cluster: &ClusterSnapshot, learner: &MemberSnapshot, name: Option<&str>) -> Plan {
    let mut plan = replace::finish_joining(cluster, learner, name);
    plan.title = format!("finish the repair: {}", plan.title);
    plan.steps.extend(last_steps(cluster, learner.id));
    if has_started(learner) {
        let is_plausible = voters(cluster).any(|voter| can_share_a_history(learner, voter));
        let found = match is_plausible {
            true => "",
            false => {
                "the learner is not responding, or its data differs: remove it, and add it again with an empty data directory"
            }
        };
        let what = "learner's revision matches the voters'";
        plan.checks.push(Check::new(what, found, is_plausible, Verdict::Blocks));
        plan.effects.push(
            "A learner cannot be hashed, so its data is compared after the promotion.".into(),
        );
    }
    plan
}

/// A log entry adds at most one revision, so members with the same history differ by no more revisions than entries.
fn can_share_a_history(one: &MemberSnapshot, other: &MemberSnapshot) -> bool {
    let position = |it: &MemberSnapshot| Some((*it.revision.known()?, *it.applied_index.known()?));
    let both = position(one).zip(position(other));
    both.is_some_and(|(one, other)| one.0.abs_diff(other.0) <= one.1.abs_diff(other.1))
}

fn last_steps(cluster: &ClusterSnapshot, id: MemberId) -> [Step; 2] {
    // This step is included even if no alarm is active now, because one can be raised while the plan runs.
    let disarm = Step {
        what: "disarm any CORRUPT alarm".into(),
        command: Etcdctl::without(cluster, Some(id)).line(&["alarm", "disarm"]),
        action: Action::DisarmCorrupt,
    };
    [compare_step(cluster, None, Some(id)), disarm]
}

fn checks(cluster: &ClusterSnapshot, member: Option<&MemberSnapshot>) -> [Check; 2] {
    let n_voters = voters(cluster).count();
    let enough = match n_voters >= 3 {
        true => format!("{n_voters} voters are enough to identify the divergent member"),
        false => {
            "fewer than three voters cannot identify the divergent member: restore a backup".into()
        }
    };
    let responds = member.is_none_or(|member| member.state.is_reached());
    let silent =
        "the member is not responding, so its data cannot be compared: replace it as a dead member";
    let blocks = Verdict::Blocks;
    [
        Check::new("enough voters to identify the divergent member", enough, n_voters >= 3, blocks),
        Check::new("member is responding", if responds { "" } else { silent }, responds, blocks),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Value, samples};

    #[test]
    fn a_learner_with_another_revision_is_not_promoted() {
        let mut cluster = samples::healthy();
        cluster.members[2].is_learner = true;
        let id = cluster.members[2].id;
        assert!(repair(&cluster, id, None, &[]).blocking().is_none());
        cluster.members[2].revision = Value::Known(7);
        assert!(repair(&cluster, id, None, &[]).blocking().unwrap().found.contains("differs"));
    }
}
