//! Tells a cluster that a recovery has replaced from one that has only been copied, and notices when it serves again.
//!
//! A rehearsal runs the same commands as a recovery. The restored cluster therefore counts as a replacement only with
//! evidence: it has taken one of the original's addresses, or `recover` has recorded that it replaces the original.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use quorate_host::installation::Kind;
use quorate_net::{host_of, is_on_every_host};
use quorate_observe::agent_json::TwoClusters;
use quorate_observe::{client_addresses, is_loopback};

use super::Catalogue;
use super::lease_watch::Life;
use super::read::LEASE_AGE_MAX;
use super::succession::{last_seen, links, reachable, silence_max};
use crate::format::manifest::Manifest;
use crate::format::timeline_name::cluster_of;

/// An agent may renew its lease once more before it notices that a rollback has stopped its cluster.
const LEASE_LAG: SignedDuration = SignedDuration::from_secs(15);

/// A cluster that a recovery has replaced.
#[derive(Clone, Debug)]
pub struct Replaced {
    pub clusters: TwoClusters,
    /// The client URLs of its members, except those that the current cluster has.
    pub old_endpoints: Vec<String>,
    /// Whether the store shows that it serves beside the current cluster.
    pub is_back: bool,
}

/// What a cluster's lease says about it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Activity {
    Serving,
    /// Its agents reach no quorum, or are gone.
    Silent,
    /// It has no agent, or something else has taken backups since.
    Unknown,
}

/// The newest backup of the cluster that a recovery, or a chain of them, has put in the place of `cluster`. `None` if
/// there is no such cluster, if it may be a copy that runs beside the original, or if it was undone or given up.
pub fn replacement<'a>(catalogue: &'a Catalogue, cluster: &str) -> Option<&'a Manifest> {
    let old = catalogue.current_timeline(cluster)?;
    let links = links(catalogue);
    let descendants = reachable(cluster, links.iter().map(|(source, new)| (source, new)));
    let mut places = catalogue.recoveries.clone();
    places.extend(
        links.into_iter().filter(|(source, new)| has_taken_address(catalogue, source, new)),
    );
    // The backups of a cluster in the middle of a chain may have expired.
    let direct = descendants.into_iter().filter(|new| has_taken_address(catalogue, cluster, new));
    places.extend(direct.map(|new| (cluster.to_owned(), new)));
    places.retain(|(_, new)| !catalogue.copies.contains(new));

    let is_later = |new: &&String| {
        // A restore with the original's token brings its ID back.
        let restores = catalogue.restores.iter().map(|(source, new)| (source, new));
        began_at(catalogue, new) > began_at(catalogue, cluster)
            && !reachable(new, restores).contains(cluster)
    };
    let is_given_up = |new: &str| {
        let times = catalogue.last_success(Some(old)).zip(last_seen(catalogue, new));
        times.is_some_and(|(old_at, new_at)| {
            old_at.duration_since(new_at) > silence_max(catalogue, new)
        })
    };
    let heirs = reachable(cluster, places.iter().map(|(source, new)| (source, new)));
    let timelines = heirs.iter().filter(is_later).filter_map(|id| catalogue.current_timeline(id));
    timelines
        .filter(|new| !catalogue.is_undone(new) && !is_given_up(new))
        .filter_map(|new| catalogue.newest_of(new))
        .max_by_key(|new| began_at(catalogue, cluster_of(&new.cluster_id)))
}

/// Every cluster in the store that has a [`replacement`].
pub fn replaced_clusters(catalogue: &Catalogue) -> Vec<Replaced> {
    let describe = |old: &str| {
        let new = replacement(catalogue, cluster_of(old))?;
        let current_id = cluster_of(&new.cluster_id);
        let current_endpoints = endpoints(new);
        let mut old_endpoints = catalogue.newest_of(old).map(endpoints).unwrap_or_default();
        old_endpoints.retain(|url| !current_endpoints.contains(url));
        // A host that has lost power leaves a lease that says it has a quorum.
        let times = catalogue.leases.get(cluster_of(old)).zip(began_at(catalogue, current_id));
        let is_back = times
            .is_some_and(|(served_at, new_at)| served_at.duration_since(new_at) > LEASE_LAG)
            && activity(catalogue, &new.cluster_id) != Activity::Silent;
        let clusters = TwoClusters {
            old_id: cluster_of(old).to_owned(),
            current_id: current_id.to_owned(),
            current_endpoint: current_endpoints.into_iter().next(),
        };
        Some(Replaced { clusters, old_endpoints, is_back })
    };
    catalogue.current_timelines().into_iter().filter_map(describe).collect()
}

