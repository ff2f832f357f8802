//! Derives the addresses at which a member may be reachable, and matches endpoints to members.

use quorate_net::{MemberUrl, is_wildcard};

use super::endpoint_cache::{EndpointCache, PollTime};
use super::observation::ListedMember;
use super::{Address, ClusterSnapshot, Contact, MemberSnapshot, Origin};

/// All candidate addresses of a member: its advertised client URLs, then its peer hosts combined with the client ports.
/// Client URLs are often unreachable from here (`localhost`, an internal network), while peer hosts are usually
/// reachable.
pub fn candidates(client_urls: &[String], peer_urls: &[String]) -> Vec<(String, Origin)> {
    let mut known: Vec<(String, Origin)> = Vec::new();
    let mut add = |url: String, origin: Origin| {
        if !known.iter().any(|(other, _)| is_same(other, &url)) {
            known.push((url, origin));
        }
    };
    for url in client_urls {
        add(url.clone(), Origin::Advertised);
    }
    for (_, host, _) in peer_urls.iter().filter_map(|url| MemberUrl::new(url).http_parts()) {
        for (scheme, _, port) in
            client_urls.iter().filter_map(|url| MemberUrl::new(url).http_parts())
        {
            add(format!("{scheme}://{host}:{port}"), Origin::PeerHost);
        }
    }
    known
}

/// The client URLs that may lead to a member from another host. A wildcard would lead to this host,
/// and so would a loopback address unless the member has no other.
pub fn client_addresses(client_urls: &[String], peer_urls: &[String]) -> Vec<String> {
    let mut urls =
        Vec::from_iter(candidates(client_urls, peer_urls).into_iter().map(|(url, _)| url));
    urls.retain(|url| !is_wildcard(url));
    if !urls.iter().all(|url| super::is_loopback(url)) {
        urls.retain(|url| !super::is_loopback(url));
    }
    urls
}

impl ClusterSnapshot {
    /// Whether the endpoint has been tried, and leads to no member that responds.
    pub fn is_failing(&self, endpoint: &str) -> bool {
        self.unmatched_endpoints.iter().any(|unmatched| is_same(&unmatched.endpoint, endpoint))
            || self.addresses().any(|address| {
                is_same(&address.url, endpoint) && matches!(address.contact, Contact::Fails { .. })
            })
    }

    pub fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.members.iter().flat_map(|member| &member.addresses)
    }

    /// The member's addresses, advertised ones first. An address that is shared with another member is left out, because
    /// it could lead to either.
    pub fn own_addresses(&self, member: &MemberSnapshot) -> Vec<String> {
        let addresses = |member: &MemberSnapshot| {
            candidates(&member.client_urls, &member.peer_urls).into_iter().map(|(url, _)| url)
        };
        let others = self.members.iter().filter(|other| other.id != member.id);
        let claimed: Vec<String> = others.flat_map(addresses).collect();
        addresses(member).filter(|url| !claimed.iter().any(|other| is_same(url, other))).collect()
    }

    /// Whether other members respond at the member's endpoint too.
    pub fn is_behind_balancer(&self, member: &MemberSnapshot) -> bool {
        let shares = |other: &MemberSnapshot| {
            other.id != member.id
                && other.endpoint == member.endpoint
                && other.term.last().is_some()
        };
        member.endpoint.is_some() && self.members.iter().any(shares)
    }
}

/// Whether two endpoints are the same address, ignoring spelling differences.
pub fn is_same(one: &str, other: &str) -> bool {
    normalise(one) == normalise(other)
}

/// Reduces a URL to host and port, and normalises the three spellings of loopback.
fn normalise(url: &str) -> String {
    match MemberUrl::new(url) {
        MemberUrl { host: "localhost" | "[::1]", port: Some(port), path, .. } => {
            format!("127.0.0.1:{port}{}", path.trim_end_matches('/'))
        }
        url => format!("{}{}", url.address, url.path).trim_end_matches('/').to_ascii_lowercase(),
    }
}

/// Whether the endpoint belongs to the member: by the ID it last reported, or by address if it never responded.
pub(super) fn leads_to(endpoint: &EndpointCache, member: &ListedMember) -> bool {
    match endpoint.pinned_to.or(endpoint.last_status().map(|status| status.member_id)) {
        Some(id) => id == member.id,
        None => candidates(&member.client_urls, &member.peer_urls)
            .iter()
            .any(|(url, _)| is_same(url, &endpoint.endpoint)),
    }
}

/// Summarises the last contact with an endpoint as evidence about its member.
pub(super) fn evidence(endpoint: &EndpointCache, member: &ListedMember, time: PollTime) -> Address {
    let known = candidates(&member.client_urls, &member.peer_urls);
    let own = known.iter().find(|(url, _)| is_same(url, &endpoint.endpoint));
    let contact = match endpoint.status.failure(time.now) {
        Some((error, since)) => {
            Contact::Fails { failure: error.failure, reason: error.reason.clone(), since }
        }
        None if endpoint.status.never_succeeded() => Contact::NotPolled,
        None => Contact::Answers,
    };
    let origin = own.map_or(endpoint.origin, |(_, origin)| *origin);
    Address { url: endpoint.endpoint.clone(), origin, contact }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(client_urls: &[&str], peer_urls: &[&str]) -> Vec<(String, Origin)> {
        let owned = |urls: &[&str]| urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>();
        super::candidates(&owned(client_urls), &owned(peer_urls))
    }

    /// A member that advertises `localhost` is also tried at its peer host. No address is tried twice.
    #[test]
    fn peer_hosts_are_candidate_addresses() {
        let known = candidates(&["https://localhost:2379"], &["https://10.0.0.5:2380"]);
        assert_eq!(known[1], ("https://10.0.0.5:2379".to_owned(), Origin::PeerHost));
        assert_eq!(known.len(), 2);
        let plain = candidates(&["http://[::1]:2379"], &["http://127.0.0.1:2380"]);
        assert_eq!(plain.len(), 1, "the same address in two spellings");
        assert!(candidates(&[], &["http://10.0.0.5:2380"]).is_empty());
    }
}
