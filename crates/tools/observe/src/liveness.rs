//! Gathers the evidence on a member's liveness from its addresses and peers, for [`super::health`] to classify.

use std::time::Duration;

use super::assemble::ClusterContext;
use super::endpoint_cache::EndpointCache;
use super::health::{FailureEvidence, PeerVerdict, classify};
use super::observation::ListedMember;
use super::{
    Address, Contact, Fault, MemberId, MemberState, Misdirected, Origin, PeerContact, PeerReport,
    address, is_loopback, peer_report,
};

/// A member's state and the evidence for it.
pub(super) struct Liveness {
    pub state: MemberState,
    pub addresses: Vec<Address>,
    pub peer_reports: Vec<PeerReport>,
}

/// A member that responds is judged by its own status, and any other by how its addresses fail and what its peers
/// report. `polled` is the endpoint that represents the member, if there is one.
pub(super) fn member_liveness(
    entry: &ListedMember,
    polled: Option<&EndpointCache>,
    context: &ClusterContext<'_>,
) -> Liveness {
    let time = context.time;
    let endpoints = context.endpoints.iter().filter(|endpoint| address::leads_to(endpoint, entry));
    // A search is an attempt to reach the member through a load balancer. Its connection is *speculative*
    // until it has reached the member.
    let is_searching = endpoints
        .clone()
        .any(|endpoint| endpoint.is_speculative() && !endpoint.status.was_polled());
    // Report a failed search only if the member has no other endpoint.
    let has_others = endpoints.clone().any(|endpoint| !endpoint.is_speculative());
    let endpoints = endpoints.filter(|endpoint| !(has_others && endpoint.is_speculative()));
    let addresses = addresses(entry, endpoints.clone(), context);
    let others = context.member_endpoints.iter().filter(|(id, _)| *id != entry.id);
    if let Some(polled) = polled.filter(|polled| polled.responding_member().is_some()) {
        let state = match fault(entry, polled, context) {
            Some(fault) => MemberState::Impaired { fault },
            None => MemberState::Healthy,
        };
        return Liveness { state, addresses, peer_reports: lost_connections(entry, context) };
    }
    let since = silence(endpoints, context);
    let verdicts: Vec<_> = others
        .clone()
        .map(|(id, endpoint)| (*id, peer_report::verdict(endpoint, entry.id, since, time)))
        .collect();
    let reports = verdicts.iter().filter_map(|(peer, verdict)| match verdict {
        PeerVerdict::Reported(PeerContact::CannotTell) | PeerVerdict::NotYet => None,
        PeerVerdict::Reported(contact) => Some(PeerReport { peer: *peer, contact: *contact }),
    });
    let reports: Vec<PeerReport> = reports.collect();
    let is_in_contact =
        |peer| reports.contains(&PeerReport { peer, contact: PeerContact::InContact });
    let is_connected =
        others.clone().any(|(_, endpoint)| peer_report::is_connected(endpoint, entry.id, time));
    let has_just_reconnected = others
        .filter(|(id, _)| is_in_contact(*id))
        .any(|(_, endpoint)| peer_report::was_interrupted(endpoint, entry.id, time));
    let peers: Vec<PeerVerdict> = verdicts.into_iter().map(|(_, verdict)| verdict).collect();
    let was_polled = addresses.iter().any(|address| address.contact != Contact::NotPolled)
        || (addresses.is_empty() && is_displaced(entry, context));
    let has_peer_contact = reports.iter().any(|report| report.contact == PeerContact::InContact);
    let state = match was_polled {
        _ if is_searching => MemberState::Silent { since },
        true => classify(&FailureEvidence {
            addresses: &addresses,
            peers: &peers,
            has_just_reconnected,
            is_connected,
            since,
            members_are_local: context.members_are_local,
        }),
        // A member publishes its URLs when it starts for the first time.
        false if entry.client_urls.is_empty() && !has_peer_contact => MemberState::NeverStarted,
        false if entry.client_urls.is_empty() => {
            MemberState::Unreachable { since, has_peer_contact: true }
        }
        false => MemberState::NotPolled,
    };
    Liveness { state, addresses, peer_reports: reports }
}