/// Whether the cluster's agents have lost its quorum or have vanished, or its backups have long stopped. `life` is what its
/// lease shows.
pub fn is_known_down(catalogue: &Catalogue, cluster: &str, life: &Life) -> bool {
    let Some(timeline) = catalogue.current_timeline(cluster) else { return false };
    let is_overdue = last_seen(catalogue, timeline)
        .is_some_and(|at| catalogue.read_at.duration_since(at) > silence_max(catalogue, timeline));
    is_overdue || (*life == Life::Silent && last_word_of_agent(catalogue, timeline).is_some())
}

/// Whether commands ignore the timeline's cluster, even if it has run since it was replaced. If it has outlasted its
/// replacement, the operator may have returned to it. Without an agent, nothing shows whether it still runs.
pub(super) fn has_given_way(catalogue: &Catalogue, old: &str) -> bool {
    activity(catalogue, old) != Activity::Unknown
        && replacement(catalogue, cluster_of(old)).is_some_and(|new| {
            activity(catalogue, &new.cluster_id) == Activity::Serving
                || last_seen(catalogue, &new.cluster_id) >= last_seen(catalogue, old)
        })
}

fn activity(catalogue: &Catalogue, timeline: &str) -> Activity {
    if catalogue.leases.contains_key(cluster_of(timeline)) {
        Activity::Serving
    } else if last_word_of_agent(catalogue, timeline).is_some() {
        Activity::Silent
    } else {
        Activity::Unknown
    }
}

/// When the lease was last written. `None` if something else, such as cron, has taken a backup of a serving cluster since.
fn last_word_of_agent(catalogue: &Catalogue, timeline: &str) -> Option<Timestamp> {
    let written_at = *catalogue.leases_written_at.get(cluster_of(timeline))?;
    let is_earlier = |at: Timestamp| at.duration_since(written_at) <= LEASE_AGE_MAX;
    catalogue.last_success(Some(timeline)).is_none_or(is_earlier).then_some(written_at)
}

fn began_at(catalogue: &Catalogue, cluster: &str) -> Option<Timestamp> {
    catalogue.cluster_origin(cluster).map(|origin| origin.began_at)
}

/// Whether `new` has had a peer URL that `old` had when `new` began.
fn has_taken_address(catalogue: &Catalogue, old: &str, new: &str) -> bool {
    let of_cluster = |id: &str| {
        Vec::from_iter(
            catalogue.backups.iter().filter(|backup| cluster_of(&backup.cluster_id) == id),
        )
    };
    let old_backups = of_cluster(old);
    let new_at = began_at(catalogue, new);
    let last_before = old_backups.iter().rfind(|backup| Some(backup.started_at) <= new_at);
    let Some(last) = last_before.or(old_backups.first()) else { return false };
    let old_urls = BTreeSet::from_iter(last.members.iter().flat_map(|member| &member.peer_urls));
    let new_members = of_cluster(new).into_iter().flat_map(|backup| &backup.members);
    new_members
        .flat_map(|member| &member.peer_urls)
        .any(|url| old_urls.contains(url) && identifies_host(url, Some(last)))
}

/// A second copy of a Compose project has the same short names as the first.
pub fn identifies_host(url: &str, backup: Option<&Manifest>) -> bool {
    let is_short_name = !host_of(url).contains(['.', ':']);
    let installation = backup.and_then(|backup| backup.installation.as_ref());
    let is_installed = installation.is_some_and(|it| it.kind != Kind::Container);
    !is_on_every_host(url) && (is_installed || !is_short_name)
}

/// The client URLs that another host can use.
fn endpoints(backup: &Manifest) -> Vec<String> {
    let members = backup.members.iter();
    let urls = members.flat_map(|member| client_addresses(&member.client_urls, &member.peer_urls));
    urls.filter(|url| !is_loopback(url)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::tests::sample;

    #[test]
    fn addresses_that_a_rehearsal_has_too_identify_no_host() {
        let identifies = |url| identifies_host(url, Some(&sample("20261121T085857Z-7-0123abcd")));
        assert!(identifies("http://10.0.0.1:2380") && identifies("https://cp1.example.com:2380"));
        assert!(identifies("http://[fd00::1]:2380"));
        assert!(!identifies("http://etcd1:2380") && !identifies("http://0.0.0.0:2380"));
        assert!(!identifies("http://localhost:2380"));
    }
}
