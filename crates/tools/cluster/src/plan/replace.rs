//! Plans that add or replace a member. The new member always joins as a learner, so it does not count toward quorum
//! until it has caught up.

use super::checks::{new_peer_urls, no_voter_down, same_data, serving};
use super::command::Etcdctl;
use super::members::{
    add_checks, add_step, quorum_effect, quorum_effect_at, remove, remove_checks, remove_step,
};
use super::promote::promote;
use super::start_command::NewMember;
use super::{Action, Check, Confirmation, Plan, Step, Verdict};
use crate::findings::names;
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, Quorum};

/// Adds a learner, waits until it has started and caught up, then promotes it.
pub(super) fn join(cluster: &ClusterSnapshot, name: &str, peer_urls: &[String]) -> Plan {
    let before = cluster.dependable_votes();
    let after = Quorum { voters: before.voters + 1, up: before.up + 1 };
    let mut checks = add_checks(cluster, peer_urls, true);
    checks.push(is_named(name, peer_urls));
    checks.extend(same_data(cluster, &[]));
    let new = NewMember { cluster, replaces: None, name, peer_urls };
    Plan {
        title: format!("add {name} at {}", peer_urls.join(",")),
        checks,
        steps: join_steps(&new),
        effects: vec![quorum_effect(before, after), new.unobservable_settings()],
        undo: "Remove the new member by its ID. It does not vote until it is promoted.".into(),
        confirmation: Confirmation::Simple,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
    .for_release(cluster)
}

/// The rest of [`join`] for a learner that has never started, and therefore has no name yet.
pub(super) fn finish_joining(
    cluster: &ClusterSnapshot,
    learner: &MemberSnapshot,
    name: Option<&str>,
) -> Plan {
    let ctl = cluster.place().ctl();
    let name = if learner.name.is_empty() { name.unwrap_or_default() } else { &learner.name };
    let peer_urls = &learner.peer_urls;
    let new = NewMember { cluster, replaces: Some(learner.id), name, peer_urls };
    let mut plan = join(cluster, name, peer_urls);
    plan.title = format!("promote {} once it has caught up", learner.label());
    let unnamed = format!(
        "the learner has never started, so its name is unknown: pass --name to `{ctl} repair`"
    );
    let is_named = Check::required("learner has a name", !name.is_empty(), unnamed);
    plan.checks = vec![serving(cluster), no_voter_down(cluster), is_named];
    plan.steps = join_steps(&new);
    plan.steps.retain(|step| !matches!(step.action, Action::AddMember { .. }));
    plan
}

/// Removes a member and adds a new one in its place. Warns if the old one is still running.
pub(super) fn replace(
    cluster: &ClusterSnapshot,
    id: MemberId,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let mut plan = replace_even_if_running(cluster, id, name, peer_urls);
    let is_running = cluster.member(id).is_some_and(|member| member.state.is_running());
    // Only a stopped member is exempt from the data comparison. If a running member's data differs, `repair` replaces
    // it, after proving that this member is the one with the wrong data.
    plan.checks.extend(same_data(cluster, Some(id).filter(|_| !is_running).as_slice()));
    plan.checks.push(is_not_running(cluster, id));
    plan
}

/// The removal and the join, without the checks of the voters' data and of the old member's liveness that `replace`
/// adds. The old name and peer URLs are reused unless others are given.
pub(super) fn replace_even_if_running(
    cluster: &ClusterSnapshot,
    id: MemberId,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let member = cluster.member(id);
    let old_name = member.map(|member| member.name.as_str()).filter(|name| !name.is_empty());
    let name = name.or(old_name).unwrap_or_default();
    let peer_urls = match peer_urls {
        [] => member.map_or(&[][..], |member| &member.peer_urls),
        given => given,
    };
    let mut checks = remove_checks(cluster, id);
    checks.push(is_named(name, peer_urls));
    checks.push(new_peer_urls(cluster, peer_urls, Some(id)));
    checks.extend(can_add_after_removal(cluster, id));
    let (before, after_removal) =
        (cluster.dependable_votes(), cluster.dependable_votes_without(member));
    let label = cluster.label_of(id);
    let mut steps = vec![remove_step(cluster, id)];
    let new = NewMember { cluster, replaces: Some(id), name, peer_urls };
    steps.extend(join_steps(&new));
    Plan {
        title: format!("replace {label} with {name}"),
        checks,
        steps,
        effects: vec![
            quorum_effect_at(before, after_removal, "after the removal"),
            "The new member counts toward quorum once it has caught up and is promoted.".into(),
            format!("{label} cannot rejoin with its old data directory."),
            new.unobservable_settings(),
        ],
        undo: "A removed member cannot be restored. The new member can be removed again.".into(),
        confirmation: Confirmation::Typed,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
    .for_release(cluster)
}

/// The first half of a replacement. `rejoin` adds the new member, at whatever address its host has.
pub fn remove_before_rejoin(cluster: &ClusterSnapshot, id: MemberId) -> Plan {
    let mut plan = remove(cluster, id);
    plan.title = format!("replace {}", cluster.label_of(id));
    plan.checks.extend(can_add_after_removal(cluster, id));
    plan.checks.push(is_not_running(cluster, id));
    plan
}

fn is_not_running(cluster: &ClusterSnapshot, id: MemberId) -> Check {
    let is_running = cluster.member(id).is_some_and(|member| member.state.is_running());
    let found = match is_running {
        false => "the old member is not running",
        true => {
            "the old member is still running: it is safer to add the new one first (member-add), then remove the old one"
        }
    };
    let wanted = "replacement stops no running member";
    Check::new(wanted, found, !is_running, Verdict::Warns)
}

fn can_add_after_removal(cluster: &ClusterSnapshot, id: MemberId) -> Vec<Check> {
    let (member, mut checks) = (cluster.member(id), Vec::new());
    let mut others = cluster.members.iter().filter(|other| other.id != id);
    // etcd allows one learner by default. The old member would be removed, and the new one rejected.
    let learner = others.find(|other| other.is_learner);
    checks.extend(learner.map(|learner| {
        // A running member is replaced because its data is in doubt, and the learner may have copied that data.
        let is_down = member.is_some_and(|member| member.state.is_removable());
        let can_promote = is_down && !promote(cluster, learner.id).is_blocked();
        let fix = if can_promote { "promote or remove" } else { "remove" };
        let found = format!("{} is a learner: {fix} it first", learner.label());
        Check::new("there is no other learner", found, false, Verdict::Blocks)
    }));
    let missing = names(cluster.absent_voters().filter(|other| other.id != id));
    let problem = format!("other voters are also down: {missing}");
    checks.push(Check::required("all other voters are alive", missing.is_empty(), problem));
    checks
}

fn is_named(name: &str, peer_urls: &[String]) -> Check {
    let holds = !name.is_empty() && !peer_urls.is_empty();
    let problem = "the new member needs a name and a peer URL";
    Check::required("new member has a name and a peer URL", holds, problem)
}

/// The steps to add, start, catch up and promote a member.
fn join_steps(new: &NewMember<'_>) -> Vec<Step> {
    let NewMember { cluster, replaces, name, peer_urls } = *new;
    let etcdctl = Etcdctl::without(cluster, replaces);
    let urls = peer_urls.to_vec();
    // A removed member exits automatically, but may need a moment to release its port.
    let old = replaces.and_then(|id| cluster.member(id)).filter(|old| old.state.is_running());
    let first_stop = old.map_or_else(String::new, |old| {
        format!(
            "make sure {} has stopped and cannot restart by itself, move its data directory aside and keep it, then ",
            old.label()
        )
    });
    // If the member starts with no data and its original `--initial-cluster*` flags, it bootstraps a new cluster.
    let supervised = match replaces {
        Some(_) => ". If a unit or manifest runs it, first set the --initial-cluster* flags there",
        None => "",
    };
    vec![
        add_step(&etcdctl, name, urls.clone(), true),
        Step {
            what: format!(
                "manual step: {first_stop}start {name} with an empty data directory{supervised}"
            ),
            command: new.start_command(),
            action: Action::WaitForStart { peer_urls: urls.clone() },
        },
        Step {
            what: format!("wait until {name} has caught up"),
            command: etcdctl.line(&["endpoint", "status", "--cluster", "-w", "table"]),
            action: Action::WaitForLog { peer_urls: urls.clone() },
        },
        Step {
            what: format!("promote {name}"),
            command: etcdctl.line(&["member", "promote", "ID_OF_NEW_MEMBER"]),
            action: Action::PromoteAdded { peer_urls: urls },
        },
    ]
}
