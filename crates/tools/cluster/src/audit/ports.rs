//! Probes peer ports and metrics ports when the client ports do not explain a failure. That happens in two cases:
//!
//! - A member runs, but no peer is connected to it. Its peer port shows whether it listens at its peer URL.
//! - Endpoints accept connections, but none responds. An etcd member that starts without a quorum serves no clients,
//!   but it does serve its metrics port and its peer port.
//!
//! The list of URLs that need such a probe is called the *question*. Results are current until that list changes.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_client::{Config, http_get, relay};
use quorate_host::MemberUrl;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;

use super::Audit;
use crate::model::{
    ClusterSnapshot, Failure, MemberId, MemberSnapshot, Scrape, is_loopback, is_same,
};
use crate::text::printable;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval between probes while the same question stays open.
const PAUSE: Duration = Duration::from_secs(10);

/// What the ports showed. Empty while there is no question.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ports {
    /// The peer URLs or endpoints that were in question.
    pub question: Vec<String>,
    /// By peer URL.
    pub peer_ports: BTreeMap<String, Port>,
    /// By the URL of the metrics. Only read while no endpoint responds.
    pub has_leader: BTreeMap<String, bool>,
    /// The member list of a peer port. Only read while no endpoint responds.
    pub members: Vec<PeerPortMember>,
    /// The members that run on this host, if the program has looked for them.
    pub local: Vec<LocalMember>,
}

/// The result of connecting to a port from here, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Port {
    Open,
    Unreachable,
    Refused,
}

/// An entry of a peer port's member list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerPortMember {
    pub id: MemberId,
    /// Escaped for display.
    pub name: String,
    pub is_learner: bool,
    /// All its peer and client ports refuse connections.
    pub is_down: bool,
}

/// The settings of a member that runs on this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalMember {
    pub name: String,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    pub metrics_urls: Vec<String>,
}

impl LocalMember {
    fn serves(&self, url: &str) -> bool {
        self.client_urls.iter().any(|own| is_same(own, url))
    }
}

impl Ports {
    /// The best result among the member's peer URLs, if they were probed.
    pub(crate) fn of(&self, member: &MemberSnapshot) -> Option<Port> {
        member.peer_urls.iter().map(|url| self.peer_ports.get(url).copied()).min().flatten()
    }

    /// The peer URLs in the member's settings, if it runs on this host.
    pub(crate) fn configured_peer_urls(&self, member: &MemberSnapshot) -> Option<&[String]> {
        let is_member = |local: &&LocalMember| {
            local.name == member.name
                && member.addresses.iter().any(|address| local.serves(&address.url))
        };
        self.local.iter().find(is_member).map(|local| &local.peer_urls[..])
    }

    /// Whether metrics were read, and none of them shows a leader.
    pub(crate) fn is_leaderless(&self) -> bool {
        !self.has_leader.is_empty() && !self.has_leader.values().any(|has_leader| *has_leader)
    }

    /// Whether these results answer the cluster's open question.
    pub(crate) fn is_current(&self, cluster: &ClusterSnapshot) -> bool {
        self.question == question(cluster)
    }

    /// Probes the ports that are in question, if there are any.
    pub async fn probe(
        cluster: &ClusterSnapshot,
        config: &Config,
        metrics_urls: &[String],
        local: Vec<LocalMember>,
    ) -> Self {
        let mut ports = Self { question: question(cluster), local, ..Self::default() };
        if !cluster.members.is_empty() {
            let results = join_all(ports.question.iter().map(|url| probe_port(url))).await;
            let results = ports.question.iter().cloned().zip(results);
            ports.peer_ports = results.filter_map(|(url, port)| Some((url, port?))).collect();
        } else if !ports.question.is_empty() {
            let endpoints = &ports.question;
            let is_probed = |local: &&LocalMember| endpoints.iter().any(|url| local.serves(url));
            let local: Vec<_> = ports.local.iter().filter(is_probed).collect();
            let own = local.iter().flat_map(|local| &local.metrics_urls);
            let metrics_urls = metrics_urls.iter().chain(own).chain(endpoints).collect();
            (ports.has_leader, ports.members) = tokio::join!(
                read_has_leader(config, metrics_urls),
                find_members(config, endpoints, &local)
            );
        }
        ports
    }
}

/// The URLs that need a port probe: the peer URLs of members that no peer is connected to or, without a member list,
/// the endpoints that accept connections but do not respond.
fn question(cluster: &ClusterSnapshot) -> Vec<String> {
    if cluster.members.is_empty() {
        let endpoints = cluster.unmatched_endpoints.iter();
        let waiting = endpoints.filter(|endpoint| endpoint.failure == Some(Failure::NoAnswer));
        return waiting.map(|waiting| waiting.endpoint.clone()).collect();
    }
    let members = cluster.members.iter().filter(|member| cluster.is_peer_port_in_question(member));
    members.flat_map(|member| member.peer_urls.clone()).collect()
}

