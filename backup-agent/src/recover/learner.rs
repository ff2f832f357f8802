//! Adds a member as a learner and promotes it. Both are safe to repeat.
//!
//! A learner cannot authenticate clients, so with auth enabled its status is unavailable. The voters know whether it has started, and
//! reject its promotion while it lags.

use std::fmt::Display;

use quorate_client::proto::etcdserverpb::Member;
use quorate_client::{Client, ClientError, EtcdError};

use super::request::MemberTarget;
use crate::error::{AgentError, Result};
use crate::system::waiting::Waiting;

/// Why a learner cannot be promoted yet.
pub struct Pending {
    pub has_started: bool,
    pub condition: String,
}

/// Adds the member as a learner, with retries. After a member joins, the cluster rejects additions until it has been healthy for a while.
pub async fn add(client: &Client, member: &MemberTarget, mut waiting: Waiting) -> Result<u64> {
    loop {
        let error = match client.cluster().member_add_learner(member.peer_urls.clone()).await {
            Ok(answer) => return Ok(answer.member.unwrap_or_default().id),
            Err(error) => error,
        };
        // If the outcome is unknown, check the member list before retrying.
        if let Some(there) = find(client, member).await? {
            return Ok(there.id);
        }
        // An ID derives from the peer URLs and the current second, so it can be that of a member that was just removed.
        let is_id_removed = error.etcd() == Some(EtcdError::MemberNotFound);
        if !is_transient(&error) && !is_id_removed {
            return Err(cluster_error(member, "not added", &error));
        }
        waiting.pause(&error.to_string()).await?;
    }
}

/// Returns `None` once the member is a voter.
pub async fn try_promote(
    client: &Client,
    member: &MemberTarget,
    id: u64,
) -> Result<Option<Pending>> {
    let Err(error) = client.cluster().member_promote(id).await else { return Ok(None) };
    let Some(there) = find(client, member).await? else {
        return Err(cluster_error(member, "not promoted", &"it was removed from the cluster"));
    };
    if !there.is_learner {
        return Ok(None);
    }
    if !is_transient(&error) {
        return Err(cluster_error(member, "not promoted", &error));
    }
    // A member publishes its name once it runs.
    let has_started = !there.name.is_empty();
    let condition = match has_started {
        false => format!("it has not connected yet from {}", member.peer_urls.join(", ")),
        true => format!("it is running; {error}"),
    };
    Ok(Some(Pending { has_started, condition }))
}

/// True for transient errors (the learner is catching up, or a member has just started) and for unknown outcomes.
pub fn is_transient(error: &ClientError) -> bool {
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

/// The member that has one of these peer URLs.
pub async fn find(client: &Client, member: &MemberTarget) -> Result<Option<Member>> {
    let list = client.cluster().member_list().await;
    let list = list.map_err(|error| {
        cluster_error(
            member,
            "cannot join, because the cluster does not respond and may have lost its quorum",
            &error,
        )
    })?;
    Ok(list.members.into_iter().find(|there| member.shares_peer_url(&there.peer_ur_ls)))
}

fn cluster_error(member: &MemberTarget, what: &str, error: &impl Display) -> AgentError {
    AgentError::Cluster { what: format!("{} {what}: {error}", member.name) }
}
