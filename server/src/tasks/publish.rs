//! Tells the cluster this member's name and client URLs; until that is committed it has not started.

use crate::apply::Outcome;
use crate::cluster::ClusterState;
use crate::raft::Raft;
use quorate_proto::etcdserverpb::InternalRaftRequest;
use quorate_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use std::time::Duration;

/// Pause after a failed try.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Publishes until it has succeeded. Saying it twice does no harm, so it is tried again even when the outcome of a
/// try is unknown.
pub async fn publish_attributes(
    raft: &Raft<Outcome>,
    cluster: &ClusterState,
    name: &str,
    client_urls: &[String],
) {
    let member_id = cluster.local_id();
    let attributes = Attributes { name: name.to_owned(), client_urls: client_urls.to_vec() };
    let request = InternalRaftRequest {
        cluster_member_attr_set: Some(Box::new(ClusterMemberAttrSetRequest {
            member_id,
            member_attributes: Some(attributes),
        })),
        ..InternalRaftRequest::default()
    };
    loop {
        match raft.propose(request.clone().into()).await {
            Ok(_) => {
                return tracing::info!(
                    local_member_id = format_args!("{member_id:x}"),
                    local_member_attributes =
                        format_args!("{{Name:{name} ClientURLs:[{}]}}", client_urls.join(" ")),
                    cluster_id = format_args!("{:x}", cluster.cluster_id()),
                    publish_timeout = ?raft.request_timeout(),
                    "published local member to cluster through raft"
                );
            }
            Err(error) => {
                tracing::warn!(%error, "failed to publish local member to cluster through raft");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}
