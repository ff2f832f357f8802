//! Reports the verdict of the backup agent or of its `check`, without separate thresholds.

use jiff::SignedDuration;
use quorate_advice::{Call, Repair, Step, Title};
use quorate_host::examination::{BACKUP_UNIT, BackupService};

use super::coverage::not_audited;
use super::two_clusters::reported_by_agent;
use super::{Finding, Rule, Severity, Thresholds, Verdict};
use crate::audit::{BackupStatus, Gap, GapKind};
use quorate_advice::text::short_duration;
use quorate_observe::{ClusterSnapshot, Reach};

/// A backup time that is further in the future than this means that a clock is wrong.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_mins(5);

pub(super) fn backup(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let is_down =
        cluster.audit.host.as_ref().is_some_and(|host| host.backup_service == BackupService::Down);
    let status = match cluster.audit.backup.as_ref().map(|audit| &audit.result) {
        // Before systemd 235, its status file goes with it.
        Some(Err(_) | Ok(BackupStatus { is_agent_healthy: Some(false), .. })) if is_down => {
            return Verdict::Checked(vec![service_down(cluster)]);
        }
        None => return Verdict::NotChecked(not_audited(cluster)),
        Some(Err(gap)) if gap.kind == GapKind::NotApplicable => {
            return Verdict::NotApplicable(gap.reason.clone());
        }
        Some(Err(gap)) => return Verdict::NotChecked(gap.clone()),
        Some(Ok(status)) => status,
    };
    // The `one-cluster` rule reports it.
    if reported_by_agent(cluster).is_some() {
        return Verdict::NoInput("two clusters are running".into());
    }
    let BackupStatus { source, last_success, is_agent_healthy, problem, is_agent_starting, .. } =
        status;
    if last_success.is_some_and(|at| at.duration_since(cluster.at) > CLOCK_TOLERANCE) {
        let reason = format!("according to {source}, the last backup is in the future");
        let remedy = "Check the clocks of this host and of the agent's host.";
        return Verdict::NotChecked(Gap::new(reason, remedy));
    }
    let age = last_success.map(|at| cluster.at.duration_since(at).try_into().unwrap_or_default());
    if *is_agent_starting {
        let gap = Gap::new("the backup agent is starting", "Check again in a moment.");
        return Verdict::NotChecked(gap.with_kind(GapKind::Harmless));
    }
    let fact = match age {
        // Its status may stem from the lease of an agent that is gone, and omits the backups that were taken by hand since.
        Some(age) if *is_agent_healthy == Some(false) => {
            format!("the last backup that it knows of is {} old", short_duration(age))
        }
        Some(age) => format!("the last backup is {} old", short_duration(age)),
        // An agent that cannot read its store reports none either.
        None if is_agent_healthy.is_some() => "the backup agent knows of no backup".to_owned(),
        None => "there is no backup".to_owned(),
    };
    let title = match (is_agent_healthy, age, &status.warning) {
        _ if status.has_key_loss => "the cluster has lost most of its keys".to_owned(),
        (Some(false), Some(_), _) => format!("the backup agent is unhealthy; {fact}"),
        (_, None, _) => fact,
        (_, Some(_), Some(_)) => format!("the backup agent has a warning; {fact}"),
        (_, Some(_), None) => return Verdict::Passed(fact),
    };
    let when = last_success.map_or_else(|| "none".into(), |at| format!("{at:.0}"));
    let reason = problem.as_ref().or(status.warning.as_ref());
    let problem = reason.map_or_else(String::new, |reason| format!("; {reason}"));
    let next = match reason {
        _ if cluster.reachability().quorum != Reach::Working => {
            "Backups resume once the cluster serves again."
        }
        Some(_) => "Follow the hint in the agent's status.",
        None => "Check that the agent runs, and its --schedule.",
    };
    let finding = Finding::new(Rule::Backup, Severity::Warning, title)
        .evidence(format!("last valid backup according to {source}: {when}{problem}"))
        .advice(next)
        .steps(cluster, show_cause(cluster), [Step::ExplainBackups]);
    Verdict::Checked(vec![finding])
}

/// Only a note, because one agent backs up the whole cluster.
pub(super) fn hosts_without_agent(cluster: &ClusterSnapshot) -> Option<Finding> {
    let others = &cluster.audit.other_hosts;
    let views =
        || std::iter::once(cluster).chain(others.iter().filter_map(|it| it.view.as_deref()));
    let mut statuses = views().filter_map(|view| view.audit.backup.as_ref()?.result.as_ref().ok());
    let reported = &statuses.find(|it| it.is_agent_healthy == Some(true))?.members_without_agent;
    // A host that was examined shows its agent sooner than the store does, and also one of 0.4.0.
    let runs_agent = |id| {
        views().any(|view| {
            let service = view.audit.host.as_ref().map(|host| host.backup_service);
            service == Some(BackupService::Running) && view.local_member(id).is_some()
        })
    };
    // A host that is down has its own finding.
    let lacking = cluster.members.iter().filter(|member| {
        reported.contains(&member.name) && member.state.is_alive() && !runs_agent(member.id)
    });
    let names = Vec::from_iter(lacking.map(|member| cluster.label_of(member.id))).join(", ");
    if names.is_empty() {
        return None;
    }
    let advice = if cluster.place().workload().is_some() {
        "Check why the DaemonSet has no ready pod there.".to_owned()
    } else {
        let setup = Call::new(["backup", "setup"]).as_root().elsewhere().line(cluster.place());
        format!(
            "Run `{setup}` there, with the same store. An agent of 0.4.0 only needs an upgrade."
        )
    };
    let title = format!("no backup agent is known on the host of {names}");
    let finding = Finding::new(Rule::Backup, Severity::Info, title).subject("agents");
    Some(finding.evidence("backups stop if the hosts that have an agent fail").advice(advice))
}

fn service_down(cluster: &ClusterSnapshot) -> Finding {
    Finding::new(Rule::Backup, Severity::Warning, "this host's backup service is not running")
        .evidence(format!("{BACKUP_UNIT} is enabled, but has no process"))
        .advice("Start it, or disable it if this host should take no backups.")
        .steps(cluster, "start it", [Step::Repair(Repair::Restart(BACKUP_UNIT.to_owned()))])
        .steps(cluster, Title::when("it fails again", "show the cause"), [Step::ExplainBackups])
}

fn show_cause(cluster: &ClusterSnapshot) -> &'static str {
    if cluster.place().workload().is_some() {
        "show the cause"
    } else {
        "show the cause, on the agent's host"
    }
}