/// The result of polling each of the member's `endpoints`, responding ones first.
fn addresses<'a>(
    entry: &ListedMember,
    endpoints: impl Iterator<Item = &'a EndpointCache>,
    context: &ClusterContext<'_>,
) -> Vec<Address> {
    let mut addresses: Vec<Address> =
        endpoints.map(|endpoint| address::evidence(endpoint, entry, context.time)).collect();
    // If a balancer refuses connections, that says nothing about a member, even if the member advertises it. So
    // treat its address like one that the user gave, which is not known to be the member's own.
    let pinned = context.endpoints.iter().filter(|endpoint| endpoint.pinned_to.is_some());
    let balancers = pinned.filter(|endpoint| !endpoint.is_speculative());
    for address in &mut addresses {
        if balancers.clone().any(|balancer| address::is_same(&balancer.endpoint, &address.url)) {
            address.origin = Origin::Given;
        }
    }
    addresses.sort_by_key(|address| address.contact != Contact::Answers);
    addresses
}

/// The reports of the peers that have no connection to a responding member.
fn lost_connections(entry: &ListedMember, context: &ClusterContext<'_>) -> Vec<PeerReport> {
    let lost = context.member_endpoints.iter().filter_map(|(peer, endpoint)| {
        let inactive = peer_report::inactive_peers(endpoint, *peer, context);
        let since = inactive.known()?.iter().find(|lost| lost.peer == entry.id)?.since;
        Some(PeerReport { peer: *peer, contact: PeerContact::HasLost { since } })
    });
    lost.collect()
}

/// The server that responds at `url`.
fn responder(url: &str, context: &ClusterContext<'_>) -> Option<MemberId> {
    let mut direct = context.endpoints.iter().filter(|endpoint| endpoint.pinned_to.is_none());
    direct.find(|endpoint| address::is_same(url, &endpoint.endpoint))?.responding_member()
}

/// Whether another server responds at the member's address, as on a reinstalled host.
fn is_displaced(entry: &ListedMember, context: &ClusterContext<'_>) -> bool {
    let own = address::candidates(&entry.client_urls, &entry.peer_urls);
    own.iter().any(|(url, _)| responder(url, context).is_some())
}

/// Finds an advertised URL that leads to another member. That is expected only of a load balancer, which several
/// members advertise, and of an address that means another thing on each host.
pub(super) fn misdirected(
    entry: &ListedMember,
    context: &ClusterContext<'_>,
) -> Option<Misdirected> {
    let others = || context.listed.iter().filter(|other| other.id != entry.id);
    let names_one_member = |url: &&String| {
        (context.members_are_local || !is_loopback(url))
            && !quorate_net::is_wildcard(url)
            && !others().flat_map(|other| &other.client_urls).any(|own| address::is_same(own, url))
    };
    entry.client_urls.iter().filter(names_one_member).find_map(|url| {
        let responder =
            responder(url, context).filter(|id| others().any(|other| other.id == *id))?;
        Some(Misdirected { url: url.clone(), responder })
    })
}

/// How long the member has been unresponsive: the time since its last working endpoint failed.
fn silence<'a>(
    endpoints: impl Iterator<Item = &'a EndpointCache> + Clone,
    context: &ClusterContext<'_>,
) -> Duration {
    // Addresses that have never worked count only if no other address has failed.
    let failures = |has_worked: bool| {
        let chosen = endpoints
            .clone()
            .filter(move |endpoint| endpoint.status.never_succeeded() != has_worked);
        chosen.filter_map(|endpoint| {
            endpoint.status.failure(context.time.now).map(|(_, since)| since)
        })
    };
    let since = failures(true).min().or_else(|| failures(false).max());
    // A member without any endpoint has been unresponsive for the whole session.
    since.unwrap_or(context.time.now)
}

/// The problem of a responding member, if any.
fn fault(
    entry: &ListedMember,
    polled: &EndpointCache,
    context: &ClusterContext<'_>,
) -> Option<Fault> {
    let status = polled.status.value(context.time);
    let (status, _) = status.last()?;
    if status.leader.is_none() {
        return Some(Fault::NoLeader);
    }
    if let Some(alarm) = status.alarms.iter().find(|alarm| alarm.member == entry.id) {
        return Some(Fault::Alarm { alarm: alarm.kind.clone() });
    }
    match polled.read.failure(context.time.now) {
        // Two failures are not faults. Learners never serve linearizable reads, and a permission error means that the
        // read index was confirmed.
        Some((error, _)) if !entry.is_learner && !error.is_denial() => {
            Some(Fault::ReadsFail { reason: error.reason.clone() })
        }
        Some(_) | None => None,
    }
}
