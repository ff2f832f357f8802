//! Defragmentation without an operator: the guarded plan, and the decisions that it otherwise leaves to a person.

use std::collections::BTreeSet;

use super::checks::one_change_at_a_time;
use super::{MinGain, Plan, Verdict, defragment};
use crate::findings::minor_and_patch;
use quorate_observe::{AlarmKind, ClusterSnapshot, MemberId, runs_quorate};

/// Why an unattended defragmentation does not start.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// A later run may find the cluster ready. Every other obstacle stays until a person acts.
    #[error("{0}")]
    Temporary(String),
    #[error("the cluster denies access")]
    AccessDenied,
    #[error("defragmentation can corrupt data on etcd {version}")]
    UnsafeRelease { version: String, fixed_in: &'static str },
    #[error("an etcd cluster with fewer than three voters stops serving during defragmentation")]
    Downtime,
}

/// The plan for all members with enough to gain. It has no steps if there are none.
pub fn defragment_unattended(
    cluster: &ClusterSnapshot,
    min_gain: MinGain,
    allows_downtime: bool,
) -> Result<Plan, Obstacle> {
    if cluster.denies_access() {
        return Err(Obstacle::AccessDenied);
    }
    let plan = defragment(cluster, None, Some(min_gain));
    if let Some(check) = plan.blocking() {
        return Err(Obstacle::Temporary(check.found.clone()));
    }
    if plan.steps.is_empty() {
        return Ok(plan);
    }
    let membership = one_change_at_a_time(cluster);
    if membership.verdict == Verdict::Blocks {
        return Err(Obstacle::Temporary(membership.found));
    }
    let versions = cluster.members.iter().filter_map(|member| member.version.last());
    let versions: BTreeSet<&str> = versions.map(String::as_str).collect();
    if versions.len() > 1 {
        let versions = Vec::from_iter(versions).join(" and ");
        return Err(Obstacle::Temporary(format!("an upgrade is under way ({versions})")));
    }
    if let Some(obstacle) = versions.into_iter().find_map(unsafe_release) {
        return Err(obstacle);
    }
    if !allows_downtime && needs_downtime(cluster) {
        return Err(Obstacle::Downtime);
    }
    Ok(plan)
}

/// The plan for one member. It may pause the cluster only while NOSPACE stops the writes anyway.
pub fn defragment_member_unattended(
    cluster: &ClusterSnapshot,
    id: MemberId,
) -> Result<Plan, Obstacle> {
    let plan = defragment::plan_for_ids(cluster, &[id]);
    if let Some(check) = plan.blocking() {
        return Err(Obstacle::Temporary(check.found.clone()));
    }
    let Some(version) = cluster.member(id).and_then(|member| member.version.last()) else {
        return Err(Obstacle::Temporary("the member's release is unknown".to_owned()));
    };
    if let Some(obstacle) = unsafe_release(version) {
        return Err(obstacle);
    }
    if needs_downtime(cluster) && !cluster.has_alarm(&AlarmKind::Nospace) {
        return Err(Obstacle::Downtime);
    }
    Ok(plan)
}

fn needs_downtime(cluster: &ClusterSnapshot) -> bool {
    cluster.voters().count() < 3 && !cluster.voters().all(runs_quorate)
}

/// The releases with a bug that no check can avoid (etcd-io/etcd#11613 and #14733). A later one, #20653, needs a member
/// that is applying a snapshot, and the plan runs only while every voter keeps up with the log.
fn unsafe_release(version: &str) -> Option<Obstacle> {
    let fixed_in = match minor_and_patch(version)? {
        (..2, _) | (2, ..29) => "3.2.29",
        (3, ..19) => "3.3.19",
        (4, ..4) => "3.4.4",
        (5, ..6) => "3.5.6",
        _ => return None,
    };
    Some(Obstacle::UnsafeRelease { version: version.to_owned(), fixed_in })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Alarm, MemberState, Value, samples};

    const ANY: MinGain = MinGain { percent: 0, mib: 0 };

    #[test]
    fn only_unsafe_releases_are_rejected() {
        let versions =
            ["3.3.11", "3.4.3", "3.4.4", "3.5.0-rc.1", "3.5.5", "3.5.6", "3.5.21", "3.6.0"];
        let rejected = versions.into_iter().filter(|version| unsafe_release(version).is_some());
        assert_eq!(Vec::from_iter(rejected), ["3.3.11", "3.4.3", "3.5.0-rc.1", "3.5.5"]);
    }

    #[test]
    fn downtime_needs_consent_only_if_there_is_work_to_do() {
        let mut cluster = samples::healthy();
        cluster.members.truncate(2);
        assert_eq!(defragment_unattended(&cluster, ANY, false), Err(Obstacle::Downtime));
        assert!(!defragment_unattended(&cluster, ANY, true).unwrap().steps.is_empty());
        assert!(defragment_unattended(&cluster, MinGain::DEFAULT, false).unwrap().steps.is_empty());
    }

    #[test]
    fn one_member_needs_a_safe_release_and_pauses_only_a_cluster_that_rejects_writes() {
        let mut cluster = samples::healthy();
        let id = cluster.members[1].id;
        assert_eq!(defragment_member_unattended(&cluster, id).unwrap().steps.len(), 1);
        cluster.members.truncate(2);
        assert_eq!(defragment_member_unattended(&cluster, id), Err(Obstacle::Downtime));
        cluster.alarms = Value::Known(vec![Alarm { member: id, kind: AlarmKind::Nospace }]);
        assert!(defragment_member_unattended(&cluster, id).is_ok());
        cluster.members[1].version = Value::Known("3.5.5".to_owned());
        let refusal = defragment_member_unattended(&cluster, id);
        assert!(matches!(refusal, Err(Obstacle::UnsafeRelease { .. })));
    }

    /// Such a voter counts towards the quorum size, so the cluster has no member to spare.
    #[test]
    fn a_voter_that_has_not_started_postpones_the_run() {
        let mut cluster = samples::healthy();
        cluster.members[2].state = MemberState::NeverStarted;
        cluster.members[2].db_size = Value::unknown("never started");
        assert!(matches!(defragment_unattended(&cluster, ANY, true), Err(Obstacle::Temporary(_))));
    }
}
