//! The steps of an in-place recovery that stop, move and start the members on their hosts.
//!
//! A log end is the term and index of a member's last log entry. `is_later_lost` is the flag
//! `--without-later-writes`, with which the operator gives up writes made since the plan.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join as both, join_all};
use quorate_advice::progress::report_step;
use quorate_advice::{Call, Flag, Hint};
use quorate_backup::system::waiting::Waiting;
use quorate_control::{Action, Managed};
use quorate_files::durable::write_atomic;

use super::fence::{record_old_cluster, reject_old_quorum};
use super::{Step, join, serving, source};
use crate::access::accepts_connections;
use crate::error::{RecoveryError, Result};
use crate::host::{DataAction, Operation, change_data, kept_path, revert_member, wait_for_edits};
use crate::in_place::InPlace;
use crate::journal::StepId;
use crate::workspace::Workspace;

/// Where each survivor's log ended once it was stopped.
const LOG_ENDS: &str = "log-ends.json";
/// How long a resumed run waits for a member that may be starting after a reboot.
const RESTART_TIMEOUT: Duration = Duration::from_secs(90);
const REVERT: &str = "it is stopped, the edits are reverted, the new data is renamed, and the old data is moved back";

type LogEnds = BTreeMap<String, (u64, u64)>;

pub fn stop<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Step<'a> {
    let names = in_place.members().map(|(_, member)| member.name()).collect::<Vec<_>>().join(", ");
    let commands = in_place.members();
    let commands =
        commands.map(|(host, member)| host.command(&member.supervisor().commands().stop));
    let check = "no process has the data open, and the source still has the newest data";
    let step =
        Step::new(StepId::Stop, format!("stop {names}"), check, stop_all(workspace, in_place));
    let step = step.equivalent(commands).brief(format!("stopped {names}"));
    step.undo("members that were running are started", async {
        let mut done = Vec::new();
        for (host, member) in in_place.members() {
            // A member that had founded a separate cluster would accept writes from the clients.
            let member = &if host.is_standalone { member.kept_stopped() } else { member.clone() };
            let managed = Managed { host: workspace.host(host), id: &in_place.id, member };
            done.push(managed.change(Action::Release).await?);
        }
        Ok(done.join(", "))
    })
}

/// Stops all members and saves where their logs end. The survivors are read again, because they may
/// have had a quorum since the plan was made.
async fn stop_all(workspace: &Workspace, in_place: &InPlace) -> Result<String> {
    let stops = (0..in_place.members().count())
        .map(async |index| workspace.member(in_place, index).change(Action::Stop).await);
    join_all(stops).await.into_iter().try_for_each(|stopped| stopped.map(drop))?;
    let (quorum_check, ends) =
        both(reject_old_quorum(workspace, in_place), read_log_ends(workspace, in_place)).await;
    let ends = quorum_check.and(ends)?;
    let source_end = in_place.source().and_then(|(_, member)| ends.get(member.name()));
    for (host, member) in in_place.members() {
        let end = ends.get(member.name());
        let has_changed_since_plan = end != host.log_end.as_ref();
        if has_changed_since_plan
            && end > source_end
            && !workspace.request.is_later_lost
            && !in_place.may_serve()
        {
            return Err(written_since_plan(member.name()));
        }
    }
    // The planner's export is outdated if the source's log has changed.
    if source_end != workspace.request.log_end.as_ref() {
        source::discard(workspace).await?;
    }
    save_log_ends(workspace, &ends)?;
    Ok(source_end.map_or("stopped".to_owned(), |(term, index)| {
        format!("stopped; the source ends at entry {index} of term {term}")
    }))
}

pub fn written_since_plan(name: &str) -> RecoveryError {
    RecoveryError::refused(
        format!("{name} has received writes since the plan was made"),
        "To recover them too, roll back with --undo and start over. To continue without them, add \
         --without-later-writes.",
    )
}

/// Fails if a member has run since it was stopped. A reboot starts k3s and RKE2 on their old data,
/// which the recovery does not move aside.
pub async fn reject_restart(workspace: &Workspace, in_place: &InPlace) -> Result<()> {
    let is_waived = workspace.request.is_later_lost;
    if is_waived || read_log_ends(workspace, in_place).await? == saved_log_ends(workspace) {
        return Ok(());
    }
    Err(RecoveryError::refused(
        "a member has run again since this recovery stopped it",
        "Roll back with --undo, and start over if the cluster is still lost.",
    ))
}

async fn read_log_ends(workspace: &Workspace, in_place: &InPlace) -> Result<LogEnds> {
    let mut ends = LogEnds::new();
    for (host, member) in in_place.members().filter(|(host, _)| host.log_end.is_some()) {
        let end = workspace.host(host).run(Operation::LogEnd(member.clone())).await?;
        ends.insert(member.name().to_owned(), end);
    }
    Ok(ends)
}

