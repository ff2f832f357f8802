//! Decides whether a recovery works in place, and calls the planner for that mode.
//!
//! An in-place recovery stops, reconfigures and starts the installed members. In a manual one, the
//! operator starts the members.

use std::path::PathBuf;

use quorate_advice::{Hint, Tip};
use quorate_control::state::{detect_members, require_permission, state_dir};
use quorate_host::installation::Control;

use super::context::{Planner, Task};
use super::survey::survey_backups;
use super::{manual, resume};
use crate::error::RecoveryError;
use crate::journal::{Journal, Phase};
use crate::operator::Operator;
use crate::options::{Options, absolute};
use crate::question::{Planning, Question, ask};
use crate::request::{RecoverRequest, SourceRequest};
use crate::rollback::Undoing;
use crate::workspace::{JOURNAL, WORK_DIR};

const MANUAL_WORK_DIR: &str = "quorate-recovery";
const OR_MANUALLY: &str = " To only write a data directory, add --data-dir DIR and a source, such as --from-backup latest.";

pub async fn prepare(options: &Options, operator: &dyn Operator) -> Planning<Task> {
    let is_in_place = match selects_in_place(options) {
        Some(is_in_place) => is_in_place,
        None => Box::pin(is_installed(options, operator)).await?,
    };
    let planner = Planner::new(options, operator, absolute(&work_dir(options, is_in_place))?);
    let earlier = Journal::load(&planner.work_dir.join(JOURNAL)).ok();
    if is_in_place {
        require_permission("recover", options.hosts.member.as_deref())?;
    }
    match Undoing::of(options, earlier.as_ref()) {
        Undoing::Reverse => {}
        Undoing::RollBack(options) => return Box::pin(prepare(&options, operator)).await,
        Undoing::Done => return Ok(Task::Nothing(Undoing::DONE.into())),
    }
    let shown = planner.work_dir.display();
    match &earlier {
        None if options.is_undo() => Err(RecoveryError::refused(
            format!("there is no recovery in {shown}"),
            "Set --work-dir to the directory that holds its journal.",
        )
        .into()),
        Some(journal) if journal.request().in_place.is_some() != is_in_place => {
            let mode = if is_in_place { "a manual" } else { "an in-place" };
            Err(RecoveryError::refused(
                format!("{shown} belongs to {mode} recovery"),
                "Omit the flags that select a mode to continue it, or use another --work-dir.",
            )
            .into())
        }
        _ if is_in_place => Box::pin(resume::prepare(&planner, earlier)).await,
        _ => Ok(Task::Recovery(Box::new(Box::pin(manual::prepare(&planner, earlier)).await?))),
    }
}

/// The mode that the flags or an unfinished recovery select: `true` for in place, `false` for
/// manual, and `None` if they leave it open. A terminal, `--yes` and `--dry-run` make no difference.
fn selects_in_place(options: &Options) -> Option<bool> {
    if options.is_manual() {
        return Some(false);
    }
    let has_hosts = !options.hosts.ssh.is_empty() || !options.hosts.leave_out.is_empty();
    let is_asked_for = options.hosts.in_place
        || options.with_wal()
        || options.abandon
        || options.hosts.member.is_some();
    if is_asked_for || has_hosts || options.is_rollback() || options.time().is_some() {
        return Some(true);
    }
    [false, true].into_iter().find(|in_place| pending_request(options, *in_place).is_some())
}

/// The recovery of this mode that the command would continue.
fn pending_request(options: &Options, is_in_place: bool) -> Option<RecoverRequest> {
    let journal = Journal::load(&work_dir(options, is_in_place).join(JOURNAL)).ok()?;
    let is_pending =
        options.is_undo() || !matches!(journal.phase(), Phase::Finished | Phase::RolledBack);
    let request = journal.request();
    (is_pending && request.in_place.is_some() == is_in_place).then(|| request.clone())
}

fn work_dir(options: &Options, is_in_place: bool) -> PathBuf {
    let usual = || if is_in_place { state_dir().join(WORK_DIR) } else { MANUAL_WORK_DIR.into() };
    options.work_dir.clone().unwrap_or_else(usual)
}

/// Whether the recovery may default to the store of this host's backup service. False for a manual
/// recovery from a data directory or a file: that may be a rehearsal on a copy, so it uses a store
/// only if the operator names one.
pub fn may_use_service_store(options: &Options) -> bool {
    let is_from_backup =
        |request: RecoverRequest| matches!(request.source, SourceRequest::Backup { .. });
    selects_in_place(options) != Some(false)
        || options.backup().is_some()
        || pending_request(options, false).is_some_and(is_from_backup)
}

/// Whether this host has a member that can be recovered in place. Fails if it has no member at all.
async fn is_installed(options: &Options, operator: &dyn Operator) -> Planning<bool> {
    let detection = detect_members();
    let is_root = rustix::process::geteuid().is_root();
    if detection.installations.iter().any(|found| is_root || found.control != Control::Unmanaged) {
        return Ok(true);
    }
    detection.problems.iter().for_each(|problem| operator.notify(&format!("warning: {problem}")));
    if !is_root {
        operator.notify("If this host has a member, stop this command and run it with sudo.");
    }
    let has_manual_journal = Journal::load(&work_dir(options, false).join(JOURNAL))
        .is_ok_and(|journal| journal.request().in_place.is_none());
    if has_manual_journal || options.is_undo() || !detection.installations.is_empty() {
        operator
            .notify("Found no member to recover in place. You will start the members yourself.");
        return Ok(false);
    }
    if !options.is_guided {
        return Err(no_member(options.is_rehearsal, Tip::RunWhereDataIs).into());
    }
    let planner = Planner::new(options, operator, work_dir(options, true));
    let surveyed = Box::pin(survey_backups(&planner)).await;
    let question = Question::Source { cluster_id: None, has_survivor: false };
    let (survey, backup) = surveyed.map_err(|error| ask(question, error))?;
    let is_another_up = survey.hosts.iter().any(|host| host.is_up() && !host.is_here);
    let tip = if is_another_up { Tip::RunWhereDataIs } else { Tip::InstallMember };
    let error = no_member(options.is_rehearsal, tip);
    let question =
        Question::NotInstalled { survey: Box::new(survey), backup: backup.map(Box::new) };
    Err(ask(question, error))
}

/// A rehearsal belongs on this host, whatever the cluster's hosts have.
fn no_member(is_rehearsal: bool, tip: Tip) -> RecoveryError {
    let tip = if is_rehearsal { Tip::InstallMember } else { tip };
    RecoveryError::refused("this host has no etcd member", Hint::from(tip).then(OR_MANUALLY))
}

#[cfg(test)]
mod tests {
    use quorate_advice::Place;

    use super::*;

    #[test]
    fn a_rehearsal_is_not_sent_to_a_host_of_the_cluster() {
        for is_rehearsal in [false, true] {
            let hint = no_member(is_rehearsal, Tip::RunWhereDataIs).hint().unwrap();
            let hint = hint.render(&Place::default());
            assert_eq!(hint.contains("a host of the cluster"), !is_rehearsal, "{hint}");
        }
    }
}
