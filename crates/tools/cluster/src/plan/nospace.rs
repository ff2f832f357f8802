//! Recovery from the NOSPACE alarm, and the checks of database sizes against the quota.

use quorate_advice::{Call, Flag, Place};

use super::checks::{QUOTA_HEADROOM_LIMIT, all_healthy, none_defragmenting, serving};
use super::command::Etcdctl;
use super::members::{remove_command, remove_step};
use super::operation::command;
use super::preconditions::has_started;
use super::space::{compact_step, disarm_steps};
use super::{Action, Check, Confirmation, Operation, Plan, Step, Target, Verdict, defragment};
use crate::findings::names;
use quorate_advice::text::bytes;
use quorate_observe::{
    AlarmKind, ClusterSnapshot, Fault, MemberSnapshot, MemberState, runs_quorate,
};

/// How to shrink a learner's database, in lower case. A learner rejects defragmentation requests.
pub(crate) fn shrink_a_learner(place: &Place) -> String {
    let defrag = Call::new(["ctl", "defrag"]).with_value(Flag::DataDir, "DIR");
    let defrag = defrag.elsewhere().line(place);
    format!("compact the history, stop the learner, run `{defrag}` on its host, and start it again")
}

/// The free bytes in an etcd database right after a defragmentation stay below this.
const FREE_AFTER_DEFRAGMENTATION: u64 = 64 << 10;

