//! Plans saving one member's snapshot to a local file. This does not change the cluster.

use std::path::Path;

use super::command::Etcdctl;
use super::members::single_step_plan;
use super::{Action, Check, Plan, Step, Target, Verdict};
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, MemberState, Role};

/// Saves a snapshot of `member`, or of a healthy follower if none is given.
pub(super) fn save_snapshot(
    cluster: &ClusterSnapshot,
    file: &Path,
    member: Option<MemberId>,
) -> Plan {
    let source = match member {
        Some(id) => cluster.member(id),
        None => best_source(cluster),
    };
    let target = source.map_or_else(Target::nobody, |member| Target::of(cluster, member));
    let responds = source.is_some_and(|member| member.state.is_reached());
    let label = target.label();
    // Without a leader, the lag is relative to the members that respond.
    let has_leader = cluster.leader.known().is_some_and(Option::is_some);
    let lag = if has_leader { source.and_then(|member| member.lag.known().copied()) } else { None };
    let is_current = lag.is_some_and(|lag| lag < 1_000);
    let lag_text = match lag {
        Some(lag) => format!("source is {lag} entries behind the leader"),
        None => "the source's replication lag is unknown".into(),
    };
    // An operator who names the member may want a survivor's state. Anyone else expects the cluster's.
    let may_be_cut_off = source.is_some_and(|member| member.state != MemberState::Healthy);
    let freshness = if member.is_none() && may_be_cut_off {
        let problem = format!(
            "{label} may lack recent writes. To save its state anyway, add {label} after the file name"
        );
        Check::required("source is up to date", is_current, problem)
    } else {
        Check::new("source is up to date", lag_text, is_current, Verdict::Warns)
    };
    let is_new = !file.exists();
    let path = file.display().to_string();
    let exists = "the file already exists and will not be overwritten";
    let no_response = format!("source {label} is not responding");
    let checks = vec![
        Check::required("source is responding", responds, no_response),
        freshness,
        Check::required("file does not exist yet", is_new, exists),
    ];
    let size = source.and_then(|member| member.db_size.last());
    let size = size.map_or_else(String::new, |size| format!(", {} MiB", size >> 20));
    let step = Step {
        what: format!("save a snapshot of {label} to {path}{size}"),
        command: Etcdctl::of(cluster)
            .at(std::slice::from_ref(&target), &["snapshot", "save", &path]),
        action: Action::SaveSnapshot { source: target, file: file.to_owned() },
    };
    let effect = "The cluster is not changed. The file appears only once it is complete and its checksum is verified.";
    single_step_plan(cluster, step, checks, &[effect], "Delete the file.")
}

/// Prefers a healthy follower, and falls back to any responding voter.
fn best_source(cluster: &ClusterSnapshot) -> Option<&MemberSnapshot> {
    let responding = cluster.members.iter().filter(|m| m.state.is_reached() && !m.is_learner);
    responding.min_by_key(|member| {
        let leads = member.role.known() == Some(&Role::Leader);
        (member.state != MemberState::Healthy, leads, member.lag.known().copied())
    })
}
