//! Defragmentation: one member at a time, followers first, the leader last, no learners.

use super::checks::{all_close, all_healthy, none_defragmenting, quorum, serving};
use super::command::Etcdctl;
use super::{Action, Check, Confirmation, Plan, Step, Verdict};
use crate::model::{ClusterSnapshot, MemberId, MemberSnapshot, Role};

/// Defragmenting is not worthwhile if less than this fraction of the file is free.
const FREE_FRACTION_MIN: f64 = 0.1;

/// The plan for the members whose endpoints are in `endpoints`, or for all where it is `None`.
pub fn defragment(cluster: &ClusterSnapshot, endpoints: Option<&[String]>) -> Plan {
    let is_chosen = |member: &&MemberSnapshot| match (endpoints, &member.endpoint) {
        (None, _) => true,
        (Some(chosen), Some(own)) => chosen.iter().any(|url| bare(url) == bare(own)),
        (Some(_), None) => false,
    };
    of_chosen(cluster, cluster.members.iter().filter(is_chosen).collect())
}

/// The plan for these members, or for all if `ids` is empty.
pub(super) fn of_members(cluster: &ClusterSnapshot, ids: &[MemberId]) -> Plan {
    let is_chosen = |member: &&MemberSnapshot| ids.is_empty() || ids.contains(&member.id);
    of_chosen(cluster, cluster.members.iter().filter(is_chosen).collect())
}

fn of_chosen(cluster: &ClusterSnapshot, chosen: Vec<&MemberSnapshot>) -> Plan {
    let n_learners = chosen.iter().filter(|member| member.is_learner).count();
    let members = rolling_order(chosen);
    let steps = steps(cluster, &members);
    let title = match steps.as_slice() {
        [step] => step.what.clone(),
        _ => format!("defragment {} members, one at a time", steps.len()),
    };
    Plan {
        title,
        checks: checks(cluster, &members, n_learners),
        effects: effects(cluster, &members),
        undo: "None needed: no keys are changed.".to_owned(),
        steps,
        confirmation: Confirmation::Simple,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
}

/// The voters among them, followers first, the leader last.
pub(super) fn rolling_order(chosen: Vec<&MemberSnapshot>) -> Vec<&MemberSnapshot> {
    let mut members: Vec<_> = chosen.into_iter().filter(|member| !member.is_learner).collect();
    // A stable sort keeps the followers in name order.
    members.sort_by_key(|member| member.role.last() == Some(&Role::Leader));
    members
}

/// Without scheme and slash, as `127.0.0.1:2379`.
pub(super) fn bare(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

/// A step for each member that has an endpoint.
pub(super) fn steps(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<Step> {
    let etcdctl = Etcdctl::of(cluster);
    members.iter().filter_map(|member| step(&etcdctl, member)).collect()
}

fn step(etcdctl: &Etcdctl<'_>, member: &MemberSnapshot) -> Option<Step> {
    let endpoint = member.endpoint.clone()?;
    let role = member.role.last().map_or("unknown role", |role| role.word());
    let mut what = format!("defragment {} ({role})", member.label());
    if let Some(free) = free_share(member) {
        what.push_str(&format!(", {:.0}% free space", free * 100.0));
    }
    let command = etcdctl.at(&endpoint, &["defrag"]);
    Some(Step { what, command, action: Action::Defragment { endpoint } })
}

fn free_share(member: &MemberSnapshot) -> Option<f64> {
    let (size, in_use) = (*member.db_size.last()?, *member.db_in_use.last()?);
    (size > 0).then(|| 1.0 - in_use as f64 / size as f64)
}

fn checks(cluster: &ClusterSnapshot, members: &[&MemberSnapshot], n_learners: usize) -> Vec<Check> {
    let mut checks = vec![
        serving(cluster),
        all_healthy(cluster, true),
        all_close(cluster),
        none_defragmenting(cluster),
        Check::new(
            "at least one voting member is selected",
            format!("voting members selected: {}", members.len()),
            !members.is_empty(),
            Verdict::Blocks,
        ),
    ];
    if n_learners > 0 {
        let found = match n_learners {
            1 => "the learner is skipped: it gets its data from the leader".to_owned(),
            _ => format!("{n_learners} learners are skipped: they get their data from the leader"),
        };
        checks.push(Check::new("no learner is selected", found, false, Verdict::Warns));
    }
    let is_worth_it =
        members.iter().any(|member| free_share(member).unwrap_or(1.0) >= FREE_FRACTION_MIN);
    let found = if is_worth_it { "" } else { "less than 10% of each database is free space" };
    checks.push(Check::new("there is free space to reclaim", found, is_worth_it, Verdict::Warns));
    checks
}

/// Describes the impact of a rolling defragmentation on quorum and clients.
pub(super) fn effects(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<String> {
    let quorum = quorum(cluster);
    let spare = quorum.up.saturating_sub(1).checked_sub(quorum.needed());
    let meanwhile = match spare {
        Some(spare) => format!("{spare} more can fail during each step"),
        None => "writes stall during each step".to_owned(),
    };
    let go_on = |member: &&MemberSnapshot| {
        member.program.last().is_some_and(|program| program == "quorate-server")
    };
    let mut effects = match members.iter().all(go_on) {
        true => vec!["Quorate members keep serving while they are defragmented.".to_owned()],
        false => vec![
            "An etcd member blocks all requests while it is defragmented; a Quorate member keeps serving."
                .to_owned(),
            format!(
                "{} of {} voters are alive, {} needed: {meanwhile}.",
                quorum.up,
                quorum.voters,
                quorum.needed()
            ),
        ],
    };
    if members.iter().any(|member| member.role.last() == Some(&Role::Leader)) {
        effects.push(
            "The leader goes last. If that takes longer than the election timeout, another member becomes leader."
                .to_owned(),
        );
    }
    effects
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Value, samples};
    use std::time::Duration;

    /// Followers in the order of their names, then the leader, whatever order they are listed in.
    #[test]
    fn the_leader_comes_last() {
        let plan = defragment(&samples::healthy(), None);
        assert!(!plan.is_blocked());
        let names: Vec<&str> =
            plan.steps.iter().filter_map(|step| step.what.split(' ').nth(1)).collect();
        assert_eq!(names, ["n2", "n3", "n1"]);
    }

    /// With a member down, the plan is blocked and cannot be confirmed.
    #[test]
    fn a_member_down_blocks() {
        let mut cluster = samples::healthy();
        samples::mark_dead(&mut cluster.members[2], Duration::from_secs(9));
        let plan = defragment(&cluster, None);
        assert!(plan.is_blocked());
        let error = plan.confirm().unwrap_err();
        assert!(error.changed_nothing());
        let text = "plan blocked: unhealthy members: n3. Nothing was changed.";
        assert_eq!(error.to_string(), text);
    }

    /// Endpoints select members regardless of spelling, and learners are skipped with a warning.
    #[test]
    fn endpoints_choose_and_learners_stay_out() {
        let mut cluster = samples::healthy();
        let chosen = ["127.0.0.1:23800".to_owned(), "http://127.0.0.1:23810/".to_owned()];
        cluster.members[2].is_learner = true;
        cluster.members[2].role = Value::Known(Role::Learner);
        let plan = defragment(&cluster, Some(&chosen));
        assert_eq!(plan.steps.len(), 1);
        assert_eq!(plan.steps[0].command, "etcdctl --endpoints=http://127.0.0.1:23800 defrag");
        assert!(plan.checks.iter().any(|check| check.verdict == Verdict::Warns));
    }
}
