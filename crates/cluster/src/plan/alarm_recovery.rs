//! Complete recovery plans for etcd's two alarms, NOSPACE and CORRUPT.

use super::checks::{QUOTA_HEADROOM_LIMIT, all_healthy, none_defragmenting, serving};
use super::command::Etcdctl;
use super::space::{compact_step, compare_step, disarm_steps, set};
use super::{Action, Check, Confirmation, Plan, Step, Verdict, defragment, replace};
use crate::model::{AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot};

/// The quota of a member without `--quota-backend-bytes`.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// Recovers from NOSPACE: compact, defragment all members, verify the sizes, disarm, then verify a write.
pub(super) fn recover_from_nospace(cluster: &ClusterSnapshot) -> Plan {
    let members = defragment::rolling_order(cluster.members.iter().collect());
    let alarms = set(cluster, |alarm| alarm.kind == AlarmKind::Nospace);
    let has_alarm = !alarms.is_empty();
    let found =
        if has_alarm { "" } else { "no NOSPACE alarm is active: this only reclaims free space" };
    let checks = vec![
        serving(cluster),
        all_healthy(cluster, true),
        none_defragmenting(cluster),
        Check::new("NOSPACE alarm is active", found, has_alarm, Verdict::Warns),
        reclaimable_space(cluster),
    ];
    let mut steps = Vec::new();
    if history(cluster) != Some(0) {
        steps.push(compact_step(cluster, cluster.revision.last().copied().unwrap_or_default()));
    }
    let etcdctl = Etcdctl::of(cluster);
    steps.extend(defragment::steps(cluster, &members));
    // Sizes can only be checked now. etcd frees compacted pages on a later write, and accepts none before the disarm.
    steps.push(Step {
        what: "verify that every database is below 90% of its quota".into(),
        command: size_check_command(cluster, &etcdctl),
        action: Action::ExpectRoom,
    });
    steps.extend(disarm_steps(cluster, &alarms));
    let grant = etcdctl.line(&["lease", "grant", "10"]);
    steps.push(Step {
        what: "verify that writes succeed: grant and revoke a lease (no key is changed)".into(),
        command: format!(
            "{} \"$({grant} | awk '/granted/ {{print $2}}')\"",
            etcdctl.line(&["lease", "revoke"])
        ),
        action: Action::ProveWrite,
    });
    let mut effects = defragment::effects(cluster, &members);
    effects.push("Every key keeps its current value. Older revisions are discarded.".into());
    Plan {
        title: "reclaim space and re-enable writes".into(),
        checks,
        steps,
        effects,
        undo: "None needed. Compacted history can only be restored from a backup.".into(),
        confirmation: Confirmation::Simple,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
}

/// A command that fails if any database is too close to its quota, so the commands pasted after it do not run. The
/// limit is hard-coded in the command, because only etcd 3.6 and newer report the quota with the size.
fn size_check_command(cluster: &ClusterSnapshot, etcdctl: &Etcdctl<'_>) -> String {
    let quotas = cluster.members.iter().filter_map(|member| member.db_quota.last().copied());
    let limit = quotas.min().unwrap_or(DEFAULT_QUOTA) as f64 * QUOTA_HEADROOM_LIMIT;
    let status = etcdctl.line(&["endpoint", "status", "--cluster", "-w", "json"]);
    let awk_script = format!(
        "/\"dbSize\":/ {{ n++; if ($NF + 0 >= {limit:.0}) full++ }} END {{ exit !n || full }}"
    );
    format!("{status} | awk -v RS=, -F: '{awk_script}'")
}

/// How many revisions a compaction would discard, if the members report it.
fn history(cluster: &ClusterSnapshot) -> Option<i64> {
    let compacted = cluster.members.iter().filter_map(|m| m.compact_revision.known().copied());
    // A store that was never compacted reports -1.
    Some(cluster.revision.known()? - compacted.max()?.max(0))
}

/// Checks whether compaction and defragmentation can help. They cannot if all data is live.
pub(crate) fn reclaimable_space(cluster: &ClusterSnapshot) -> Check {
    let wanted = "space can be reclaimed";
    let share = |member: &MemberSnapshot| {
        let quota = (*member.db_quota.last()?).max(1) as f64;
        Some((member.label(), *member.db_in_use.last()? as f64 / quota))
    };
    let fullest = cluster.members.iter().filter_map(share).max_by(|a, b| a.1.total_cmp(&b.1));
    let Some((who, share)) = fullest else {
        return Check::new(wanted, "database sizes and quotas are unknown", false, Verdict::Warns);
    };
    let percent = share * 100.0;
    if share < QUOTA_HEADROOM_LIMIT {
        let found =
            format!("space can be reclaimed: at most {percent:.0}% of the quota is in use ({who})");
        return Check::new(wanted, found, true, Verdict::Blocks);
    }
    match history(cluster) {
        Some(0) => {
            let found = format!(
                "no space to reclaim: live data uses {percent:.0}% of the quota on {who}. Delete keys or raise the quota"
            );
            Check::new(wanted, found, false, Verdict::Blocks)
        }
        _ => {
            let found = format!(
                "{percent:.0}% of the quota on {who} is in use; compaction may not free enough"
            );
            Check::new(wanted, found, false, Verdict::Warns)
        }
    }
}

/// Recovers from CORRUPT: verify that exactly one member differs, replace it, verify that all agree, then disarm.
pub(super) fn recover_from_corruption(
    cluster: &ClusterSnapshot,
    odd: MemberId,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let mut plan = replace::replace(cluster, odd, name, peer_urls);
    let alarms = set(cluster, |alarm| alarm.kind == AlarmKind::Corrupt);
    // The member is alive, so the first step has to justify its removal by comparing hashes.
    plan.steps.insert(0, compare_step(cluster, Some(odd)));
    plan.steps.push(compare_step(cluster, None));
    plan.steps.extend(disarm_steps(cluster, &alarms));
    let n_voters = cluster.members.iter().filter(|member| !member.is_learner).count();
    let found = match n_voters >= 3 {
        true => format!("{n_voters} voters are enough to identify the corrupt member"),
        false => {
            "fewer than three voters cannot identify the corrupt member: restore a backup".into()
        }
    };
    plan.checks.push(Check::new(
        "enough voters to identify the corrupt member",
        found,
        n_voters >= 3,
        Verdict::Blocks,
    ));
    let label = cluster.member(odd).map_or_else(|| odd.to_string(), MemberSnapshot::label);
    plan.title = format!("replace corrupt member {label} and disarm the alarm");
    plan.effects.push("Writes are rejected until the alarm is disarmed.".into());
    plan
}