/// Keeps the audit's results current until the collector stops.
pub(crate) async fn follow(
    config: Config,
    metrics_urls: Vec<String>,
    local: Vec<LocalMember>,
    mut snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    results: watch::Sender<Audit>,
) {
    loop {
        let cluster = snapshots.borrow().clone();
        let ports = Box::pin(Ports::probe(&cluster, &config, &metrics_urls, local.clone())).await;
        results
            .send_if_modified(|audit| std::mem::replace(&mut audit.ports, ports.clone()) != ports);
        let changed = snapshots.wait_for(|cluster| !ports.is_current(cluster));
        if matches!(timeout(PAUSE, changed).await, Ok(Err(_))) {
            return;
        }
    }
}

/// `None` if the URL has no TCP port.
async fn probe_port(url: &str) -> Option<Port> {
    let (_, host, port) = MemberUrl::new(url).http_parts()?;
    let connection = relay::connect(host.trim_matches(['[', ']']), port);
    Some(match timeout(PROBE_TIMEOUT, connection).await {
        Ok(Ok(_)) => Port::Open,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Port::Refused,
        Ok(Err(_)) | Err(_) => Port::Unreachable,
    })
}

/// Whether each readable metrics page reports a leader, by URL.
async fn read_has_leader(config: &Config, urls: Vec<&String>) -> BTreeMap<String, bool> {
    let pages = join_all(urls.iter().map(|url| http_get(config, url, "/metrics", PROBE_TIMEOUT)));
    let has_leader = urls.iter().zip(pages.await).filter_map(|(url, page)| {
        Some(((*url).clone(), Scrape::parse(&page.ok()?.text()).has_leader?))
    });
    has_leader.collect()
}

/// An entry of `GET /members`.
#[derive(Deserialize)]
struct ListedMember {
    id: u64,
    #[serde(default)]
    name: String,
    #[serde(default, rename = "isLearner")]
    is_learner: bool,
    #[serde(default, rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default, rename = "clientURLs")]
    client_urls: Vec<String>,
}

/// Reads the member list from the peer port of a local member, or from the default one beside an endpoint.
async fn find_members(
    config: &Config,
    endpoints: &[String],
    local: &[&LocalMember],
) -> Vec<PeerPortMember> {
    let configured = local.iter().flat_map(|local| &local.peer_urls).map(|url| (url.clone(), None));
    let guessed = endpoints.iter().filter_map(|endpoint| {
        let host = endpoint.trim_end_matches('/').strip_suffix(":2379")?;
        Some((format!("{host}:2380"), Some(endpoint.clone())))
    });
    let mut reads = Vec::new();
    for (url, guessed_from) in configured.chain(guessed) {
        reads.push(read_members(config, url, guessed_from));
    }
    join_all(reads).await.into_iter().flatten().next().unwrap_or_default()
}

/// `guessed_from` is the endpoint from which the peer URL was guessed. Another cluster's server may listen there.
async fn read_members(
    config: &Config,
    url: String,
    guessed_from: Option<String>,
) -> Option<Vec<PeerPortMember>> {
    let page = http_get(config, &url, "/members", PROBE_TIMEOUT).await.ok()?;
    let mut listed: Vec<ListedMember> = serde_json::from_slice(&page.body).ok()?;
    listed.sort_by(|one, other| one.name.cmp(&other.name));
    let urls = |member: &ListedMember| [&member.peer_urls[..], &member.client_urls[..]].concat();
    let is_listed = |url: &str| listed.iter().flat_map(urls).any(|own| is_same(&own, url));
    if guessed_from.is_some_and(|endpoint| !is_listed(&endpoint)) {
        return None;
    }
    let is_on_this_host = is_loopback(&url) && is_listed(&url);
    let mut members = Vec::new();
    for member in &listed {
        // From another host, a refused loopback connection says nothing about the member.
        let mut urls = urls(member);
        urls.retain(|url| is_on_this_host || !is_loopback(url));
        members.push(async move {
            let ports = join_all(urls.iter().map(|url| probe_port(url))).await;
            PeerPortMember {
                id: MemberId(member.id),
                name: printable(member.name.as_bytes()),
                is_learner: member.is_learner,
                is_down: ports.into_iter().min() == Some(Some(Port::Refused)),
            }
        });
    }
    Some(join_all(members).await)
}
