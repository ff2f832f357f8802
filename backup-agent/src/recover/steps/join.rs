//! Step `join-NAME`: adds a member as a learner, then promotes it. Members join one at a time, so quorum never depends on an empty
//! member.
//!
//! A learner cannot authenticate clients, so with auth enabled its status is unavailable. The voters know whether it has started, and
//! reject its promotion while it lags.

use std::fmt::Display;

use async_trait::async_trait;
use quorate_client::proto::etcdserverpb::Member;
use quorate_client::{Client, ClientError, EtcdError};

use super::Step;
use super::dropped::remove_dropped;
use super::start::{reject_old_data, start, start_command, wait_for};
use crate::error::{AgentError, Result};
use crate::recover::plan::PlannedStep;
use crate::recover::request::{MemberTarget, RecoverRequest};
use crate::recover::workspace::Workspace;

pub struct Join {
    /// Index into the request's members. Never 0.
    pub index: usize,
}

#[async_trait]
impl Step for Join {
    fn describe(&self, request: &RecoverRequest) -> PlannedStep {
        let member = &request.members[self.index];
        let endpoint = request.first().client_url.clone().unwrap_or_default();
        let peers = member.peer_urls.join(",");
        PlannedStep {
            id: format!("join-{}", member.name),
            title: format!("add {} as a learner, start it empty, promote it", member.name),
            check: "it is a voter and has caught up with the leader".into(),
            equivalent: vec![
                format!(
                    "etcdctl --endpoints {endpoint} member add {} --learner --peer-urls {peers}",
                    member.name
                ),
                start_command(request, self.index),
                format!("etcdctl --endpoints {endpoint} member promote ID"),
            ],
            undo: "stop it and move its data directory away".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        let member = &workspace.request.members[self.index];
        let client = workspace.client(workspace.request.first()).await?;
        remove_dropped(workspace).await?;
        let id = match find(&client, member).await? {
            Some(there) if !there.is_learner => return start(workspace, self.index).await,
            Some(there) => there.id,
            None => add(workspace, &client, member).await?,
        };
        start(workspace, self.index).await?;
        promote(workspace, &client, member, id).await
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        let member = &workspace.request.members[self.index];
        let client = workspace.client(workspace.request.first()).await?;
        let there = find(&client, member).await?;
        let Some(voter) = there.filter(|there| !there.is_learner) else {
            return Err(AgentError::Cluster { what: format!("{} is not a voter", member.name) });
        };
        let leader = client.maintenance().status().await;
        let leader = leader.map_err(|error| AgentError::Cluster { what: error.to_string() })?;
        let (applied, revision) =
            (leader.raft_applied_index, leader.header.unwrap_or_default().revision);
        // Compare the revision too: a member that has the log but not the restored state reports the same applied index.
        wait_for(workspace, member, "catch up", |status| {
            status.raft_applied_index >= applied
                && status.header.is_some_and(|header| {
                    header.member_id == voter.id && header.revision >= revision
                })
        })
        .await?;
        Ok(format!("member {:x} is a voter and has applied {applied} entries", voter.id))
    }

    /// The cluster is already stopped, so there is no membership to change.
    async fn undo(&self, workspace: &Workspace) -> Result<String> {
        let name = &workspace.request.members[self.index].name;
        Ok(format!(
            "{name} is stopped; move its data directory away before it joins another cluster"
        ))
    }
}

/// Adds the learner. After a member joins, the cluster rejects this until it has been healthy for a while.
async fn add(workspace: &Workspace, client: &Client, member: &MemberTarget) -> Result<u64> {
    let mut waiting = workspace.waiting(format!("the cluster to accept {}", member.name));
    loop {
        let error = match client.cluster().member_add_learner(member.peer_urls.clone()).await {
            Ok(answer) => return Ok(answer.member.unwrap_or_default().id),
            Err(error) => error,
        };
        // If the outcome is unknown, check the member list before retrying.
        if let Some(there) = find(client, member).await? {
            return Ok(there.id);
        }
        if !is_transient(&error) {
            return Err(cluster_error(member, "not added", &error));
        }
        waiting.pause(&error.to_string()).await?;
    }
}

/// Promotes the learner once it has caught up.
async fn promote(
    workspace: &Workspace,
    client: &Client,
    member: &MemberTarget,
    id: u64,
) -> Result<()> {
    let mut waiting = workspace.waiting(format!("{} to catch up", member.name));
    loop {
        let error = match client.cluster().member_promote(id).await {
            Ok(_) => return Ok(()),
            Err(error) => error,
        };
        let Some(there) = find(client, member).await? else {
            return Err(cluster_error(member, "not promoted", &"it was removed from the cluster"));
        };
        if !there.is_learner {
            return Ok(());
        }
        if !is_transient(&error) {
            return Err(cluster_error(member, "not promoted", &error));
        }
        workspace.left_running().check(&member.name)?;
        // A member publishes its name once it runs.
        let condition = match there.name.as_str() {
            "" => {
                reject_old_data(workspace, member).await?;
                format!("it has not connected yet from {}", member.peer_urls.join(", "))
            }
            _ => format!("it is running; {error}"),
        };
        waiting.pause(&condition).await?;
    }
}

/// True for transient errors (the learner is catching up, or a member has just started) and for unknown outcomes.
fn is_transient(error: &ClientError) -> bool {
    matches!(
        error.etcd(),
        Some(
            EtcdError::LearnerNotReady
                | EtcdError::UnhealthyCluster
                | EtcdError::MemberNotEnoughStarted
                | EtcdError::TooManyLearners
        )
    ) || error.is_retryable()
        || error.is_outcome_unknown()
}

async fn find(client: &Client, member: &MemberTarget) -> Result<Option<Member>> {
    let list = client.cluster().member_list().await;
    let list = list.map_err(|error| cluster_error(member, "not looked up", &error))?;
    let has_urls =
        |there: &Member| there.peer_ur_ls.iter().any(|url| member.peer_urls.contains(url));
    Ok(list.members.into_iter().find(has_urls))
}

fn cluster_error(member: &MemberTarget, what: &str, error: &impl Display) -> AgentError {
    AgentError::Cluster { what: format!("{} {what}: {error}", member.name) }
}