/// Recovers from NOSPACE: compact, defragment all voters, verify the sizes, disarm, then verify a write.
pub(super) fn recover(cluster: &ClusterSnapshot) -> Plan {
    let members = defragment::rolling_order(cluster.members.iter().collect());
    let alarms = cluster.alarms_of(&AlarmKind::Nospace);
    let has_alarm = !alarms.is_empty();
    let no_alarm = "no NOSPACE alarm is active: this only reclaims free space";
    let mut checks = vec![
        serving(cluster),
        voters_healthy(cluster),
        none_defragmenting(cluster),
        Check::advised("NOSPACE alarm is active", has_alarm, no_alarm),
        reclaimable_space(cluster),
    ];
    checks.extend(full_learner_check(cluster));
    let removed_learners: Vec<_> = blocking_learners(cluster).filter(|_| has_alarm).collect();
    let mut steps = reclaim_steps(cluster, &members);
    let etcdctl = Etcdctl::of(cluster);
    // Sizes can only be checked after defragmenting. etcd frees compacted pages on the next write, but accepts no
    // writes until the alarm is disarmed.
    steps.push(Step {
        what: "verify that every voter's database is below 90% of its quota".into(),
        command: etcdctl.at(&targets(cluster, &members), &["endpoint", "status", "-w", "table"]),
        action: Action::VerifyBelowQuota,
    });
    steps.extend(removed_learners.iter().map(|learner| remove_step(cluster, learner.id)));
    steps.extend(disarm_steps(cluster, &alarms));
    steps.push(write_step(&etcdctl));
    let removal = |learner: &&MemberSnapshot| {
        format!(
            "Learner {} is removed, because its full database would raise the alarm again on the next write. It has no \
             vote and no data of its own.",
            learner.label()
        )
    };
    let mut effects: Vec<String> = removed_learners.iter().map(removal).collect();
    effects.extend(defragment::effects(cluster, &members));
    effects.push("Every key keeps its current value. Older revisions are discarded.".into());
    let (undo, confirmation) = match removed_learners.is_empty() {
        true => ("None needed.", Confirmation::Simple),
        false => ("Add the learner again with an empty data directory.", Confirmation::Typed),
    };
    Plan {
        title: "reclaim space and re-enable writes".into(),
        checks,
        steps,
        effects,
        undo: format!("{undo} Compacted history can only be restored from a backup."),
        confirmation,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
    .for_release(cluster)
}

/// Compacts, then defragments `members` in order.
fn reclaim_steps(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<Step> {
    let revision = cluster.revision.last().copied().unwrap_or_default();
    let compact = (n_uncompacted_revisions(cluster) != Some(0))
        .then(|| compact_step(cluster, revision, targets(cluster, members)));
    compact.into_iter().chain(defragment::steps(cluster, members)).collect()
}

/// The commands that reclaim space on the voters that are not down. No plan runs them, because defragmenting a voter
/// while another is down can stall the cluster. `None` if anything else blocks the recovery.
pub(crate) fn reclaim_without_down_voters(
    cluster: &ClusterSnapshot,
) -> Option<Vec<quorate_advice::Step>> {
    let mut running = cluster.clone();
    running.members.retain(|member| !is_down(cluster, member));
    let steps =
        reclaim_steps(&running, &defragment::rolling_order(running.members.iter().collect()));
    let commands = Etcdctl::of(cluster);
    let unguarded = |step: Step| match step.action {
        Action::Compact { revision, .. } => {
            command(cluster, &Operation::Compact { revision: Some(revision) })
        }
        Action::MoveLeader { leader, to } => {
            Some(commands.step_at(&[leader], &["move-leader", &to.to_string()]))
        }
        Action::Defragment { target, .. } => Some(commands.defrag_step(&target)),
        _ => None,
    };
    (!recover(&running).is_blocked()).then(|| steps.into_iter().filter_map(unguarded).collect())
}

/// Whether the member misses a compaction: it has failed, or is cut off from a cluster that serves without it.
pub(crate) fn is_down(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    let is_leaderless = member.state == MemberState::Impaired { fault: Fault::NoLeader };
    member.state.is_removable() || (is_leaderless && cluster.is_left_behind(member))
}

/// The members that have data but are down, so that their databases cannot be shrunk.
pub(crate) fn down_members(cluster: &ClusterSnapshot) -> impl Iterator<Item = &MemberSnapshot> {
    cluster.members.iter().filter(|member| is_down(cluster, member) && has_started(member))
}

fn is_a_voter_down(cluster: &ClusterSnapshot) -> bool {
    down_members(cluster).any(|member| !member.is_learner)
}

fn voters_healthy(cluster: &ClusterSnapshot) -> Check {
    let mut check = all_healthy(cluster);
    if is_a_voter_down(cluster) {
        check.found +=
            "; bring back each voter that is down or cut off, or remove it if it is lost";
    }
    check
}

/// Warns about the members that miss the recovery. Defragmenting their data directories would not help, because they
/// have not applied the compaction.
pub(crate) fn returning_members(cluster: &ClusterSnapshot) -> Option<Check> {
    let can_raise_alarm = |member: &&MemberSnapshot| !(member.is_learner && runs_quorate(member));
    let down = names(down_members(cluster).filter(can_raise_alarm));
    let found = format!(
        "a member that is down or cut off ({down}) may still be full, and can raise the alarm again when it returns. To prevent that, \
         restart it with a larger --quota-backend-bytes, defragment it once it has caught up, and restore the flag. \
         Defragmenting its data directory before it starts does not free the history, because it has not applied the compaction"
    );
    (!down.is_empty()).then(|| Check::new("no member is down", found, false, Verdict::Warns))
}

pub(super) fn write_step(etcdctl: &Etcdctl<'_>) -> Step {
    Step {
        what: "verify that writes succeed (no key is changed), and disarm any new NOSPACE".into(),
        command: etcdctl.line(&["lease", "grant", "10"]),
        action: Action::VerifyWrite,
    }
}

fn targets(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<Target> {
    members.iter().map(|member| Target::of(cluster, member)).collect()
}

/// How many revisions a compaction would discard, if the members report it.
fn n_uncompacted_revisions(cluster: &ClusterSnapshot) -> Option<i64> {
    let compacted = cluster.members.iter().filter_map(|m| m.compact_revision.known().copied());
    // A store that was never compacted reports -1.
    Some(cluster.revision.known()? - compacted.max()?.max(0))
}

/// Checks whether compaction and defragmentation can help. They cannot if all data is live.
pub(crate) fn reclaimable_space(cluster: &ClusterSnapshot) -> Check {
    let wanted = "space can be reclaimed";
    let share = |member: &MemberSnapshot| {
        Some((member.label(), quota_share(member, defragmented_size(member))?))
    };
    let fullest = cluster.voters().filter_map(share).max_by(|a, b| a.1.total_cmp(&b.1));
    let Some((who, share)) = fullest else {
        return Check::new(wanted, "database sizes and quotas are unknown", false, Verdict::Warns);
    };
    let percent = share * 100.0;
    if share < QUOTA_HEADROOM_LIMIT {
        let found =
            format!("space can be reclaimed: at most {percent:.0}% of the quota is in use ({who})");
        return Check::new(wanted, found, true, Verdict::Blocks);
    }
    match n_uncompacted_revisions(cluster) {
        Some(0) if !may_overstate_use(cluster) => {
            let found = format!(
                "no space to reclaim: live data uses {percent:.0}% of the quota on {who}. Delete keys or raise the quota"
            );
            Check::new(wanted, found, false, Verdict::Blocks)
        }
        _ => {
            let found = format!(
                "{percent:.0}% of the quota on {who} is reported in use; this may not free enough"
            );
            Check::new(wanted, found, false, Verdict::Warns)
        }
    }
}

/// Whether the reported size in use may be too high. etcd counts compacted pages as in use until the next write, and
/// NOSPACE prevents that write. The size is only reliable after a defragmentation, which can be recognised by the file
/// having almost no free pages.
fn may_overstate_use(cluster: &ClusterSnapshot) -> bool {
    let has_alarm = cluster.has_alarm(&AlarmKind::Nospace);
    let mut full = cluster.voters().filter(|voter| is_full(voter, defragmented_size(voter)));
    has_alarm && !full.any(|voter| runs_quorate(voter) || is_defragmented(voter))
}

fn is_defragmented(member: &MemberSnapshot) -> bool {
    let sizes = member.db_size.last().zip(member.db_in_use.last());
    sizes.is_none_or(|(size, in_use)| size.saturating_sub(*in_use) <= FREE_AFTER_DEFRAGMENTATION)
}

/// The file size to expect after a defragmentation. The quota applies to the file, which always keeps a few free pages,
/// so a file that has no more than those does not shrink to its size in use.
fn defragmented_size(member: &MemberSnapshot) -> Option<&u64> {
    let in_use = member.db_in_use.last()?;
    member.db_size.last().filter(|_| is_defragmented(member)).or(Some(in_use))
}

/// The fraction of the member's quota that `bytes` amount to.
fn quota_share(member: &MemberSnapshot, bytes: Option<&u64>) -> Option<f64> {
    Some(*bytes? as f64 / (*member.db_quota.last()?).max(1) as f64)
}

fn is_full(member: &MemberSnapshot, bytes: Option<&u64>) -> bool {
    quota_share(member, bytes).is_some_and(|share| share >= QUOTA_HEADROOM_LIMIT)
}

/// Checks that the voters' databases are small enough that a disarmed alarm would not return immediately.
pub(super) fn below_quota(cluster: &ClusterSnapshot) -> Check {
    let doctor = cluster.place().doctor();
    let wanted = "every voter's database is below 90% of its quota";
    // A voter that is cut off reports its size, but cannot raise the alarm until it returns.
    let share = |voter: &MemberSnapshot| {
        quota_share(voter, voter.db_size.known()).filter(|_| !is_down(cluster, voter))
    };
    let full: Vec<_> =
        cluster.voters().filter(|voter| share(voter) >= Some(QUOTA_HEADROOM_LIMIT)).collect();
    if full.is_empty() {
        return match cluster.voters().find(|voter| share(voter).is_none()) {
            Some(voter) => {
                let found = format!("database size or quota of {} is unknown", voter.label());
                Check::new(wanted, found, false, Verdict::Warns)
            }
            None => Check::new(wanted, "", true, Verdict::Blocks),
        };
    }
    let describe = |voter: &&MemberSnapshot| {
        format!("{} {:.0}%", voter.label(), share(voter).unwrap_or_default() * 100.0)
    };
    let sizes: Vec<String> = full.iter().map(describe).collect();
    let advice = if is_a_voter_down(cluster) {
        &format!("a voter is down, so follow the NOSPACE finding of `{doctor}`")
    } else if !full.iter().any(|voter| is_full(voter, defragmented_size(voter))) {
        "defragment to release the free space"
    } else if n_uncompacted_revisions(cluster).is_some_and(|revisions| revisions > 0) {
        "compact and defragment first"
    } else {
        "if compaction and defragmentation have freed too little, delete keys or raise the quota"
    };
    let found = format!("too close to the quota ({}): {advice}", sizes.join(", "));
    Check::new(wanted, found, false, Verdict::Blocks)
}

fn full_learners(cluster: &ClusterSnapshot) -> impl Iterator<Item = &MemberSnapshot> {
    let learners = cluster.members.iter().filter(|member| member.is_learner);
    learners.filter(|learner| is_full(learner, learner.db_size.known()))
}

/// The learners that would raise a disarmed alarm again. etcd raises it when any member applies a write that exceeds its
/// quota. Quorate checks only the quota of the member that receives the request, and a learner receives no writes from
/// clients.
pub(crate) fn blocking_learners(
    cluster: &ClusterSnapshot,
) -> impl Iterator<Item = &MemberSnapshot> {
    full_learners(cluster).filter(|learner| !runs_quorate(learner))
}

/// Checks that no learner would raise a disarmed alarm again. A learner that lagged when the plan was made can be full by now.
pub(super) fn no_blocking_learner(cluster: &ClusterSnapshot) -> Check {
    let wanted = "no learner would raise the alarm again";
    let Some(learner) = blocking_learners(cluster).next() else {
        return Check::new(wanted, "", true, Verdict::Blocks);
    };
    let found = format!(
        "learner {} is close to its quota, and would raise the alarm again on the next write: remove it with `{}`, then \
         disarm the alarm",
        learner.label(),
        remove_command(cluster, learner.id)
    );
    Check::new(wanted, found, false, Verdict::Blocks)
}

/// Reports learners that are close to their quota. Learners reject defragmentation requests.
pub(super) fn full_learner_check(cluster: &ClusterSnapshot) -> Option<Check> {
    let full = names(full_learners(cluster));
    let found = format!(
        "learner {full} is close to its quota and cannot be defragmented while it runs: remove it, or {}",
        shrink_a_learner(cluster.place())
    );
    (!full.is_empty()).then(|| Check::new("no learner is full", found, false, Verdict::Warns))
}

/// Checks that the learner would not raise the alarm. `None` if its size or quota is unknown.
pub(super) fn learner_has_room(
    cluster: &ClusterSnapshot,
    learner: &MemberSnapshot,
) -> Option<Check> {
    let percent = quota_share(learner, learner.db_size.known())? * 100.0;
    let has_room = !is_full(learner, learner.db_size.known());
    let mut found = format!("the learner has used {percent:.0}% of its quota");
    if !has_room {
        let theirs = cluster.voters().filter_map(|voter| voter.db_quota.last()).min();
        let advice = match learner.db_quota.last().zip(theirs) {
            Some((own, theirs)) if own < theirs => format!(
                "its quota is only {}, so restart it with the voters' --quota-backend-bytes={theirs}",
                bytes(*own)
            ),
            _ => format!(
                "remove it, or {}. If live data fills it, raise its --quota-backend-bytes",
                shrink_a_learner(cluster.place())
            ),
        };
        found += &format!(", and can raise the NOSPACE alarm: {advice}");
    }
    let wanted = "learner's database is below 90% of its quota";
    Some(Check::new(wanted, found, has_room, Verdict::Blocks))
}
