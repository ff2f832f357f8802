//! The changes that the steps make to a member or a control plane, with their waits and messages.

use quorate_advice::progress::{report_step, report_warning};
use quorate_backup::system::waiting::Waiting;
use quorate_control::ControlPlaneAction::{Probe, StartApiServer, StartControllers, Stop};
use quorate_control::edit::Reconfiguration;
use quorate_control::{Action, ControlOperation, ControlPlane, Host, Managed};

use super::operation::{DataAction, Operation};
use crate::error::Result;

pub async fn change_data(managed: &Managed<'_>, action: DataAction) -> Result<String> {
    let Managed { host, id, member, .. } = managed;
    host.run(Operation::Data { id: (*id).to_owned(), member: (*member).clone(), action }).await
}

/// Stops the member, and gives it its old settings and data again.
pub async fn revert_member(managed: &Managed<'_>, edits: Reconfiguration) -> Result<String> {
    managed.change(Action::Revert(edits)).await?;
    change_data(managed, DataAction::MoveBack).await
}

/// Shows the edits that only the operator can make, and waits for them.
pub async fn wait_for_edits(
    managed: &Managed<'_>,
    edits: &Reconfiguration,
    mut waiting: Waiting,
) -> Result<()> {
    if edits.by_hand.is_empty() || managed.missing_edits(&edits.by_hand).await?.is_none() {
        return Ok(());
    }
    let name = managed.member.name();
    let lines = edits.instructions(managed.member).join("\n");
    report_step(&format!("Change these settings of {name} now, but do not start it:\n{lines}"));
    while let Some(condition) = managed.missing_edits(&edits.by_hand).await? {
        waiting.pause(&condition).await?;
    }
    Ok(())
}

pub async fn stop_control_plane(plane: &ControlPlane, host: &Host) -> Result<String> {
    host.run::<Option<String>, _>(ControlOperation::ControlPlane(plane.clone(), Stop)).await?;
    Ok("the control plane is stopped".into())
}

/// Starts the API server, then the controllers. With `waiting`, the API must respond after each. A
/// rollback does not wait, because the old cluster may have no quorum.
pub async fn start_control_plane(
    plane: &ControlPlane,
    host: &Host,
    mut waiting: Option<Waiting>,
) -> Result<String> {
    let run = |action| {
        host.run::<Option<String>, _>(ControlOperation::ControlPlane(plane.clone(), action))
    };
    for start in [StartApiServer, StartControllers] {
        run(start).await?.iter().for_each(|problem| report_warning(problem));
        while let Some(waiting) = &mut waiting
            && let Some(problem) = run(Probe).await?
        {
            waiting.pause(&problem).await?;
        }
    }
    Ok("the control plane is started".into())
}
