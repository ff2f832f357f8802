//! Removes the learner that an earlier run added for a member that has since been changed or left out. etcd allows only one learner, so
//! it would block every other join.

use quorate_client::Client;
use quorate_client::proto::etcdserverpb::Member;

use crate::error::{AgentError, Result};
use crate::recover::request::MemberTarget;
use crate::recover::workspace::Workspace;

/// Call before the journal records the new member list: a member may have been promoted just before the last run stopped.
pub async fn check_dropped(workspace: &Workspace) -> Result<()> {
    match dropped_learners(workspace).await {
        Err(error @ AgentError::Refused { .. }) => Err(error),
        // If the cluster does not respond, the step that needs it reports that later.
        _ => Ok(()),
    }
}

pub async fn remove_dropped(workspace: &Workspace) -> Result<()> {
    let Some((client, learners)) = dropped_learners(workspace).await? else { return Ok(()) };
    for learner in learners {
        let urls = learner.peer_ur_ls.join(",");
        client.cluster().member_remove(learner.id).await.map_err(|error| AgentError::Cluster {
            what: format!("cannot remove the learner at {urls}: {error}"),
        })?;
        (workspace.print_line)(&format!(
            "      removed the learner at {urls}: it is no longer planned"
        ));
    }
    Ok(())
}

async fn dropped_learners(workspace: &Workspace) -> Result<Option<(Client, Vec<Member>)>> {
    let request = &workspace.request;
    if request.dropped.is_empty() {
        return Ok(None);
    }
    let client = workspace.client(request.first()).await?;
    let list = client.cluster().member_list().await;
    let mut members =
        list.map_err(|error| AgentError::Cluster { what: error.to_string() })?.members;
    let is_among = |targets: &[MemberTarget], member: &Member| {
        targets.iter().any(|target| target.has_peer_urls(&member.peer_ur_ls))
    };
    members.retain(|it| is_among(&request.dropped, it) && !is_among(&request.members, it));
    if let Some(voter) = members.iter().find(|member| !member.is_learner) {
        return Err(MemberTarget::has_joined(&voter.name, &voter.peer_ur_ls));
    }
    Ok(Some((client, members)))
}
