//! Defragmentation: one member at a time, followers first, no learners. An etcd leader transfers leadership first.

use super::checks::{all_healthy, no_voter_lagging, none_defragmenting, serving};
use super::command::Etcdctl;
use super::members::step_down;
use super::{Action, Check, Confirmation, MinGain, Plan, Step, Target, Verdict};
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, Role, is_same, runs_quorate};

/// Defragmenting is not worthwhile if less than this fraction of the file is free.
const FREE_FRACTION_MIN: f64 = 0.1;

/// The plan for the members whose endpoints are in `endpoints`, or for all members if it is `None`.
///
/// Members below `min_gain` are left out. If none is left, the plan has no steps, and its title says why.
pub fn defragment(
    cluster: &ClusterSnapshot,
    endpoints: Option<&[String]>,
    min_gain: Option<MinGain>,
) -> Plan {
    let is_chosen = |member: &&MemberSnapshot| {
        let is_at = |url: &String| member.addresses.iter().any(|own| is_same(&own.url, url));
        endpoints.is_none_or(|endpoints| endpoints.iter().any(is_at))
    };
    plan_for_members(cluster, cluster.members.iter().filter(is_chosen).collect(), min_gain)
}

/// The plan for these members, or for all if `ids` is empty.
pub(super) fn plan_for_ids(cluster: &ClusterSnapshot, ids: &[MemberId]) -> Plan {
    let is_chosen = |member: &&MemberSnapshot| ids.is_empty() || ids.contains(&member.id);
    plan_for_members(cluster, cluster.members.iter().filter(is_chosen).collect(), None)
}

