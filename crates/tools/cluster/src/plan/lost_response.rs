//! Determines whether a step whose response was lost has taken effect, by inspecting the cluster.
//!
//! A missing effect proves nothing: the request may be in the log, and be committed once a quorum is available.

use super::preconditions::added_member;
use super::run::Runner;
use super::{Action, execute};
use quorate_observe::ClusterSnapshot;

/// Whether the step's effect is visible.
pub(super) async fn has_taken_effect(runner: &Runner, action: &Action) -> bool {
    match action {
        Action::Put { key, value, read_at, .. } => {
            let response = runner.client().kv().get(execute::range_start(key)).await;
            let pair = response.ok().and_then(|response| response.kvs.into_iter().next());
            pair.is_some_and(|pair| pair.value[..] == value[..] && pair.mod_revision != *read_at)
        }
        Action::RevokeLease { lease, .. } => {
            let response = runner.client().lease().time_to_live(*lease, false).await;
            response.is_ok_and(|response| response.ttl < 0)
        }
        _ => {
            let cluster = runner.poll().await;
            !cluster.members.is_empty() && is_visible(&cluster, action)
        }
    }
}

fn is_visible(cluster: &ClusterSnapshot, action: &Action) -> bool {
    match action {
        Action::MoveLeader { to, .. } => cluster.leader.known() == Some(&Some(*to)),
        Action::AddMember { peer_urls, .. } => added_member(cluster, peer_urls).is_some(),
        Action::RemoveMember { id } => cluster.member(*id).is_none(),
        Action::PromoteMember { id } => {
            cluster.member(*id).is_some_and(|member| !member.is_learner)
        }
        Action::UpdatePeerUrls { id, peer_urls } => {
            cluster.member(*id).is_some_and(|member| member.peer_urls == *peer_urls)
        }
        Action::Compact { revision, .. } => {
            let mut compacted = cluster.members.iter().filter_map(|m| m.compact_revision.known());
            compacted.any(|compacted| compacted >= revision)
        }
        Action::Disarm { member, alarm } => cluster.alarms.known().is_some_and(|alarms| {
            !alarms.iter().any(|raised| raised.member == *member && raised.kind == *alarm)
        }),
        _ => false,
    }
}
