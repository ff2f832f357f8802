//! Runs and verifies each step, and journals its progress before the next action.
//!
//! A step that an earlier run verified is skipped. A step that was only started is repeated, so each step first cleans up after an
//! interrupted attempt.

use super::journal::{FINISH, Journal, Progress, ROLLBACK};
use super::steps::{Step, build, is_running};
use super::workspace::Workspace;
use crate::error::{AgentError, Result};

/// Runs the remaining steps and prints the result of each check.
pub async fn execute(workspace: &Workspace, journal: &mut Journal) -> Result<Vec<String>> {
    let steps = build(&workspace.request, workspace.store.is_some());
    let n_steps = steps.len();
    let mut evidence = Vec::with_capacity(n_steps);
    for (number, step) in (1..).zip(&steps) {
        let planned = step.describe(&workspace.request);
        if journal.progress(&planned.id) == Some(Progress::Checked) && !step.is_repeated(journal) {
            step.still_holds(workspace).await?;
            (workspace.print_line)(&format!(
                "[{number}/{n_steps}] {}: already done",
                planned.title
            ));
            continue;
        }
        (workspace.print_line)(&format!("[{number}/{n_steps}] {}", planned.title));
        journal.note(&planned.id, Progress::Begun, "")?;
        match run(step.as_ref(), workspace).await {
            Ok(found) => {
                journal.note(&planned.id, Progress::Checked, &found)?;
                (workspace.print_line)(&format!("      checked: {found}"));
                evidence.push(format!("{}: {found}", planned.id));
            }
            Err(error) => {
                journal.note(&planned.id, Progress::Failed, &error.to_string())?;
                return Err(error);
            }
        }
    }
    if workspace.request.in_place.is_some() {
        journal.note(FINISH, Progress::Checked, "")?;
    }
    Ok(evidence)
}

async fn run(step: &dyn Step, workspace: &Workspace) -> Result<String> {
    step.apply(workspace).await?;
    step.check(workspace).await
}

/// Undoes the steps in reverse order.
///
/// # Errors
/// The new cluster has a member that this recovery cannot stop. Nothing was undone.
pub async fn undo(workspace: &Workspace, journal: &mut Journal) -> Result<()> {
    let is_in_place = workspace.request.in_place.is_some();
    if is_in_place {
        reject_later_members(workspace).await?;
        journal.note(ROLLBACK, Progress::Begun, "")?;
    } else {
        reject_running(workspace).await?;
    }
    // Include the store's steps: the recovery may have had a store even if this run has none.
    let steps = build(&workspace.request, true);
    let store_was_updated = ["keep", "backup"].iter().any(|id| journal.progress(id).is_some());
    for step in steps.iter().rev() {
        let planned = step.describe(&workspace.request);
        let progress = journal.progress(&planned.id);
        // Record the rollback in a store that an earlier --undo did not have.
        let must_update_store = planned.id == "restore" && workspace.store.is_some();
        if progress.is_none() || (progress == Some(Progress::Undone) && !must_update_store) {
            continue;
        }
        let done = step.undo(workspace).await?;
        journal.note(&planned.id, Progress::Undone, &done)?;
        (workspace.print_line)(&format!("undone {}: {done}", planned.id));
    }
    if is_in_place {
        journal.note(ROLLBACK, Progress::Undone, "")?;
    }
    if store_was_updated && workspace.store.is_none() {
        (workspace.print_line)(
            "The store still lists the rolled-back cluster as current, which affects `latest` and `check`. Run this command again with --store.",
        );
    }
    Ok(())
}

async fn reject_running(workspace: &Workspace) -> Result<()> {
    let mut running = Vec::new();
    for member in workspace.request.members.iter().filter(|member| member.client_url.is_some()) {
        if is_running(workspace, member).await? {
            running.push(member.name.as_str());
        }
    }
    if !running.is_empty() {
        return Err(AgentError::refused(
            format!(
                "{} is still running: writes made since the recovery would be lost",
                running.join(", ")
            ),
            "To keep those writes, take a backup with `backup now` first. Then stop all members and run --undo again.",
        ));
    }
    Ok(())
}

/// Members that joined later would keep the recovered cluster running beside the old one.
async fn reject_later_members(workspace: &Workspace) -> Result<()> {
    let request = &workspace.request;
    let client = workspace.client(request.first()).await?;
    let Ok(list) = client.cluster().member_list_local().await else { return Ok(()) };
    let is_recovered = list.header.unwrap_or_default().cluster_id == request.cluster_id()?;
    let later = list.members.iter().find(|there| {
        !there.is_learner && !request.members.iter().any(|it| it.shares_peer_url(&there.peer_ur_ls))
    });
    match later.filter(|_| is_recovered) {
        None => Ok(()),
        Some(later) => Err(AgentError::refused(
            format!(
                "{} is a voter of the recovered cluster, and this recovery cannot stop it",
                later.name
            ),
            "Remove it with `quoratectl member remove` and stop it, then run --undo again.",
        )),
    }
}
