//! Steps `stop-kubernetes` and `start-kubernetes`. A running API server would serve the lost state from its cache, and the controllers
//! would act on it.

use async_trait::async_trait;
use futures::future::join_all;
use quorate_installation::Control;

use super::Step;
use crate::error::Result;
use crate::recover::host::{ControlPlane, Host, Operation, describe_start, describe_stop};
use crate::recover::in_place::InPlace;
use crate::recover::plan::PlannedStep;
use crate::recover::request::RecoverRequest;
use crate::recover::workspace::Workspace;
use crate::system::waiting::Waiting;

pub const STOP_ID: &str = "stop-kubernetes";

pub struct StopKubernetes<'a>(pub &'a InPlace);

pub struct StartKubernetes<'a>(pub &'a InPlace);

#[async_trait]
impl Step for StopKubernetes<'_> {
    fn describe(&self, _request: &RecoverRequest) -> PlannedStep {
        PlannedStep {
            id: STOP_ID.into(),
            title: format!("stop the Kubernetes control plane on {}", labels(self.0)),
            check: "the API servers, controller managers and schedulers have exited".into(),
            equivalent: commands(self.0, describe_stop),
            undo: "the manifests are moved back".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        on_all(workspace, self.0, |control_plane| Operation::StopControlPlane { control_plane })
            .await
    }

    async fn check(&self, _workspace: &Workspace) -> Result<String> {
        Ok("their processes have exited".into())
    }

    /// The old cluster may have no quorum, so the API servers are not awaited.
    async fn undo(&self, workspace: &Workspace) -> Result<String> {
        on_all(workspace, self.0, |control_plane| Operation::StartApiServer { control_plane })
            .await?;
        on_all(workspace, self.0, |control_plane| Operation::StartControllers { control_plane })
            .await?;
        Ok("the manifests are back".into())
    }
}

#[async_trait]
impl Step for StartKubernetes<'_> {
    fn describe(&self, _request: &RecoverRequest) -> PlannedStep {
        let mut equivalent = commands(self.0, describe_start);
        let hosts = self.0.control_planes();
        equivalent.extend(hosts.map(|(host, _)| host.command("systemctl try-restart kubelet")));
        PlannedStep {
            id: "start-kubernetes".into(),
            title: format!(
                "start the API server, then the controllers, and restart the kubelet on {}",
                labels(self.0)
            ),
            check: "every API server passes /readyz".into(),
            equivalent,
            undo: "the control plane is stopped again".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        on_all(workspace, self.0, |control_plane| Operation::StartApiServer { control_plane }).await
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        let mut found = Vec::new();
        for (host, control_plane) in self.0.control_planes().collect::<Vec<_>>() {
            let waiting = workspace.waiting(format!("the API server on {}", host.label()));
            let done = finish_control_plane(&workspace.host(host), control_plane, waiting).await?;
            found.push(format!("{}: {done}", host.label()));
        }
        Ok(found.join("; "))
    }

    async fn undo(&self, workspace: &Workspace) -> Result<String> {
        StopKubernetes(self.0).apply(workspace).await?;
        Ok("the control plane is stopped".into())
    }
}

/// Waits for a started API server, starts the controllers, and checks that the API still answers.
pub async fn finish_control_plane(
    host: &Host,
    control_plane: &ControlPlane,
    mut waiting: Waiting,
) -> Result<String> {
    wait_for_api(host, control_plane, &mut waiting).await?;
    let start = Operation::StartControllers { control_plane: control_plane.clone() };
    let kubelet = host.change(start).await?;
    wait_for_api(host, control_plane, &mut waiting).await?;
    Ok(format!("the API answers, and {kubelet}"))
}

async fn wait_for_api(
    host: &Host,
    control_plane: &ControlPlane,
    waiting: &mut Waiting,
) -> Result<()> {
    let probe = Operation::ProbeApiServer { control_plane: control_plane.clone() };
    while let Some(problem) = host.run::<Option<String>>(probe.clone()).await? {
        waiting.pause(&problem).await?;
    }
    Ok(())
}

async fn on_all(
    workspace: &Workspace,
    in_place: &InPlace,
    operation: fn(ControlPlane) -> Operation,
) -> Result<()> {
    let hosts = in_place.control_planes();
    let changes: Vec<_> =
        hosts.map(|(host, it)| workspace.change(host, operation(it.clone()))).collect();
    join_all(changes).await.into_iter().try_for_each(|done| done.map(drop))
}

fn labels(in_place: &InPlace) -> String {
    in_place.control_planes().map(|(host, _)| host.label()).collect::<Vec<_>>().join(", ")
}

fn commands(in_place: &InPlace, describe: fn(&Control) -> String) -> Vec<String> {
    let of_hosts = in_place.control_planes().flat_map(|(host, control_plane)| {
        let manifests = control_plane.manifests().into_iter();
        manifests.map(move |manifest| host.command(&describe(&Control::StaticPod { manifest })))
    });
    of_hosts.collect()
}
