//! Stops and starts the Kubernetes control plane. A running API server would serve the lost state
//! from its cache, and the controllers would act on it.

use futures::future::join_all;

use super::{Step, StepId};
use crate::error::Result;
use crate::recover::host::{Commands, ControlPlane, Host, Operation};
use crate::recover::in_place::InPlace;
use crate::recover::workspace::Workspace;
use crate::system::waiting::Waiting;

pub fn stop<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Option<Step<'a>> {
    let step = Step::new(
        StepId::StopKubernetes,
        format!("stop the Kubernetes control plane on {}", labels(in_place)?),
        "the API servers, controller managers and schedulers have exited",
        stop_all(workspace, in_place),
    );
    let step = step.equivalent(commands(in_place, |commands| commands.stop));
    Some(step.brief("stopped the control plane").undo("the manifests are moved back", async {
        for (host, control_plane) in in_place.control_planes() {
            resume_control_plane(&workspace.host(host), control_plane).await?;
        }
        Ok("the manifests are back".into())
    }))
}

pub fn start<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Option<Step<'a>> {
    let hosts = labels(in_place)?;
    let step = Step::new(
        StepId::StartKubernetes,
        format!("start the API server, then the controllers, and restart the kubelet on {hosts}"),
        "every API server passes /readyz",
        async {
            let started = in_place.control_planes().map(|(host, control_plane)| async {
                let waiting = workspace.waiting(format!("the API server on {}", host.label()));
                let done =
                    finish_control_plane(&workspace.host(host), control_plane, waiting).await;
                Ok(format!("{}: {}", host.label(), done?))
            });
            Ok(join_all(started).await.into_iter().collect::<Result<Vec<_>>>()?.join("; "))
        },
    );
    let kubelets = in_place.control_planes();
    let kubelets = kubelets.map(|(host, _)| host.command("systemctl try-restart kubelet"));
    let step = step.equivalent(commands(in_place, |commands| commands.start)).equivalent(kubelets);
    let step = step.brief("started the control plane");
    Some(step.undo("the control plane is stopped again", stop_all(workspace, in_place)))
}

async fn stop_all(workspace: &Workspace, in_place: &InPlace) -> Result<String> {
    let stops = in_place.control_planes().map(|(host, control_plane)| {
        workspace.change(host, Operation::StopControlPlane { control_plane: control_plane.clone() })
    });
    join_all(stops).await.into_iter().try_for_each(|stopped| stopped.map(drop))?;
    Ok("the control plane is stopped".into())
}

/// Starts the API server, then the controllers, and checks that the API still answers.
pub async fn finish_control_plane(
    host: &Host,
    control_plane: &ControlPlane,
    mut waiting: Waiting,
) -> Result<String> {
    let own = || control_plane.clone();
    let mut done = String::new();
    for start in [
        Operation::StartApiServer { control_plane: own() },
        Operation::StartControllers { control_plane: own() },
    ] {
        done = host.change(start).await?;
        let probe = Operation::ProbeApiServer { control_plane: own() };
        while let Some(problem) = host.run::<Option<String>>(probe.clone()).await? {
            waiting.pause(&problem).await?;
        }
    }
    Ok(format!("the API answers, and {done}"))
}

/// For a rollback. The old cluster may have no quorum, so the API server is not awaited.
pub async fn resume_control_plane(host: &Host, control_plane: &ControlPlane) -> Result<()> {
    host.change(Operation::StartApiServer { control_plane: control_plane.clone() }).await?;
    host.change(Operation::StartControllers { control_plane: control_plane.clone() })
        .await
        .map(drop)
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
