//! Undoes a recovery, unless that would leave two clusters running or the member without data.
//!
//! The request's `is_fenced` is the flag `--others-are-off`: the operator confirms that the members
//! which this recovery does not control are stopped.

use std::path::PathBuf;

use quorate_advice::progress::report_warning;

use crate::error::{RecoveryError, Result};
use crate::host::{DataAction, change_data, data, undone_path};
use crate::in_place::InPlace;
use crate::journal::{Journal, Phase, Progress, StepId};
use crate::member::MemberTarget;
use crate::preflight::responds;
use crate::recovery::Recovery;
use crate::request::{Mode, Succession};
use crate::steps::{record_rollback, reject_running, steps_of, undo};
use crate::survivor::read_live;
use crate::workspace::{JOURNAL, Workspace};

const UNDONE: &str = "The recovery is rolled back. The old cluster is as it was: run `doctor` to see \
    whether it still needs a recovery. Restart the clients that have used the recovered cluster.";

const REHEARSAL_UNDONE: &str =
    "The rehearsal is rolled back. The live cluster and its store were not changed.";

const ROLLBACK_UNDONE: &str = "The rollback is undone, and the members are starting with their old data. \
    Check them with `doctor`, and restart any clients that have used the cluster meanwhile.";

pub struct Undone {
    /// One line for each step that this run has undone.
    pub done: Vec<String>,
    /// The verdict, and what is left to do.
    pub closing: Vec<String>,
}

impl Recovery {
    /// Calls `confirm` once the checks have passed.
    pub async fn undo(&self, confirm: impl FnOnce() -> Result<()>) -> Result<Undone> {
        let workspace = &self.workspace;
        let mut journal = Journal::open(&workspace.directory.join(JOURNAL), &workspace.request)?;
        let was_undone = journal.phase() == Phase::RolledBack;
        match workspace.request.mode() {
            _ if was_undone => {}
            Mode::Manual => reject_running(workspace).await?,
            Mode::InPlace(in_place) | Mode::Embedded(in_place) => {
                if journal.phase() != Phase::RollingBack {
                    check_kept(workspace, in_place, &journal).await?;
                }
                reject_later_members(workspace, in_place, &journal).await?;
            }
            // The cluster has not started, so it has neither members nor writes.
            Mode::Pods(pods) => {
                if journal.phase() != Phase::RollingBack && journal.is_done(&StepId::SetAside) {
                    let hint = "Run this command without --undo to finish the recovery.";
                    let kept = data::check_kept(&pods.id, pods, pods.log_end.is_some());
                    kept.map_err(|error| error.with_hint(hint))?;
                }
            }
        }
        confirm()?;
        if !was_undone && !matches!(workspace.request.mode(), Mode::Manual) {
            journal.note(&StepId::Rollback, Progress::Begun, "")?;
        }
        let done = undo(steps_of(workspace), &mut journal).await?;
        let is_rehearsal = workspace.request.succession == Succession::Rehearsal;
        let verdict = match workspace.request.rollback {
            _ if is_rehearsal => REHEARSAL_UNDONE,
            _ if was_undone => "The recovery has been rolled back already.",
            Some(_) if journal.record(&StepId::Stop).is_none() => {
                "The last rollback had stopped no member, so the cluster is unchanged."
            }
            Some(_) => ROLLBACK_UNDONE,
            None => UNDONE,
        };
        let mut lines = vec![verdict.to_owned()];
        let has_restored = journal.record(&StepId::Restore).is_some();
        journal.note_rolled_back()?;
        if has_restored && let Some(store) = workspace.store_to_write() {
            record_rollback(workspace, store).await.map_err(store_not_updated)?;
        }
        lines.extend(undone_writes(&journal).map(|note| format!("Note: {note}")));
        if is_rehearsal && let Some(path) = undone_data(&journal) {
            lines.push(format!("Remove {}, which has its copy of the keys.", path.display()));
        }
        Ok(Undone { done, closing: lines })
    }
}

