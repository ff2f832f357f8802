//! Plans for compaction and for disarming alarms.

use super::checks::serving;
use super::command::Etcdctl;
use super::members::{remove_command, single_step_plan};
use super::nospace::{below_quota, no_blocking_learner, returning_members, write_step};
use super::{Action, Check, Confirmation, Plan, Step, Target, Verdict};
use quorate_observe::{
    Alarm, AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot, MemberState, runs_quorate,
};

/// Compacts up to `revision`, or up to the current revision if it is `None`.
pub(super) fn compact(cluster: &ClusterSnapshot, revision: Option<i64>) -> Plan {
    let current = cluster.revision.last().copied();
    let to = revision.or(current).unwrap_or_default();
    let compacted = cluster.members.iter().filter_map(|m| m.compact_revision.last().copied()).max();
    let exists = current.is_some_and(|current| (1..=current).contains(&to));
    let found = match current {
        Some(now) if exists => format!("revision {to} exists (current revision: {now})"),
        Some(now) => format!("revision {to} does not exist (current revision: {now})"),
        None => "the current revision is unknown".into(),
    };
    let is_new = compacted.is_none_or(|compacted| to > compacted);
    let history = match compacted {
        Some(before) if !is_new => format!("already compacted up to revision {before}"),
        Some(before) => format!("{} revisions will be discarded", to - before.max(1)),
        None => "an unknown number of revisions will be discarded".into(),
    };
    let checks = vec![
        serving(cluster),
        Check::new("revision exists", found, exists, Verdict::Blocks),
        Check::new("there is history to compact", history, is_new, Verdict::Blocks),
    ];
    let effect = "Every key keeps its current value. Older revisions are discarded, and watches that start from one of them fail.";
    let undo = "Compacted history can only be restored from a backup.";
    single_step_plan(cluster, compact_step(cluster, to, Vec::new()), checks, &[effect], undo)
}

pub(super) fn compact_step(
    cluster: &ClusterSnapshot,
    revision: i64,
    wait_for: Vec<Target>,
) -> Step {
    let words = ["compact", &revision.to_string(), "--physical"];
    Step {
        what: format!("compact to revision {revision}, keeping current values"),
        command: Etcdctl::of(cluster).slow_line(&words),
        action: Action::Compact { revision, wait_for },
    }
}

/// Disarms alarms: NOSPACE only if there is enough space, and CORRUPT only if all members' hashes agree.
pub(super) fn disarm(cluster: &ClusterSnapshot, member: Option<MemberId>) -> Plan {
    let mut alarms = cluster.alarms.last().cloned().unwrap_or_default();
    alarms.retain(|alarm| member.is_none_or(|member| member == alarm.member));
    let found = match alarms.is_empty() {
        true => "no alarm is active".to_owned(),
        false => format!("active alarms: {}", names(cluster, &alarms)),
    };
    let mut checks = vec![
        serving(cluster),
        Check::new("an alarm is active", found, !alarms.is_empty(), Verdict::Blocks),
    ];
    if alarms.iter().any(Alarm::is_replaced) {
        checks.push(blocked_as_replaced(cluster));
    }
    if alarms.iter().any(|alarm| alarm.kind == AlarmKind::Nospace) {
        checks.extend([below_quota(cluster), no_blocking_learner(cluster)]);
        checks.extend(returning_members(cluster));
    }
    let mut steps = Vec::new();
    let mut effects =
        vec!["Writes are accepted again. An alarm returns if its cause persists.".into()];
    if alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
        checks.extend(learners_not_corrupt(cluster));
        checks.push(voters_respond(cluster));
        let when = "The voters' data is compared only when the plan runs. Step 1 does that, and stops unless all agree.";
        effects.insert(0, when.into());
        effects.extend(hash_pause(cluster));
        steps.push(compare_step(cluster, None, None));
    }
    steps.extend(disarm_steps(cluster, &alarms));
    // With one member's alarms, the operator has not asked for all writes to succeed.
    steps.extend(
        (member.is_none() && !alarms.is_empty()).then(|| write_step(&Etcdctl::of(cluster))),
    );
    Plan {
        title: "disarm alarms".into(),
        checks,
        steps,
        effects,
        undo: "None needed: the servers raise an alarm again if its cause persists.".into(),
        confirmation: Confirmation::Simple,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
    .for_release(cluster)
}

/// The voters of a replaced cluster agree, so comparing their data would not stop the plan.
fn blocked_as_replaced(cluster: &ClusterSnapshot) -> Check {
    let doctor = cluster.place().doctor();
    let found = format!(
        "a recovery has replaced this cluster, so two clusters could accept writes: follow the steps of `{doctor}`"
    );
    Check::new("no recovery has replaced this cluster", found, false, Verdict::Blocks)
}

