//! Repairs a member whose data differs from the majority's, by replacing it with an empty one.

use super::command::Etcdctl;
use super::members::step_down;
use super::preconditions::has_started;
use super::space::{compare_step, hash_pause};
use super::{Action, Check, Plan, Step, Verdict, replace};
use quorate_observe::{AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot};

/// Verifies that the member differs from a majority, replaces it, verifies that all agree, then clears CORRUPT.
pub(super) fn repair(
    cluster: &ClusterSnapshot,
    id: MemberId,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let member = cluster.member(id);
    if let Some(learner) = member.filter(|member| member.is_learner) {
        return resume(cluster, learner, name, peer_urls);
    }
    let label = cluster.label_of(id);
    let mut plan = replace::replace_even_if_running(cluster, id, name, peer_urls);
    plan.checks.extend(checks(cluster, member));
    // The member is alive, so it is only removed after the first step has proven that its data differs.
    let mut steps = vec![compare_step(cluster, Some(id), None)];
    steps.extend(member.and_then(|member| step_down(cluster, member)));
    steps.append(&mut plan.steps);
    steps.extend(last_steps(cluster, id));
    plan.steps = steps;
    plan.effects.splice(..0, hash_pause(cluster));
    plan.effects.insert(
        0,
        format!("Data that only {label} has will remain only in its old data directory."),
    );
    plan.effects.push(format!(
        "The data has not been compared yet. Step 1 does that, and stops unless {label} differs."
    ));
    if !cluster.has_alarm(&AlarmKind::Corrupt) {
        plan.title = format!("replace divergent member {label}");
    } else {
        plan.title = format!("replace corrupt member {label} and disarm the alarm");
        plan.effects.insert(0, "Writes are rejected until the alarm is disarmed.".into());
    }
    plan
}

/// Finishes a repair that was interrupted after it had added the replacement as a learner.
///
/// A learner cannot be hashed. Its data is known to be the voters' only if it starts empty after they have been
/// compared, so a learner that has already started is replaced again.
fn resume(
    cluster: &ClusterSnapshot,
    learner: &MemberSnapshot,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let mut plan = if has_started(learner) {
        let mut plan = replace::replace_even_if_running(cluster, learner.id, name, peer_urls);
        let label = learner.label();
        plan.title = format!("replace learner {label} with a voter");
        let why = format!("{label} cannot be hashed, so it is replaced and its data is discarded.");
        plan.effects.insert(0, why);
        plan
    } else {
        let plan = replace::finish_joining(cluster, learner, name);
        Plan { title: format!("finish the repair: {}", plan.title), ..plan }
    };
    plan.effects.splice(..0, hash_pause(cluster));
    plan.steps.insert(0, compare_step(cluster, None, None));
    plan.steps.extend(last_steps(cluster, learner.id));
    plan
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
    let doctor = cluster.place().doctor();
    let ctl = cluster.place().ctl();
    let n_voters = cluster.voters().count();
    let enough = match n_voters >= 3 {
        true => format!("{n_voters} voters are enough to identify the divergent member"),
        false => {
            format!(
                "fewer than three voters cannot identify the divergent member: follow the advice of \
             `{doctor} --force-hashes`"
            )
        }
    };
    let responds = member.is_none_or(|member| member.state.is_reached());
    let silent = format!(
        "the member is not responding, so its data cannot be compared: if its data is lost, pass --lost to `{ctl} repair`"
    );
    let blocks = Verdict::Blocks;
    [
        Check::new("enough voters to identify the divergent member", enough, n_voters >= 3, blocks),
        Check::required("member is responding", responds, silent),
    ]
}
