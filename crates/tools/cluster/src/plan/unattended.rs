//! Defragmentation without an operator: the guarded plan, and the decisions that it otherwise leaves to a person.

use std::collections::BTreeSet;

use super::checks::one_change_at_a_time;
use super::{MinGain, Plan, Verdict, defragment};
use crate::findings::minor_and_patch;
use quorate_observe::{ClusterSnapshot, runs_quorate};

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
    if !allows_downtime && cluster.voters().count() < 3 && !cluster.voters().all(runs_quorate) {
        return Err(Obstacle::Downtime);
    }
    Ok(plan)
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
    use quorate_observe::{MemberState, Value, samples};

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

    /// Such a voter counts towards the quorum size, so the cluster has no member to spare.
    #[test]
    fn a_voter_that_has_not_started_postpones_the_run() {
        let mut cluster = samples::healthy();
        cluster.members[2].state = MemberState::NeverStarted;
        cluster.members[2].db_size = Value::unknown("never started");
        assert!(matches!(defragment_unattended(&cluster, ANY, true), Err(Obstacle::Temporary(_))));
    }
}
