//! Runs and verifies each step, and journals its progress before the next action.
//!
//! A step that an earlier run verified is skipped. A step that was only started is repeated, so each step first cleans up after an
//! interrupted attempt.

use super::host::Operation;
use super::in_place::InPlace;
use super::journal::{FINISH, Journal, Progress, ROLLBACK};
use super::preflight::responds;
use super::request::MemberTarget;
use super::steps::{Step, build, is_running};
use super::survivor::{Values, read_live};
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
/// The new cluster has, or may have, a member that this recovery cannot stop. Nothing was undone.
pub async fn undo(workspace: &Workspace, journal: &mut Journal) -> Result<()> {
    let is_in_place = workspace.request.in_place.is_some();
    if let Some(in_place) = &workspace.request.in_place {
        if !journal.is_undoing() {
            check_kept(workspace, in_place, journal).await?;
        }
        reject_later_members(workspace, in_place, journal).await?;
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
        // Repeat the undo of `restore` if there is a store: an earlier --undo without one could not record the rollback there.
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

async fn check_kept(workspace: &Workspace, in_place: &InPlace, journal: &Journal) -> Result<()> {
    for (index, (host, member)) in in_place.members().enumerate().collect::<Vec<_>>() {
        let step =
            if index == 0 { "set-aside".to_owned() } else { format!("join-{}", member.name()) };
        if journal.progress(&step) == Some(Progress::Checked) {
            let (id, member) = (in_place.id.clone(), member.clone());
            workspace
                .change(host, Operation::CheckKept { id, member, had_data: host.log_end.is_some() })
                .await?;
        }
    }
    Ok(())
}

/// Rejects the rollback if other members have joined since the recovery. They would keep the recovered cluster running
/// beside the old one. The member list is read from the first member's files, because that member may be down.
async fn reject_later_members(
    workspace: &Workspace,
    in_place: &InPlace,
    journal: &Journal,
) -> Result<()> {
    let (request, data_dir) = (&workspace.request, in_place.member(0).1.data_dir());
    let read = tokio::task::spawn_blocking(move || read_live(&data_dir, Values::Ignore)).await;
    let facts = match read.map_err(|_| AgentError::Cancelled)? {
        Ok((facts, _)) if facts.cluster_id == format!("{:x}", request.cluster_id()?) => facts,
        // The directory may hold the old data, or none. No member can have joined before the start, and a rollback that has
        // stopped the first member has passed this check.
        _ if !journal.may_be_serving() => return Ok(()),
        Ok((facts, _)) => {
            let reason = format!("it belongs to another cluster, {}", facts.cluster_id);
            return reject_unknown_members(workspace, in_place, &reason);
        }
        Err(error) => return reject_unknown_members(workspace, in_place, &error.to_string()),
    };
    for voter in facts.members.iter().filter(|member| !member.is_learner) {
        let is_among = |members: &[MemberTarget]| {
            members.iter().any(|it| it.shares_peer_url(&voter.peer_urls))
        };
        let is_given_up = request.is_fenced || is_among(&request.dropped);
        if !is_among(&request.members) && (!is_given_up || responds(voter).await) {
            return Err(AgentError::refused(
                format!(
                    "{} is a voter of the recovered cluster, and this recovery cannot stop it",
                    voter.name
                ),
                "Stop it, and make sure that it cannot start again. Then run --undo with --others-are-off.",
            ));
        }
    }
    Ok(())
}

/// Without a member list, only the operator can rule out later members. Broken data must not make a rollback impossible.
fn reject_unknown_members(workspace: &Workspace, in_place: &InPlace, reason: &str) -> Result<()> {
    let what = format!(
        "cannot tell whether members have joined since the recovery, because the member list cannot be read from the data \
         of {}: {reason}",
        in_place.member(0).1.name()
    );
    if workspace.request.is_fenced {
        (workspace.print_line)(&format!(
            "Warning: {what}. Continuing because of --others-are-off."
        ));
        return Ok(());
    }
    let own: Vec<_> = in_place.members().map(|(_, member)| member.name()).collect();
    Err(AgentError::refused(
        what,
        format!(
            "The rollback stops only {}. If other members have joined, as with `rejoin`, stop them and make sure that they cannot \
             start again. `quoratectl member list` on a running member shows them. Then, or if none has joined, run --undo with \
             --others-are-off.",
            own.join(", ")
        ),
    ))
}
