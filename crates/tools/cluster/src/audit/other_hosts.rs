//! Combines the views that `doctor --ssh` has collected on the members' hosts into one snapshot.

use quorate_net::host_of;

use quorate_observe::{ClusterId, ClusterSnapshot, HostMember, OtherHost, Reach};

/// The result is the view that shows most of the cluster, with the others in its audit. `addresses` are those of the hosts
/// that have accepted a login.
pub fn combine_views(
    own: ClusterSnapshot,
    mut others: Vec<OtherHost>,
    addresses: &[String],
) -> ClusterSnapshot {
    let known_id = cluster_id(&own);
    others.insert(0, OtherHost { name: None, view: Some(Box::new(own)), failure: None });
    for view in others.iter_mut().filter_map(|host| host.view.as_mut()) {
        view.audit.is_over_ssh = true;
        let members = view.audit.host.iter_mut().flat_map(|host| &mut host.members);
        for peer in members.flat_map(|local| &mut local.peers) {
            peer.is_host_up |= addresses.iter().any(|address| address == host_of(&peer.url));
        }
    }
    // A member that has lost its data may serve a cluster by itself, even under the old ID.
    let rank = |host: &OtherHost| {
        let view = host.view.as_ref()?;
        let is_ours = known_id.is_none() || cluster_id(view) == known_id;
        let has_quorum = view.reachability().quorum == Reach::Working;
        (is_ours || host.name.is_none()).then_some((view.members.len(), has_quorum))
    };
    let best = (0..others.len()).rev().max_by_key(|at| rank(&others[*at])).unwrap_or(0);
    let OtherHost { name, view, .. } = others.remove(best);
    let mut cluster = view.map_or_else(ClusterSnapshot::empty, |view| *view);
    cluster.audit.seen_from = name;
    cluster.audit.other_hosts = others;
    cluster
}

fn cluster_id(view: &ClusterSnapshot) -> Option<ClusterId> {
    let stored = |local: &HostMember| Some(local.stored_ids.filter(|_| local.is_meant)?.0);
    view.cluster_id.last().copied().or_else(|| view.local_members().find_map(stored))
}
