//! `doctor --ssh`: logs in to the other members' hosts, and runs the same examination there.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_advice::text::printable;
use quorate_advice::{Person, Place};
use quorate_cluster::audit::{Gap, combine_views};
use quorate_context::{Error, Result, Ui};
use quorate_control::Hosts;
use quorate_control::protocol::{Kind, call_once};
use quorate_control::ssh::{Destination, SshError};
use quorate_net::{is_local, is_on_every_host};
use quorate_observe::member_address::{Address, ListedBy};
use quorate_observe::{ClusterSnapshot, OtherHost};
use serde::{Deserialize, Serialize};

use super::session::UNKNOWN;

/// Far longer than an examination takes, also with a slow container engine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(90);
/// Bounds the logins that one member list can cause.
const HOSTS_MAX: usize = 32;

/// What another host is asked. Each host finds its own TLS files.
#[derive(Default, Serialize, Deserialize)]
pub struct Request {
    pub user: String,
    pub password: String,
    /// The caller could not compare the members' data itself.
    pub compares_data: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Reply {
    pub view: Box<ClusterSnapshot>,
    /// The path of `quorate`, if a shell on that host would not find it by name.
    pub program: Option<PathBuf>,
}

/// A host to log in to.
struct Visit {
    destination: Destination,
    /// The host in its member's URLs, if that is known.
    address: Option<String>,
    /// Its member's name, if that is known.
    name: Option<String>,
}

/// Examines the `named` hosts, and then those of all members that any view lists.
pub(super) async fn examine(
    ui: &Ui,
    own: ClusterSnapshot,
    named: &[String],
    config: Option<PathBuf>,
    request: &Request,
) -> Result<ClusterSnapshot> {
    let person = io::stdin().is_terminal().then(|| Arc::new(ui.clone()) as Arc<dyn Person>);
    let connections = Hosts::new(config, person);
    ui.show_library_progress();
    let mut seen = BTreeSet::from_iter(peer_urls(&own));
    let mut hosts = Vec::new();
    let mut up = Vec::new();
    let mut visits = named_hosts(named)?;
    let mut listed = addresses(&own);
    while hosts.len() < HOSTS_MAX {
        if visits.is_empty() {
            visits = unseen(std::mem::take(&mut listed), &mut seen);
        }
        if visits.is_empty() {
            break;
        }
        let views = visits.iter().map(|visit| {
            let remote = connections.remote(&visit.destination);
            async move { call_once(&remote, Kind::Doctor, request, REPLY_TIMEOUT).await }
        });
        let results = join_all(views).await;
        for (visit, result) in visits.drain(..).zip(results) {
            let host = visit.host(result, own.place());
            if let Some(view) = &host.view {
                seen.extend(peer_urls(view));
                up.extend(
                    peer_urls(view)
                        .map(|url| quorate_net::host_of(&url).to_owned())
                        .chain(visit.address),
                );
                listed.extend(addresses(view));
            }
            hosts.push(host);
        }
    }
    Ok(combine_views(own, hosts, &up))
}

fn named_hosts(lists: &[String]) -> Result<Vec<Visit>> {
    let visit = |text: &str| match text.parse() {
        Ok(destination) => Ok(Visit { destination, address: None, name: None }),
        Err(reason) => {
            Err(Error::new(UNKNOWN, format!("invalid host {text:?} in --ssh: {reason}")))
        }
    };
    lists.iter().flat_map(|list| quorate_input::split_list(list)).map(visit).collect()
}

/// Those of the members on the host of this view.
fn peer_urls(view: &ClusterSnapshot) -> impl Iterator<Item = String> {
    let members = view.audit.host.iter().flat_map(|host| &host.members);
    members.flat_map(|local| {
        let listed =
            local.id.and_then(|id| view.member(id)).into_iter().flat_map(|it| &it.peer_urls);
        local.examined.peer_urls.iter().chain(listed).cloned()
    })
}

/// From the member list, or else from the data and the settings of the view's members, or else from its endpoints.
fn addresses(view: &ClusterSnapshot) -> Vec<Address> {
    let address = |name: &str, peer_urls: Vec<String>, listed_by| Address {
        name: printable(name.as_bytes()),
        peer_urls,
        client_urls: Vec::new(),
        listed_by,
    };
    let listed = view.members.iter().map(|it| (&it.name, &it.peer_urls));
    let listed = listed.chain(view.audit.ports.members.iter().map(|it| (&it.name, &it.peer_urls)));
    let mut all =
        Vec::from_iter(listed.map(|(name, urls)| address(name, urls.clone(), ListedBy::Data)));
    for local in view.local_members().filter(|local| local.is_meant) {
        let strangers = local
            .examined
            .initial_cluster
            .iter()
            .filter(|(name, _)| local.foreign_peers.iter().any(|it| it.name == *name));
        all.extend(
            strangers.map(|(name, url)| address(name, vec![url.clone()], ListedBy::Settings)),
        );
        if view.members.is_empty() {
            let peers = local.examined.peers.iter();
            all.extend(
                peers.map(|peer| address(&peer.name, vec![peer.url.clone()], ListedBy::Settings)),
            );
        }
    }
    if all.is_empty() && view.local_members().next().is_none() {
        all.extend(
            view.access
                .endpoints
                .iter()
                .map(|url| address("", vec![url.clone()], ListedBy::Operator)),
        );
    }
    all
}

/// Adds the addresses to `seen`, and returns a visit for each new host other than this one.
fn unseen(addresses: Vec<Address>, seen: &mut BTreeSet<String>) -> Vec<Visit> {
    let mut visits = Vec::new();
    for address in addresses {
        let is_known = |url: &String| {
            seen.iter().any(|known| quorate_net::host_of(known) == quorate_net::host_of(url))
                || is_on_every_host(url)
                || is_local(url)
        };
        if address.peer_urls.iter().all(is_known) {
            continue;
        }
        seen.extend(address.peer_urls.iter().cloned());
        let name = Some(address.name.clone()).filter(|name| !name.is_empty());
        let host = Some(address.host().to_owned());
        visits.extend(address.login_host().parse().ok().map(|destination| Visit {
            destination,
            address: host,
            name,
        }));
    }
    visits
}

impl Visit {
    fn host(&self, result: Result<Reply, SshError>, place: &Place) -> OtherHost {
        let given = || self.name.clone().unwrap_or_else(|| self.destination.host().to_owned());
        match result {
            Ok(Reply { mut view, program }) => {
                view.access.place = Place { program, ..Place::default() };
                let member = view
                    .local_members()
                    .find(|local| local.is_meant && !local.examined.name.is_empty());
                let name =
                    member.map_or_else(given, |local| printable(local.examined.name.as_bytes()));
                OtherHost { name: Some(name), view: Some(view), failure: None }
            }
            Err(error) => {
                let gap = Gap::new(error.to_string(), error.hint().render(place));
                OtherHost { name: Some(given()), view: None, failure: Some(gap) }
            }
        }
    }
}