/// Until the store knows of the undo, `latest` is the discarded cluster, and the old one may have its writes stopped.
fn store_not_updated(error: RecoveryError) -> RecoveryError {
    RecoveryError::host(
        format!(
            "the old data is back, but the store still lists the discarded cluster as current: {error}"
        ),
        "Run this command again when the store works.",
    )
}

/// After a rollback, a note that says where to find the writes that the recovered cluster had
/// accepted. A rehearsal has had no clients, so its writes are no loss.
pub fn undone_writes(journal: &Journal) -> Option<String> {
    if journal.request().succession == Succession::Rehearsal {
        return None;
    }
    Some(format!(
        "any writes to the rolled-back cluster are only in {}. `restore-keys --from-data-dir` can \
         copy keys from there.",
        undone_data(journal)?.display()
    ))
}

/// Where an undo has kept the recovered data, if it is still there.
fn undone_data(journal: &Journal) -> Option<PathBuf> {
    if journal.phase() != Phase::RolledBack {
        return None;
    }
    let in_place = journal.request().in_place.as_ref()?;
    Some(undone_path(&in_place.id, in_place.first())).filter(|path| path.exists())
}

/// Checks that each member's old data, which the recovery set aside, is still there.
async fn check_kept(workspace: &Workspace, in_place: &InPlace, journal: &Journal) -> Result<()> {
    for (index, (host, member)) in in_place.members().enumerate() {
        let step = if index == 0 { StepId::SetAside } else { StepId::join(member.name()) };
        if journal.is_done(&step) {
            let check = DataAction::CheckKept { had_data: host.log_end.is_some() };
            change_data(&workspace.member(in_place, index), check).await?;
        }
    }
    Ok(())
}

/// Members that have joined since the recovery would keep its cluster running beside the old one. The
/// member list is read from the first member's files, because that member may be down.
async fn reject_later_members(
    workspace: &Workspace,
    in_place: &InPlace,
    journal: &Journal,
) -> Result<()> {
    // No member can have joined before the first member started. A rollback that has stopped the
    // first member has already passed this check.
    if journal.progress(&StepId::StartFirst).is_none_or(|progress| progress == Progress::Undone) {
        return Ok(());
    }
    let (request, new_id) = (&workspace.request, workspace.request.cluster_id()?.to_string());
    let reason = match read_live(&in_place.first().data_dir()) {
        Ok((facts, _)) if facts.cluster_id.is_empty() || facts.lost.is_some() => {
            "its log is damaged".into()
        }
        Ok((facts, _)) if facts.cluster_id != new_id => {
            format!("it belongs to another cluster, {}", facts.cluster_id)
        }
        Ok((facts, _)) => {
            for voter in facts.members.iter().filter(|member| !member.is_learner) {
                let is_this_voter =
                    |member: &MemberTarget| member.shares_peer_url(&voter.peer_urls);
                let is_declared_stopped =
                    request.is_fenced || request.dropped.iter().any(is_this_voter);
                let is_controlled =
                    facts.is_own(voter) || request.members.iter().any(is_this_voter);
                if !is_controlled && (!is_declared_stopped || responds(voter).await) {
                    let name = &voter.name;
                    return Err(RecoveryError::refused(
                        format!(
                            "{name} is a voter of the recovered cluster, and this recovery cannot stop it"
                        ),
                        "Stop every member that has joined, and make sure that none can start again. Then run --undo with --others-are-off.",
                    ));
                }
            }
            return Ok(());
        }
        Err(error) => error.to_string(),
    };
    // Only the operator can rule out later members now. Broken data must not prevent a rollback.
    let what = format!(
        "cannot tell whether members have joined since the recovery, because the member list cannot be \
         read from the data of {}: {reason}",
        request.first().name
    );
    if request.is_fenced {
        report_warning(&format!("{what}. Continuing because of --others-are-off."));
        return Ok(());
    }
    Err(RecoveryError::refused(
        what,
        "If members have joined, as with `rejoin`, stop them and make sure that they cannot start \
         again. Then, or if none has joined, run --undo with --others-are-off.",
    ))
}
