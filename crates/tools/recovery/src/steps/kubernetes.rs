//! Stops and starts the Kubernetes control plane. A running API server would serve the lost state
//! from its cache, and the controllers would act on it.

use futures::future::join_all;
use quorate_advice::RESTART_RUNNING_KUBELET;
use quorate_control::ControlPlane;
use quorate_control::supervisor::Commands;

use super::Step;
use crate::error::Result;
use crate::host::{start_control_plane, stop_control_plane};
use crate::in_place::{HostPlan, InPlace};
use crate::journal::StepId;
use crate::workspace::Workspace;

pub fn stop<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Option<Step<'a>> {
    let title = format!("stop the Kubernetes control plane on {}", labels(in_place)?);
    let check = "the API servers, controller managers and schedulers have exited";
    let step = Step::new(StepId::StopKubernetes, title, check, stop_all(workspace, in_place));
    let step = step.equivalent(commands(in_place, |commands| commands.stop));
    let undo = on_all(in_place, async |host, plane| {
        start_control_plane(plane, &workspace.host(host), None).await
    });
    Some(step.brief("stopped the control plane").undo("the manifests are moved back", undo))
}

pub fn start<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Option<Step<'a>> {
    let hosts = labels(in_place)?;
    let step = Step::new(
        StepId::StartKubernetes,
        format!("start the API server, then the controllers, and restart the kubelet on {hosts}"),
        "every API server passes /readyz",
        on_all(in_place, async |host, plane| {
            let waiting = workspace.waiting(format!("the API server on {}", host.label()));
            start_control_plane(plane, &workspace.host(host), Some(waiting)).await
        }),
    );
    let kubelets = in_place.control_planes();
    let kubelets = kubelets.map(|(host, _)| host.command(RESTART_RUNNING_KUBELET));
    let step = step.equivalent(commands(in_place, |commands| commands.start)).equivalent(kubelets);
    let step = step.brief("started the control plane");
    Some(step.undo("the control plane is stopped again", stop_all(workspace, in_place)))
}

async fn stop_all(workspace: &Workspace, in_place: &InPlace) -> Result<String> {
    on_all(in_place, async |host, plane| stop_control_plane(plane, &workspace.host(host)).await)
        .await
}

/// Runs `action` on all control planes concurrently. Returns the first error, or else the last host's message.
async fn on_all(
    in_place: &InPlace,
    action: impl AsyncFn(&HostPlan, &ControlPlane) -> Result<String>,
) -> Result<String> {
    let results =
        join_all(in_place.control_planes().map(|(host, plane)| action(host, plane))).await;
    results.into_iter().try_fold(String::new(), |_, result| result)
}

/// `None` if no host has a control plane.
fn labels(in_place: &InPlace) -> Option<String> {
    let labels: Vec<_> = in_place.control_planes().map(|(host, _)| host.label()).collect();
    (!labels.is_empty()).then(|| labels.join(", "))
}

fn commands(in_place: &InPlace, select: fn(Commands) -> String) -> impl Iterator<Item = String> {
    in_place.control_planes().flat_map(move |(host, control_plane)| {
        control_plane.commands().into_iter().map(move |commands| host.command(&select(commands)))
    })
}
