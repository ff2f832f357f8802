//! Plans or resumes the in-place recovery in a pod of the Helm chart.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`. The record names the cluster to recover. The members of the new cluster are
//! the release's pods, whichever members the source lists.

use super::context::{Planner, Task};
use super::in_place::plan;
use super::resume;
use crate::catalogue::BackupSelector;
use crate::error::{AgentError, Result};
use crate::pod::{Kubernetes, Pod};
use crate::recover::pods::Unfinished;
use crate::recover::preflight::other_pods;
use crate::recover::{Journal, Options};

pub async fn prepare(planner: Planner<'_>, pod: &Pod, journal: Option<Journal>) -> Result<Task> {
    let flags = planner.options;
    let record = Kubernetes::in_cluster(&pod.release)?.record().await?;
    let mut unfinished = None;
    if let Some(journal) = &journal {
        journal.lock()?;
        unfinished = Unfinished::of(journal, pod, &record).await?;
    }
    check_undo_flag(unfinished, flags.undo, pod)?;
    // Here `--leave-out` names pods, not SSH hosts, so it is applied below instead.
    let mut options = Options { leave_out: Vec::new(), ..flags.clone() };
    // `--cluster-id` defaults to the record's cluster. A resumed recovery already has its source,
    // and a backup that is named by its ID may belong to another cluster.
    if unfinished.is_none() && !matches!(flags.from_backup, Some(BackupSelector::Id(_))) {
        let recorded = record.cluster_id.map(|id| id.to_string());
        options.cluster_id = options.cluster_id.or(recorded);
    }
    let planner = Planner { options: &options, ..planner };
    let mut task = match unfinished {
        Some(_) => Box::pin(resume::prepare(&planner, journal)).await?,
        None => Task::Recovery(Box::new(Box::pin(plan(&planner, journal)).await?)),
    };
    if let Task::Recovery(recovery) = &mut task
        && let Some(in_place) = &mut recovery.workspace.request.in_place
    {
        // `host/pod.rs` stops the release's members, so the old members need no probing. The
        // members that a snapshot lists may even belong to another cluster.
        in_place.old_members.clear();
        in_place.pods = other_pods(pod).await?;
        in_place.pods.retain(|other| flags.leave_out.iter().all(|left| left.host() != other.name));
    }
    Ok(task)
}

/// Rejects `--undo` if nothing can be rolled back, and requires it if an interrupted recovery has
/// left the data moved aside.
fn check_undo_flag(unfinished: Option<Unfinished>, is_undo: bool, pod: &Pod) -> Result<()> {
    match (unfinished, is_undo) {
        (None | Some(Unfinished::Published), true) => Err(AgentError::refused(
            "there is no recovery to roll back: that is possible only until its cluster starts",
            "To continue or to start a recovery, run this command without --undo.",
        )),
        (Some(Unfinished::Displaced), false) => Err(AgentError::refused(
            format!("an interrupted recovery has moved the data of {} aside", pod.name()),
            "Put that data back with --undo, then run this command again.",
        )),
        _ => Ok(()),
    }
}