pub fn save_log_ends(workspace: &Workspace, ends: &LogEnds) -> Result<()> {
    let json = serde_json::to_vec(ends).expect("plain data");
    Ok(write_atomic(&workspace.directory.join(LOG_ENDS), &json)?)
}

pub fn saved_log_ends(workspace: &Workspace) -> LogEnds {
    let json = std::fs::read(workspace.directory.join(LOG_ENDS)).unwrap_or_default();
    serde_json::from_slice(&json).unwrap_or_default()
}

pub fn set_aside<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Step<'a> {
    let step = Step::new(
        StepId::SetAside,
        format!("move the old data of {} aside", in_place.first().name()),
        "it has not changed since the member was stopped",
        move_data(workspace, in_place, 0),
    );
    step.equivalent([move_command(in_place, 0)]).undo(REVERT, revert(workspace, in_place, 0))
}

pub fn start_first<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Step<'a> {
    let step = serving::start_first(workspace, async {
        // This is the last chance to prevent two clusters from accepting writes.
        reject_old_quorum(workspace, in_place).await?;
        let first = workspace.member(in_place, 0);
        record_old_cluster(workspace, in_place)?;
        first.change(Action::Configure(workspace.edits(in_place, 0)?)).await?;
        Ok(first.start().await?)
    });
    let step = step.equivalent([start_command(in_place, 0)]).recheck(wait_for_quorum(workspace));
    step.undo("it is stopped", async {
        Ok(workspace.member(in_place, 0).change(Action::Stop).await?)
    })
}

pub fn join<'a>(workspace: &'a Workspace, in_place: &'a InPlace, index: usize) -> Step<'a> {
    let managed = workspace.member(in_place, index);
    let commands = vec![move_command(in_place, index), start_command(in_place, index)];
    let step = join::join(workspace, index, commands, async move |has_started| {
        // `rejoin` may have started it, so its data must not be moved aside.
        if !has_started {
            move_data(workspace, in_place, index).await?;
            let edits = workspace.edits(in_place, index)?;
            wait_for_edits(&managed, &edits, workspace.waiting("your edits".into())).await?;
            managed.change(Action::Configure(edits)).await?;
        }
        Ok(managed.start().await?)
    });
    // A rollback abandons the whole new cluster, so the member need not be removed from it.
    step.undo(REVERT, revert(workspace, in_place, index))
}

async fn move_data(workspace: &Workspace, in_place: &InPlace, index: usize) -> Result<String> {
    let managed = workspace.member(in_place, index);
    let log_end = saved_log_ends(workspace).remove(managed.member.name());
    let log_end = if workspace.request.is_later_lost { None } else { log_end };
    change_data(&managed, DataAction::SetAside(log_end)).await
}

async fn revert(workspace: &Workspace, in_place: &InPlace, index: usize) -> Result<String> {
    let edits = workspace.edits(in_place, index)?;
    revert_member(&workspace.member(in_place, index), edits).await
}

fn move_command(in_place: &InPlace, index: usize) -> String {
    let (host, member) = in_place.member(index);
    let (data, kept) = (member.data_dir().member(), kept_path(&in_place.id, member));
    host.command(&format!("mv {} {}/", data.display(), kept.display()))
}

fn start_command(in_place: &InPlace, index: usize) -> String {
    let (host, member) = in_place.member(index);
    host.command(&format!("{}   # after the edits", member.supervisor().commands().start))
}

/// A recovery may be resumed long after it failed in one of its last steps.
async fn wait_for_quorum(workspace: &Workspace) -> Result<()> {
    let request = &workspace.request;
    let timeout = RESTART_TIMEOUT.min(Duration::from_secs(request.wait_seconds));
    let mut waiting = Waiting::new("the recovered cluster", timeout, report_step);
    while !workspace.first_view().await.has_quorum() {
        let mut condition = "it has no quorum".to_owned();
        for member in request.members.iter().chain(&request.dropped) {
            if !accepts_connections(&workspace.endpoint(member).await.unwrap_or_default()).await {
                condition.push_str(&format!("; {} does not respond", member.name));
            }
        }
        if waiting.pause(&condition).await.is_err() {
            return Err(RecoveryError::refused(
                format!("cannot continue with the recovered cluster: {condition}"),
                Hint::from("If you can start its members, do that and run this command again. Otherwise run ")
                    .code(Call::new(["recover"]).with(Flag::Abandon))
                    .then(", which recovers from its current data. --undo would discard every write that it has accepted."),
            ));
        }
    }
    Ok(())
}
