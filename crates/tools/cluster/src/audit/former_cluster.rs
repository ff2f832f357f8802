//! Looks for the cluster that a recovery on this host has replaced. A majority of its members that
//! comes back accepts writes again, and shares no endpoint with the new cluster.

use futures::future::join_all;
use quorate_client::Config;
use quorate_host::installation::FormerCluster;

use quorate_observe::{ClusterSnapshot, MemberPorts, MemberView};

/// The ID of the cluster that has replaced `cluster`.
pub(super) fn successor_id(cluster: &ClusterSnapshot) -> Option<String> {
    let own_id = cluster.cluster_id.last()?.to_string();
    FormerCluster::read().filter(|former| former.id == own_id).map(|former| former.successor_id)
}

/// The endpoints at which the predecessor of `cluster` has a quorum.
pub(super) async fn serving_members(config: &Config, cluster: &ClusterSnapshot) -> Vec<String> {
    let own_id = cluster.cluster_id.last().map(ToString::to_string);
    let former =
        FormerCluster::read().filter(|former| Some(&former.successor_id) == own_id.as_ref());
    let Some(FormerCluster { id, mut endpoints, .. }) = former else { return Vec::new() };
    // A host that has rejoined is polled anyway.
    endpoints.retain(|url| cluster.members.iter().all(|member| !member.client_urls.contains(url)));
    let serving = endpoints.into_iter().map(async |url| {
        let view = MemberView::glance(config, &MemberPorts::of(&url)).await;
        let is_former = view.cluster_id.is_some_and(|found| found.to_string() == id);
        (is_former && view.has_quorum()).then_some(url)
    });
    join_all(serving).await.into_iter().flatten().collect()
}
