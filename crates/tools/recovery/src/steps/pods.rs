//! The steps of a recovery in a Helm release. They restore the member of one pod, and the other
//! pods join it automatically.

use quorate_advice::PodStep;
use quorate_advice::progress::report_step;
use quorate_control::Started;

use super::fence::{reject_live_lease, reject_new_writes};
use super::hosts::{save_log_ends, saved_log_ends, written_since_plan};
use super::join::{compare_hashes, member_list};
use super::{Step, serving, source};
use crate::host::data;
use crate::in_pods::InPods;
use crate::inventory::Inventory;
use crate::journal::StepId;
use crate::member::Administrators;
use crate::pods::{Sidecar, not_lost};
use crate::survivor::read_log_end;
use crate::text::list;
use crate::workspace::Workspace;

pub fn check_no_quorum(workspace: &Workspace) -> Step<'_> {
    let title = "check again that the cluster may be stopped";
    let step = Step::new(
        StepId::Fence,
        title,
        "it is a rollback, or no pod's member has a leader",
        async {
            // A survivor's users were checked during planning. A backup has only now been read.
            if matches!(workspace.inventory, Inventory::Backup(_)) {
                Administrators::of_snapshot(&workspace.snapshot())?.check(&workspace.access)?;
            }
            reject_live_lease(workspace).await?;
            match Box::pin(Sidecar::current()?.has_quorum()).await? {
                true if workspace.request.rollback.is_some() => Ok("the cluster serves".into()),
                true => Err(not_lost()),
                false => Ok("no quorum".into()),
            }
        },
    );
    step.repeats_until(StepId::Stop)
}

pub fn stop<'a>(workspace: &'a Workspace, in_pods: &'a InPods) -> Step<'a> {
    let check = "no pod's member runs, and the source still has the newest data";
    let step = Step::new(StepId::Stop, "stop every pod's member", check, async {
        let (sidecar, request) = (Sidecar::current()?, &workspace.request);
        Box::pin(sidecar.stop_all(request.rollback.is_some())).await?;
        reject_new_writes(workspace).await?;
        let end = in_pods.log_end.map(|_| read_log_end(&sidecar.pod.data_dir())).transpose()?;
        if end != in_pods.log_end {
            match workspace.inventory {
                // The planner's export is outdated.
                Inventory::Survivor(_) => _ = source::discard(workspace).await?,
                Inventory::Backup(_) if request.is_later_lost || request.rollback.is_some() => {}
                Inventory::Backup(_) => return Err(written_since_plan(&in_pods.name)),
            }
        }
        save_log_ends(
            workspace,
            &end.map(|end| (in_pods.name.clone(), end)).into_iter().collect(),
        )?;
        Ok("stopped".into())
    });
    step.brief(format!("stopped {}", in_pods.name)).undo("the members may start again", async {
        Sidecar::current()?.unblock(None).await.map(|()| "the members may start again".into())
    })
}

pub fn set_aside<'a>(workspace: &'a Workspace, in_pods: &'a InPods) -> Step<'a> {
    // Another pod's recovery may have taken over since the last run, and let the members start.
    let stop_again =
        async || Box::pin(Sidecar::current()?.stop_all(workspace.request.rollback.is_some())).await;
    let InPods { id, name, .. } = in_pods;
    let (title, check) =
        (format!("move the old data of {name} aside"), "it has not changed since it was stopped");
    let step = Step::new(StepId::SetAside, title, check, async move {
        stop_again().await?;
        let log_end = saved_log_ends(workspace).remove(name);
        data::set_aside(id, in_pods, log_end.filter(|_| !workspace.request.is_later_lost))
    });
    step.undo("the new data is renamed, and the old data is moved back", async move {
        stop_again().await?;
        data::move_back(id, in_pods)
    })
}

pub fn start_first(workspace: &Workspace) -> Step<'_> {
    let step = serving::start_first(workspace, async {
        // This is the last chance to prevent two clusters from accepting writes.
        reject_new_writes(workspace).await?;
        let sidecar = Sidecar::current()?;
        sidecar.unblock(Some(workspace.request.cluster_id()?)).await?;
        let pod = &sidecar.pod;
        let log = quorate_advice::Step::OnPod(PodStep::ReadLog(pod.name()));
        Ok(Started::with_log(log.line(&pod.release.place()).unwrap_or_default()))
    });
    step.leaves("not possible, because the other pods leave the old cluster")
}

pub fn wait_for_others<'a>(workspace: &'a Workspace, in_pods: &'a InPods) -> Step<'a> {
    let check = "every pod is a voter, and has the same HashKV at one revision";
    Step::new(StepId::Confirm, "wait for the other pods to join", check, async move {
        let client = workspace.first_client().await?;
        let mut waiting = workspace.waiting("the other pods".into());
        let mut missing: Vec<_> = in_pods.pods.iter().map(|pod| pod.name.as_str()).collect();
        loop {
            let condition = match member_list(&client).await {
                Ok((_, members)) => {
                    let is_voter = |name: &mut &str| {
                        members.iter().any(|member| member.name == *name && !member.is_learner)
                    };
                    for name in missing.extract_if(.., is_voter) {
                        report_step(&format!("  ✓ {name} joined"));
                    }
                    format!("{} not joined yet", list(&missing))
                }
                Err(error) => error.to_string(),
            };
            if missing.is_empty() {
                return compare_hashes(workspace).await;
            }
            waiting.pause(&condition).await?;
        }
    })
}
