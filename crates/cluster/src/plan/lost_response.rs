//! Determines whether a step whose response was lost took effect, by inspecting the cluster.

use super::preconditions::added;
use super::run::Runner;
use super::{Action, execute};
use crate::model::ClusterSnapshot;

/// Whether the step took effect, or `None` if that cannot be determined.
pub(super) async fn effect(runner: &Runner, action: &Action) -> Option<bool> {
    match action {
        Action::Put { key, value, read_at, .. } => {
            let answer = runner.client().kv().get(execute::first(key)).await.ok()?;
            let pair = answer.kvs.first();
            let is_written = pair.is_some_and(|pair| pair.value[..] == value[..]);
            let is_untouched = pair.map_or(0, |pair| pair.mod_revision) == *read_at;
            (is_written || is_untouched).then_some(is_written && !is_untouched)
        }
        Action::RevokeLease { lease, .. } => {
            let answer = runner.client().lease().time_to_live(*lease, false).await.ok()?;
            Some(answer.ttl < 0)
        }
        _ => {
            let cluster = runner.poll().await;
            if cluster.members.is_empty() { None } else { in_snapshot(&cluster, action) }
        }
    }
}

fn in_snapshot(cluster: &ClusterSnapshot, action: &Action) -> Option<bool> {
    match action {
        Action::MoveLeader { to, .. } => cluster.leader.known().map(|leader| *leader == Some(*to)),
        Action::AddMember { peer_urls, .. } => Some(added(cluster, peer_urls).is_some()),
        Action::RemoveMember { id } => Some(cluster.member(*id).is_none()),
        Action::PromoteMember { id } => cluster.member(*id).map(|member| !member.is_learner),
        Action::UpdatePeerUrls { id, peer_urls } => {
            cluster.member(*id).map(|member| member.peer_urls == *peer_urls)
        }
        Action::Compact { revision } => {
            let compacted = cluster.members.iter().filter_map(|m| m.compact_revision.known());
            compacted.max().map(|compacted| compacted >= revision)
        }
        Action::Disarm { member, alarm } => cluster
            .alarms
            .known()
            .map(|alarms| !alarms.iter().any(|set| set.member == *member && set.kind == *alarm)),
        _ => None,
    }
}
