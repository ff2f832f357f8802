//! Relates the members that are installed on this host to a cluster, and to each other.

use quorate_etcd_files::datadir::TailPolicy;
use quorate_host::examination::settings::initial_cluster;
use quorate_host::installation::Installation;
use quorate_storage::StoppedMember;

use quorate_observe::{ClusterId, ClusterSnapshot, LocalMember, is_same};

/// The installations that a polled address leads to, and their peers on this host.
pub(crate) fn members_of(cluster: &ClusterSnapshot, all: Vec<Installation>) -> Vec<Installation> {
    let is_polled = |url: &String| {
        let mut polled = cluster.access.endpoints.iter().chain(cluster.addresses().map(|a| &a.url));
        polled.any(|polled| is_same(polled, url))
    };
    let is_reached = |member: &&Installation| {
        // The containers of another cluster may advertise the same names.
        let advertised = member.advertised_client_urls.iter().filter(|_| !is_container(member));
        member.endpoints.iter().chain(advertised).any(is_polled)
    };
    let reached = Vec::from_iter(all.iter().filter(is_reached));
    let is_related = |member: &&Installation| {
        is_reached(member) || reached.iter().any(|other| are_peers(member, other, &all))
    };
    all.iter().filter(is_related).cloned().collect()
}

/// Whether the settings show that all these members belong to one cluster.
pub fn are_one_cluster(all: &[Installation]) -> bool {
    all.split_first()
        .is_some_and(|(first, rest)| rest.iter().all(|other| are_peers(first, other, all)))
}

/// Whether one names the other in its `--initial-cluster`, and no third member of `all` could be meant.
fn are_peers(one: &Installation, other: &Installation, all: &[Installation]) -> bool {
    fn project(member: &Installation) -> Option<&str> {
        Some(&member.container.as_ref()?.compose.as_ref()?.project)
    }
    let names = |member: &Installation, peer: &Installation| {
        initial_peer_urls(member).iter().any(|url| peer.peer_urls.contains(url))
    };
    let is_unique = |member: &Installation| {
        all.iter()
            .filter(|twin| twin.name == member.name && project(twin) == project(member))
            .count()
            == 1
    };
    project(one) == project(other)
        && (names(one, other) || names(other, one))
        && is_unique(one)
        && is_unique(other)
}

fn initial_peer_urls(member: &Installation) -> Vec<String> {
    initial_cluster(member).into_iter().map(|(_, url)| url).collect()
}

fn is_container(member: &Installation) -> bool {
    member.container.as_ref().is_some_and(|container| container.has_own_network)
}

pub(crate) fn describe_local(member: &Installation) -> LocalMember {
    LocalMember {
        name: member.name.clone(),
        client_urls: [&member.endpoints[..], &member.advertised_client_urls].concat(),
        peer_urls: member.peer_urls.clone(),
        metrics_urls: member.metrics_urls.clone(),
        peer_endpoints: member.peer_endpoints.clone(),
        known_peer_urls: initial_peer_urls(member),
        cluster_id: None,
        is_container: is_container(member),
        is_running: member.pid.is_some(),
    }
}

/// Like [`describe_local`], with the peers and the cluster ID from the member's data, if that can be read. Takes no lock,
/// so it works on a paused member, and does not keep a stopped one from starting. Blocks.
pub(crate) fn with_stored_peers(member: &Installation) -> LocalMember {
    let mut local = describe_local(member);
    // The database lists them even if the WAL is unreadable. The WAL has the newest changes.
    let listed = quorate_host::examination::stored_members(member);
    local.known_peer_urls.extend(listed.into_iter().flat_map(|peer| peer.peer_urls));
    let data = StoppedMember::new(&member.data_dir, member.wal_dir.as_deref(), None);
    if let Ok(outline) = data.ignoring_lock().salvage_outline() {
        let survivor = outline.salvage.survivor();
        let stored = survivor.membership_with_pending(TailPolicy::KeepTail).unwrap_or_default();
        local.known_peer_urls.extend(stored.members.into_values().flat_map(|peer| peer.peer_urls));
        local.cluster_id = survivor.replay().metadata.cluster_id.map(ClusterId);
    }
    local
}