/// The learners that may hold wrong data. One that has never started has no data.
pub(crate) fn started_learners(cluster: &ClusterSnapshot) -> impl Iterator<Item = &MemberSnapshot> {
    let learners = cluster.members.iter().filter(|member| member.is_learner);
    learners.filter(|learner| learner.state != MemberState::NeverStarted)
}

/// One check per learner, because the comparison of the voters says nothing about it. An alarm that names a learner is
/// the only evidence against it, so disarming that alarm would allow its promotion.
pub(super) fn learners_not_corrupt(cluster: &ClusterSnapshot) -> impl Iterator<Item = Check> {
    let alarms = cluster.alarms_of(&AlarmKind::Corrupt);
    started_learners(cluster).map(move |learner| {
        let (problem, verdict) = match alarms.iter().any(|alarm| alarm.member == learner.id) {
            true => ("is named by a CORRUPT alarm", Verdict::Blocks),
            false => ("may hold the wrong data", Verdict::Warns),
        };
        let (label, remove) = (learner.label(), remove_command(cluster, learner.id));
        let found =
            format!("learner {label} {problem}, and cannot be hashed: remove it with `{remove}`");
        Check::new("no learner may hold wrong data", found, false, verdict)
    })
}

/// A voter that does not respond cannot be hashed, and may be the one that differs.
fn voters_respond(cluster: &ClusterSnapshot) -> Check {
    let silent = cluster.voters().find(|voter| !voter.state.is_reached());
    let found = silent.map_or_else(String::new, |voter| {
        let fix = match voter.state.is_alive() {
            true => "run this on a host that reaches every member",
            false => "bring it back, or remove it if it is lost",
        };
        format!("{} is not responding, so its data cannot be compared: {fix}", voter.label())
    });
    Check::new("all voters are responding", found, silent.is_none(), Verdict::Blocks)
}

fn names(cluster: &ClusterSnapshot, alarms: &[Alarm]) -> String {
    alarms.iter().map(|alarm| alarm_name(cluster, alarm)).collect::<Vec<_>>().join(", ")
}

/// For example `NOSPACE on m1`. An alarm stays active after its member is removed.
pub(crate) fn alarm_name(cluster: &ClusterSnapshot, alarm: &Alarm) -> String {
    let who = match cluster.member(alarm.member) {
        Some(member) => member.label(),
        None if alarm.is_replaced() => "this replaced cluster".to_owned(),
        // The periodic check of early etcd 3.5 releases names no member.
        None if alarm.member.0 == 0 => "an unknown member".to_owned(),
        None if cluster.members.is_empty() => alarm.member.to_string(),
        None => format!("removed member {}", alarm.member),
    };
    format!("{} on {who}", alarm.kind.label())
}

/// One step per alarm. The `etcdctl` equivalent disarms all alarms at once.
pub(super) fn disarm_steps(cluster: &ClusterSnapshot, alarms: &[Alarm]) -> Vec<Step> {
    let step = |alarm: &Alarm| Step {
        what: format!("disarm {}", alarm_name(cluster, alarm)),
        command: Etcdctl::of(cluster).line(&["alarm", "disarm"]),
        action: Action::Disarm { member: alarm.member, alarm: alarm.kind.clone() },
    };
    alarms.iter().map(step).collect()
}

/// The impact of a [`compare_step`]. Quorate keeps serving while it hashes.
pub(super) fn hash_pause(cluster: &ClusterSnapshot) -> Option<String> {
    let pause = "Comparing hashes pauses each etcd voter in turn, the leader last: about a second per GiB, and much \
                 longer if its database is not in the page cache.";
    (!cluster.members.iter().any(runs_quorate)).then(|| pause.to_owned())
}

/// The step that compares the voters' data. A `suspect` must differ from the others. `gone` is a member that an
/// earlier step removes.
pub(super) fn compare_step(
    cluster: &ClusterSnapshot,
    suspect: Option<MemberId>,
    gone: Option<MemberId>,
) -> Step {
    let what = match suspect {
        Some(suspect) => format!(
            "compare hashes: verify that {} differs from a majority that agrees",
            cluster.label_of(suspect)
        ),
        None => "compare hashes: verify that all voters agree".to_owned(),
    };
    let etcdctl = Etcdctl::without(cluster, gone.or(suspect));
    let staying = cluster.voters().filter(|voter| Some(voter.id) != gone);
    let mut targets: Vec<Target> = staying.map(|voter| Target::of(cluster, voter)).collect();
    // The replacement's URL is only known once it has started.
    targets.extend(gone.map(|_| Target::new_member()));
    let revision = format!("--rev={}", cluster.revision.last().copied().unwrap_or_default());
    let command = etcdctl.slow_at(&targets, &["endpoint", "hashkv", &revision]);
    Step { what, command, action: Action::CompareContents { except: suspect } }
}
