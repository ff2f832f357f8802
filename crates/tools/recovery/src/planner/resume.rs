//! Decides whether an in-place `recover` resumes, rolls back or replaces the earlier recovery in
//! the work directory.

use quorate_advice::{Call, Hint};
use quorate_control::ssh::Destination;

use super::context::{Planner, Task};
use super::in_place::plan;
use super::target::is_same_request;
use crate::error::{RecoveryError, Result};
use crate::in_place::InPlace;
use crate::journal::{Journal, Phase};
use crate::member::{Administrators, MemberTarget};
use crate::operator::Store;
use crate::options::{Goal, Options, absolute};
use crate::question::{Planning, Question, ask};
use crate::recovery::Recovery;
use crate::request::{RecoverRequest, Succession};
use crate::steps::check_old_members;
use crate::survivor::read_live;
use crate::workspace::Workspace;
use crate::write_test::alarm;

pub async fn prepare(planner: &Planner<'_>, earlier: Option<Journal>) -> Planning<Task> {
    let options = planner.options;
    let start_over =
        async |earlier| Ok(Task::Recovery(Box::new(Box::pin(plan(planner, earlier)).await?)));
    let Some(journal) = earlier else { return start_over(None).await };
    journal.lock()?;
    let (mut request, began) = (journal.request().clone(), journal.started_at());
    reject_unasked(options, &journal)?;
    // The wizard would take the live cluster for an obsolete one, and offer to move its hosts.
    let is_guided = options.is_guided && request.succession != Succession::Rehearsal;
    match journal.phase() {
        _ if options.is_undo() => {
            request.is_fenced = options.others_are_off;
            leave_out(planner, &mut request, true)?;
        }
        Phase::Finished if !options.names_backup() && !options.is_rollback() && !is_guided => {
            request.is_fenced = options.others_are_off;
            let Some(text) = report_finished(&workspace(planner, request, None)?).await? else {
                return start_over(Some(journal)).await;
            };
            return Ok(Task::Nothing(format!("The recovery of {began:.0} is finished. {text}")));
        }
        Phase::Preparing | Phase::Finished | Phase::RolledBack => {
            return start_over(Some(journal)).await;
        }
        Phase::Serving if options.abandon => return start_over(Some(journal)).await,
        // Until the new cluster has started, only the earlier journal knows where the survivor's data is.
        Phase::Restoring if options.abandon => {
            return Err(RecoveryError::refused(
                "cannot abandon the unfinished recovery: its cluster has not started",
                "Run this command without --abandon to resume it, or roll it back with --undo.",
            )
            .into());
        }
        Phase::RollingBack => return Err(partly_rolled_back(&journal).into()),
        Phase::Restoring | Phase::Serving => {
            let is_known = |host| hosts_of(&request).named_hosts.contains(host);
            if !is_same_request(options, &request)? || !options.hosts.ssh.iter().all(is_known) {
                return Err(RecoveryError::refused(
                    format!(
                        "the unfinished recovery of {began:.0} has another source or other hosts"
                    ),
                    Hint::from("Run ").code(Call::new(["recover"])).then(
                        " without them to resume it, and add hosts afterwards with `rejoin`. Or roll it \
                         back with --undo. If its cluster has accepted writes and is lost now, add \
                         --abandon to recover those."),
                ).into());
            }
            adopt_flags(planner, &journal, &mut request);
            leave_out(planner, &mut request, journal.has_source())?;
        }
    }
    borrow_store_again(planner, &request).await?;
    let store = planner.store(Some(&request), true).await?;
    Ok(Task::Recovery(Box::new(Recovery::resumed(workspace(planner, request, store)?))))
}

/// The journal has no keys, so a store that the first run has borrowed is borrowed again.
async fn borrow_store_again(planner: &Planner<'_>, request: &RecoverRequest) -> Result<()> {
    if request.has_store && request.typed_store.is_none() {
        let in_place = hosts_of(request);
        let lenders = in_place.hosts.iter().filter(|host| host.has_backup_service);
        let lenders = lenders.filter_map(|host| host.ssh.as_ref()).collect();
        planner.borrow_store(&planner.operator.hosts(in_place.ssh_config.clone()), lenders).await?;
    }
    Ok(())
}

/// A person who has named nothing may not know of the unfinished recovery, and so is asked.
fn reject_unasked(options: &Options, journal: &Journal) -> Planning<()> {
    let is_pending =
        matches!(journal.phase(), Phase::Restoring | Phase::Serving | Phase::RollingBack);
    let is_decided = options.goal != Goal::Recover
        || options.abandon
        || options.names_backup()
        || options.hosts.resumes;
    if !is_pending || is_decided || !options.is_guided {
        return Ok(());
    }
    let began = journal.started_at();
    let error = RecoveryError::refused(
        format!("the recovery of {began:.0} is not finished"),
        "Its members may stay stopped until you resume or undo it.",
    );
    let question = Question::Interrupted {
        began,
        is_rollback: journal.request().rollback.is_some(),
        undoes_rollback: journal.request().undoes_rollback(),
        was_undoing: journal.phase() == Phase::RollingBack,
    };
    Err(ask(question, error))
}

