//! The addresses at which members may be found.

use quorate_backup::format::manifest::MemberFacts;
use quorate_control::MemberSetup;
use quorate_control::state::detect_members;
use quorate_host::installation::FormerCluster;
use quorate_net::moved_client_url;
use quorate_observe::member_address::{Address, ListedBy};

use crate::host::MemberSurvey;
use crate::prober::{Prober, Reply};

pub fn address_of(member: &MemberFacts, listed_by: ListedBy) -> Address {
    let MemberFacts { name, peer_urls, client_urls, .. } = member.clone();
    Address { name, peer_urls, client_urls, listed_by }
}

pub fn own_address(member: &MemberSetup) -> Address {
    let own = &member.installation;
    let client_urls = member.client_url().into_iter().chain(&own.advertised_client_urls);
    Address {
        name: own.name.clone(),
        peer_urls: [&own.peer_urls[..], &member.former_peer_urls].concat(),
        client_urls: client_urls.cloned().collect(),
        listed_by: ListedBy::Operator,
    }
}

/// The members in a member's data, and then those in its settings. It may be among them itself.
pub fn known_to(member: &MemberSurvey) -> Vec<Address> {
    let setup = &member.setup;
    let stored = member.facts().into_iter().flat_map(|facts| &facts.members);
    let mut all = Vec::from_iter(stored.map(|old| address_of(old, ListedBy::Data)));
    let pairs = quorate_input::split_list(setup.setting("initial-cluster").unwrap_or_default());
    for (name, url) in pairs.filter_map(|pair| pair.split_once('=')) {
        if all.iter().any(|known| known.peer_urls.iter().any(|own| own == url)) {
            continue;
        }
        all.push(Address {
            name: name.to_owned(),
            peer_urls: vec![url.to_owned()],
            client_urls: Vec::new(),
            listed_by: ListedBy::Settings,
        });
    }
    // Settings have no client URLs of others, and neither has the data of a cluster that never formed. Their ports are
    // probably this member's.
    for address in all.iter_mut().filter(|address| address.client_urls.is_empty()) {
        let own_peers = &setup.installation.peer_urls;
        let guess = |own: &String| moved_client_url(own, own_peers, &address.peer_urls);
        address.client_urls = Vec::from_iter(setup.client_url().and_then(guess));
    }
    all
}

/// The members that the last recovery on this host did not reach.
pub fn left_behind(former: &FormerCluster) -> impl Iterator<Item = Address> {
    former.endpoints.iter().map(|url| Address {
        name: former.names.get(url).cloned().unwrap_or_default(),
        peer_urls: Vec::new(),
        client_urls: vec![url.clone()],
        listed_by: ListedBy::Recovery,
    })
}

/// Also returns whether the member was found among this host's containers, which know each other by names that the host
/// does not.
pub async fn locate(prober: &Prober, address: &Address) -> (Reply, bool) {
    let reply = prober.locate(address).await;
    if reply != Reply::Unresolved {
        return (reply, false);
    }
    let local = tokio::task::spawn_blocking(detect_members).await.unwrap_or_default();
    let mut local = local.installations.into_iter();
    match local.find(|own| own.peer_urls.iter().any(|url| address.peer_urls.contains(url))) {
        Some(own) if own.pid.is_some() => {
            (Reply::Open(own.endpoints.into_iter().next().unwrap_or_default()), true)
        }
        Some(_) => (Reply::Refused, true),
        None => (Reply::Unresolved, false),
    }
}
