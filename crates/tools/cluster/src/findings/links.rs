//! Findings about the connections between running members: peer URLs that lead nowhere, and broken links.

use quorate_advice::{Flag, Title};

use super::coverage::names;
use super::recovery::peer_port;
use super::{Finding, Remedy, Rule, Severity};
use crate::plan::{Etcdctl, Operation};
use quorate_advice::text::printable;
use quorate_net::host_of;
use quorate_observe::{ClusterSnapshot, MemberSnapshot, MemberState, Port, Reach, Reachability};

/// Reports a member that runs, but not at its peer URL. Replacing it would register the same URL again.
pub(super) fn stale_peer_url(
    cluster: &ClusterSnapshot,
    reachability: &Reachability,
    member: &MemberSnapshot,
) -> Option<Finding> {
    let ctl = cluster.place().ctl();
    if !cluster.has_stale_peer_url(member) {
        return None;
    }
    let (name, urls) = (member.label(), peer_urls(member));
    let from_here = match cluster.audit.ports.of(member)? {
        Port::Refused => "the URL refuses connections from here",
        Port::Unreachable => "the URL is unreachable from here too",
        Port::Open => "the URL works only on its own host",
    };
    let title = format!("{name} is running, but no member can connect to its peer URL {urls}");
    let finding = Finding::new(Rule::MemberUp, Severity::Warning, title)
        .about([member.id])
        .evidence(format!("its peers' metrics show no connection to it; {from_here}"));
    if reachability.quorum != Reach::Working {
        return Some(finding.advice(
            format!("If it has moved, start it at that URL again: `{ctl} member update` needs a quorum. Otherwise check its \
             --listen-peer-urls and its firewall."),
        ));
    }
    let advice = "If it has moved, register its new URL. Otherwise check its --listen-peer-urls and its firewall. Do not \
                  stop another member meanwhile.";
    Some(with_update(finding.advice(advice), cluster, member))
}

/// Reports a peer URL that no other host can use, before it does harm.
pub(super) fn loopback_peer_url(
    cluster: &ClusterSnapshot,
    member: &MemberSnapshot,
) -> Option<Finding> {
    cluster.has_stray_loopback_url(member).then(|| {
        let title = format!("the peer URL of {} is a loopback address", member.label());
        let finding = Finding::new(Rule::MemberUp, Severity::Info, title)
            .about([member.id])
            .evidence(format!("a member on another host cannot connect to {}", peer_urls(member)))
            .advice("Before you add one, make it listen at an address of its host, and register that URL.");
        with_update(finding, cluster, member)
    })
}

/// Reports a member that is listed with the name and the client URL of the member on another host.
pub(super) fn namesake(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Option<Finding> {
    let is_on_host_of = |owner: &MemberSnapshot| {
        let hosts = Vec::from_iter(owner.peer_urls.iter().map(|url| host_of(url)));
        member.client_urls.iter().any(|url| hosts.contains(&host_of(url)))
    };
    let is_original = |other: &&MemberSnapshot| {
        (&other.name, &other.client_urls) == (&member.name, &member.client_urls)
            && is_on_host_of(other)
    };
    if member.state != MemberState::Healthy || is_on_host_of(member) {
        return None;
    }
    cluster.members.iter().find(is_original)?;
    let title =
        format!("the member at {} is listed as a second {}", peer_urls(member), member.label());
    let finding = Finding::new(Rule::MemberUp, Severity::Warning, title)
        .about([member.id])
        .evidence(
            "a server with a copy of its data has published its own name and client URL for it",
        )
        .advice("Restart that member, which publishes its own again.");
    Some(finding.look_closer(cluster, member.id))
}

fn peer_urls(member: &MemberSnapshot) -> String {
    printable(member.peer_urls.join(",").as_bytes())
}

/// Adds `member update`. The new URL is known only from the member's settings, on its own host.
fn with_update(finding: Finding, cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Finding {
    let configured = cluster.audit.ports.configured_peer_urls(member).unwrap_or_default();
    let is_registered = configured.iter().all(|url| member.peer_urls.contains(url));
    if is_registered || cluster.would_cut_off(member.id, configured) {
        let urls = format!("{}=NEW_URL", Flag::PeerUrls);
        let words = ["member", "update", &member.id.to_string(), &urls, Flag::Guarded.as_ref()];
        let update = Etcdctl::of(cluster).step(&words);
        return finding.remedy(Remedy::of(
            cluster,
            Title::when("it has moved", "fill in its new peer URL, and register it"),
            [update],
        ));
    }
    let update = Operation::UpdatePeerUrls { member: member.id, peer_urls: configured.to_vec() };
    finding.remedy(Remedy::by_plan(cluster, "register the peer URL from its settings", update))
}

/// Reports the peers that cannot connect to a responding member. A link that is broken in both directions is reported
/// only for the member that comes later in the member list.
pub(super) fn broken_links(
    cluster: &ClusterSnapshot,
    reachability: &Reachability,
    member: &MemberSnapshot,
) -> Option<Finding> {
    // A voter that does not keep up with the log has its own finding.
    let is_included =
        |member: &&MemberSnapshot| member.term.known().is_some() && !cluster.is_left_behind(member);
    let at = cluster.members.iter().filter(is_included).position(|other| other.id == member.id)?;
    let is_mutual = |peer: &MemberSnapshot| reachability.is_cut(member.id, peer.id);
    let peers = cluster.members.iter().filter(is_included).enumerate().filter(|(index, peer)| {
        let is_reported_elsewhere = *index > at || cluster.has_stale_peer_url(peer);
        reachability.is_cut(peer.id, member.id) && !(is_mutual(peer) && is_reported_elsewhere)
    });
    let peers: Vec<_> = peers.map(|(_, peer)| peer).collect();
    peers.first()?;
    let (name, others) = (member.label(), names(peers.iter().copied()));
    let title = match peers.iter().all(|peer| is_mutual(peer)) {
        true => format!("{name} has no connection to {others}"),
        false => format!("{others} cannot connect to {name}"),
    };
    let finding = Finding::new(Rule::MemberUp, Severity::Warning, title)
        .about([member].iter().chain(&peers).map(|end| end.id))
        .subject(member.id.to_string())
        .evidence("they respond here, but their metrics show the peer connection as inactive")
        .advice(
            format!("Check that no firewall between them blocks {}, and then their peer URLs and certificates. Do not stop or remove \
             another member meanwhile.", peer_port(cluster)),
        );
    Some(finding)
}