pub fn partly_rolled_back(journal: &Journal) -> RecoveryError {
    RecoveryError::refused(
        format!("the recovery of {:.0} is partly rolled back", journal.started_at()),
        "Finish that with --undo, then start a new one.",
    )
}

/// Announces that the recovery resumes, and applies the flags that may differ from its first run.
pub fn adopt_flags(planner: &Planner<'_>, journal: &Journal, request: &mut RecoverRequest) {
    let options = planner.options;
    let began = journal.started_at();
    planner
        .operator
        .notify(&format!("Resuming the recovery of {began:.0}, as it was planned then."));
    request.wait_seconds = options.wait_seconds;
    request.is_fenced |= options.others_are_off;
    request.is_later_lost = options.without_later_writes;
}

fn hosts_of(request: &RecoverRequest) -> &InPlace {
    request.in_place.as_deref().expect("`mode::prepare` has checked the journal's mode")
}

fn workspace(planner: &Planner<'_>, request: RecoverRequest, store: Store) -> Planning<Workspace> {
    let in_place = hosts_of(&request);
    let access = planner.operator.access_to(in_place.first())?;
    let hosts = planner.operator.hosts(in_place.ssh_config.clone());
    let inventory = in_place.inventory.clone();
    let mut workspace = planner.workspace(request, inventory, (store, access, hosts))?;
    let (options, operator) = (planner.options, planner.operator);
    // A typed password is never saved. One from the flags is not checked, because it may have been
    // changed in the recovered cluster.
    if operator.is_present()
        && (workspace.access.credentials.is_none() || options.has_typed_password)
        && !options.is_undo()
        && !options.dry_run
    {
        let first = hosts_of(&workspace.request).first();
        let users = Administrators::of_snapshot(&workspace.snapshot());
        if let Ok(users) = users.or_else(|_| read_live(&first.data_dir()).map(|(_, users)| users)) {
            workspace.access = planner.access_as(first, &users)?;
        }
    }
    Ok(workspace)
}

/// Describes the recovered cluster. `None` if it has no quorum, so that it needs a new recovery.
async fn report_finished(workspace: &Workspace) -> Result<Option<String>> {
    let request = &workspace.request;
    let found = workspace.first_view().await;
    if !found.has_quorum() || found.cluster_id != request.cluster_id().ok() {
        return Ok(None);
    }
    if request.succession == Succession::Rehearsal {
        return Ok(Some("It is a rehearsal. To end it, run `recover --undo`.".to_owned()));
    }
    let old = check_old_members(workspace, hosts_of(request)).await?;
    if let Some(error) = alarm(&workspace.first_client().await?).await.and_then(|it| it.error()) {
        return Err(error);
    }
    let rejoin = Call::new(["rejoin"]).elsewhere().line(&workspace.place);
    Ok(Some(format!(
        "Its cluster has a quorum. Old members: {old}.\nTo add a host, run `{rejoin}` on it."
    )))
}

/// Removes the hosts that `--leave-out` names from a resumed request. Unless `has_source`, the source has yet to
/// be copied, so its host must stay.
fn leave_out(planner: &Planner<'_>, request: &mut RecoverRequest, has_source: bool) -> Result<()> {
    let options = planner.options;
    let Some(in_place) = &mut request.in_place else { return Ok(()) };
    for left in &options.hosts.leave_out {
        if !in_place.named_hosts.iter().any(|named| named.host() == left.host()) {
            let what = format!("{left} is not a host of this recovery");
            return Err(RecoveryError::configuration(what, "Name the host as in --ssh."));
        }
        let is_left =
            |ssh: &Option<Destination>| ssh.as_ref().is_some_and(|ssh| ssh.host() == left.host());
        if !has_source && in_place.source().is_some_and(|(host, _)| is_left(&host.ssh)) {
            return Err(RecoveryError::refused(
                format!("{left} holds the source, which has not been copied yet"),
                format!("Run this command with --undo --leave-out {left}, then start over."),
            ));
        }
        for host in in_place.hosts.extract_if(.., |host| is_left(&host.ssh)) {
            planner.operator.notify(&format!(
                "Leaving out {left}. It may stay stopped until you run `rejoin` on it."
            ));
            request.dropped.extend(host.member.as_ref().map(MemberTarget::of));
        }
    }
    request.members = in_place.members().map(|(_, member)| MemberTarget::of(member)).collect();
    if let Some(path) = &options.hosts.ssh_config {
        in_place.ssh_config = Some(absolute(path)?);
    }
    Ok(())
}