fn plan_for_members(
    cluster: &ClusterSnapshot,
    mut chosen: Vec<&MemberSnapshot>,
    min_gain: Option<MinGain>,
) -> Plan {
    let has_voter = chosen.iter().any(|member| !member.is_learner);
    chosen.retain(|member| min_gain.is_none_or(|min_gain| min_gain.is_reached_by(member)));
    let n_learners = chosen.iter().filter(|member| member.is_learner).count();
    let members = rolling_order(chosen);
    let steps = steps(cluster, &members);
    let title = match (members.len(), steps.last(), min_gain) {
        (0, _, Some(min_gain)) => format!("no voter has {min_gain} to reclaim"),
        (1, Some(step), _) => step.what.clone(),
        (n_members, ..) => format!("defragment {n_members} members, one at a time"),
    };
    let mut checks = checks(cluster, has_voter, n_learners);
    checks.extend(min_gain.is_none().then(|| has_free_space(&members)));
    Plan {
        title,
        checks,
        effects: if steps.is_empty() { vec!["None.".into()] } else { effects(cluster, &members) },
        undo: "None needed: no keys are changed.".to_owned(),
        steps,
        confirmation: Confirmation::Simple,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
    .for_release(cluster)
}

/// The voters among the `chosen` members: followers first, the leader last.
pub(super) fn rolling_order(chosen: Vec<&MemberSnapshot>) -> Vec<&MemberSnapshot> {
    let mut members: Vec<_> = chosen.into_iter().filter(|member| !member.is_learner).collect();
    // A stable sort keeps the followers in name order.
    members.sort_by_key(|member| member.role.last() == Some(&Role::Leader));
    members
}

/// The steps that defragment these members in order.
pub(super) fn steps(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<Step> {
    let mut steps = Vec::new();
    for member in members {
        let may_lead = may_lead(cluster, member);
        let handover = step_down(cluster, member).filter(|_| !may_lead);
        let role = match (&handover, member.role.last()) {
            (Some(_), _) => "former leader",
            (None, role) => role.map_or("unknown role", |role| role.label()),
        };
        let mut what = format!("defragment {} ({role})", member.label());
        if let Some(free) = free_share(member) {
            what.push_str(&format!(", {:.0}% free space", free * 100.0));
        }
        let target = Target::of(cluster, member);
        let command = Etcdctl::of(cluster).slow_at(std::slice::from_ref(&target), &["defrag"]);
        steps.extend(handover);
        steps.push(Step { what, command, action: Action::Defragment { target, may_lead } });
    }
    steps
}

/// Whether the member may stay leader while it is defragmented. An etcd leader would stall lease renewals on all
/// members, but a Quorate leader keeps serving, and before 3.3 there is no other way.
fn may_lead(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    runs_quorate(member)
        || cluster.voters().count() == 1
        || super::Feature::LeaderTransfer.lacking(cluster).is_some()
}

fn free_share(member: &MemberSnapshot) -> Option<f64> {
    let (size, in_use) = (*member.db_size.last()?, *member.db_in_use.last()?);
    (size > 0).then(|| 1.0 - in_use as f64 / size as f64)
}

fn checks(cluster: &ClusterSnapshot, has_voter: bool, n_learners: usize) -> Vec<Check> {
    let mut checks = vec![
        serving(cluster),
        all_healthy(cluster),
        no_voter_lagging(cluster),
        none_defragmenting(cluster),
        Check::required(
            "at least one voting member is selected",
            has_voter,
            "no voting member is selected",
        ),
    ];
    if n_learners > 0 {
        let found = "learners are skipped, because they reject the request: stop a learner and use defrag --data-dir";
        checks.push(Check::new("no learner is selected", found, false, Verdict::Warns));
    }
    checks
}

fn has_free_space(members: &[&MemberSnapshot]) -> Check {
    let is_worth_it =
        members.iter().any(|member| free_share(member).unwrap_or(1.0) >= FREE_FRACTION_MIN);
    let problem = "less than 10% of each database is free space";
    Check::advised("there is free space to reclaim", is_worth_it, problem)
}

/// Describes the impact of a rolling defragmentation on quorum and clients.
pub(super) fn effects(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<String> {
    let quorum = cluster.dependable_votes();
    let spare = quorum.up.saturating_sub(1).checked_sub(quorum.needed());
    let meanwhile = match spare {
        Some(spare) => format!("{spare} more can fail during each step"),
        None => "writes stall while an etcd member is defragmented".to_owned(),
    };
    let mut effects = match members.iter().all(|member| runs_quorate(member)) {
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
    let leader = members.iter().find(|member| member.role.last() == Some(&Role::Leader));
    if let Some(leader) = leader.filter(|leader| !may_lead(cluster, leader)) {
        effects.push(format!(
            "{} hands leadership over before its turn, so that lease renewals do not stall on all members. Writes that are in flight at \
             that moment may fail or time out.",
            leader.label()
        ));
    }
    effects
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Value, samples};
    use std::time::Duration;

    /// Followers come in the order of their names. Only an etcd leader transfers leadership, to a member that is
    /// already defragmented.
    #[test]
    fn the_leader_comes_last() {
        let mut cluster = samples::healthy();
        let steps = |cluster: &ClusterSnapshot| -> Vec<String> {
            let plan = defragment(cluster, None, None);
            assert!(!plan.is_blocked());
            let short = |step: &Step| step.what.split(" (").next().unwrap().to_owned();
            plan.steps.iter().map(short).collect()
        };
        let handover = "transfer leadership to n2";
        assert_eq!(steps(&cluster), ["defragment n2", "defragment n3", handover, "defragment n1"]);
        cluster.members[0].program = Value::Known("quorate-server".into());
        assert_eq!(steps(&cluster), ["defragment n2", "defragment n3", "defragment n1"]);
    }

    #[test]
    fn members_with_little_to_gain_are_left_out() {
        let mut cluster = samples::healthy();
        let plan = defragment(&cluster, None, Some(MinGain::DEFAULT));
        assert!(plan.steps.is_empty() && !plan.is_blocked());
        cluster.members[2].db_in_use = Value::Known(1 << 20);
        let plan = defragment(&cluster, None, Some(MinGain::DEFAULT));
        assert!(plan.steps.len() == 1 && plan.title.starts_with("defragment n3"), "{plan:?}");
    }

    /// With a member down, the plan is blocked and cannot be confirmed.
    #[test]
    fn a_member_down_blocks() {
        let mut cluster = samples::healthy();
        samples::mark_dead(&mut cluster.members[2], Duration::from_secs(9));
        let plan = defragment(&cluster, None, None);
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
        let plan = defragment(&cluster, Some(&chosen), None);
        assert_eq!(plan.steps.len(), 1);
        assert!(plan.steps[0].command.starts_with("etcdctl --endpoints=http://127.0.0.1:23800 "));
        assert!(plan.checks.iter().any(|check| check.verdict == Verdict::Warns));
    }
}
