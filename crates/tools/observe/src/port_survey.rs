//! Probes the [ports](super::ports) that are in question, and follows the peer ports' member lists to the other members.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::Duration;

use futures::future::join_all;
use quorate_client::{Config, HttpEndpoint, http_get, relay};
use quorate_host::examination::Peer;
use quorate_net::{MemberUrl, TrustedCas};
use serde::Deserialize;
use tokio::time::timeout;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate};

use super::address::candidates;
use super::handshake::{handshake, read_pem};
use super::{
    ClusterId, ClusterSnapshot, Contact, Failure, Issuer, LocalMember, MemberId, Origin,
    PeerAnswer, PeerIdentity, PeerPortMember, Port, Ports, Scrape, Stranger, client_addresses,
    is_loopback, is_same,
};
use quorate_advice::text::printable;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Bounds the requests that one member list can cause.
const MEMBERS_MAX: usize = 32;

/// An entry of `GET /members`.
#[derive(Deserialize)]
struct Entry {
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

impl Entry {
    /// A member has no name until it has served.
    fn label(&self) -> &str {
        match self.peer_urls.first() {
            Some(url) if self.name.is_empty() => url,
            _ => &self.name,
        }
    }

    fn urls(&self) -> impl Iterator<Item = &String> {
        self.peer_urls.iter().chain(&self.client_urls)
    }
}

/// The response of a peer port.
struct Answer {
    identity: PeerIdentity,
    /// Empty if it could not be read.
    list: Vec<Entry>,
}

impl Answer {
    fn lists(&self, url: &str) -> bool {
        self.list.iter().flat_map(Entry::urls).any(|listed| is_same(listed, url))
    }
}

struct PortSurvey<'a> {
    cluster: &'a ClusterSnapshot,
    config: &'a Config,
    ports: Ports,
    /// By peer URL. `None` if nothing responded.
    answers: BTreeMap<String, Option<Answer>>,
}

impl Ports {
    /// Answers the cluster's open question.
    pub async fn probe(
        cluster: &ClusterSnapshot,
        config: &Config,
        metrics_urls: &[String],
        local: Vec<LocalMember>,
    ) -> Self {
        let ports = Self { question: cluster.question(), local, ..Self::default() };
        let mut survey = PortSurvey { cluster, config, ports, answers: BTreeMap::new() };
        survey.check_listed_members().await;
        let containers = survey.ports.local.iter().filter(|local| local.is_container);
        let running = containers.filter(|local| local.is_running);
        let mut leads =
            Vec::from_iter(running.filter_map(|local| local.client_urls.first().cloned()));
        if !matches!(cluster.leader.known(), Some(Some(_))) {
            leads.extend(survey.find_other_members().await);
        }
        survey.ports.leads = open_ports(leads).await;
        if cluster.members.is_empty() {
            survey.ports.members = survey.member_list().await;
            let Ports { local, question, leads, .. } = &survey.ports;
            let own = local.iter().flat_map(|local| &local.metrics_urls);
            let urls =
                metrics_urls.iter().chain(own).chain(question).chain(leads).cloned().collect();
            survey.ports.read_metrics(config, urls).await;
        }
        let answers = survey.answers.into_iter();
        let identities =
            answers.filter_map(|(url, answer)| Some((url, answer?.identity))).collect();
        Self { identities, ..survey.ports }
    }

    /// Reads from each metrics page whether its member has a leader.
    pub(super) async fn read_metrics(&mut self, config: &Config, urls: BTreeSet<String>) {
        let pages =
            join_all(urls.iter().map(|url| http_get(config, url, "/metrics", PROBE_TIMEOUT))).await;
        for (url, page) in urls.into_iter().zip(pages) {
            let Ok(scrape) = page.map(|page| Scrape::parse(&page.text())) else { continue };
            self.has_leader.extend(scrape.has_leader.map(|has_leader| (url, has_leader)));
            self.has_restarted_member |= scrape.leader_changes == Some(0.0);
        }
    }

    /// Notes which of these peer ports respond. A rejected certificate is a response too.
    pub(super) async fn read_identities(&mut self, config: &Config, urls: &[String]) {
        let answers = join_all(urls.iter().map(|url| ask(config, url))).await;
        let answers = urls.iter().cloned().zip(answers);
        self.identities.extend(answers.filter_map(|(url, answer)| Some((url, answer?.identity))));
    }
}

impl PortSurvey<'_> {
    /// Probes the peer ports in question. The others are asked too, because they show what is normal.
    async fn check_listed_members(&mut self) {
        let cluster = self.cluster;
        let urls = Vec::from_iter(cluster.peer_urls_in_question().cloned());
        if urls.is_empty() {
            return;
        }
        let results = join_all(urls.iter().map(|url| probe_port(url))).await;
        let results = urls.into_iter().zip(results);
        self.ports.peer_ports = results.filter_map(|(url, port)| Some((url, port?))).collect();
        let all = cluster.members.iter().flat_map(|member| member.peer_urls.clone());
        self.ask_all(self.meaningful(all)).await;
    }

    /// The client URLs that the members may have. Starts from the peer ports that this host knows, and from the default
    /// one beside each endpoint at which something listens.
    async fn find_other_members(&mut self) -> Vec<String> {
        let mut urls = Vec::new();
        for local in &self.ports.local {
            urls.extend(local.peer_endpoints.iter().chain(&local.peer_urls).cloned());
            urls.extend(local.known_peer_urls.iter().take(MEMBERS_MAX).cloned());
        }
        for unmatched in &self.cluster.unmatched_endpoints {
            let host = unmatched.endpoint.trim_end_matches('/').strip_suffix(":2379");
            let is_open =
                matches!(unmatched.failure, Some(Failure::NoAnswer | Failure::Refused(_)));
            urls.extend(host.filter(|_| is_open).map(|host| format!("{host}:2380")));
        }
        self.ask_all(urls).await;
        // A member that has never joined lists its peers, but not their client URLs.
        self.ask_all(self.listed(|entry| entry.peer_urls.clone())).await;

        let mut found = self.listed(|entry| client_addresses(&entry.client_urls, &entry.peer_urls));
        // If a peer port accepts only the members' certificates, its client port is probably the same as here.
        let is_closed =
            |answer: &Option<Answer>| answer.as_ref().is_some_and(|a| a.list.is_empty());
        let closed = self.answers.iter().filter(|(_, answer)| is_closed(answer));
        let closed = Vec::from_iter(closed.map(|(url, _)| url.clone()));
        for local in &self.ports.local {
            let guesses = candidates(&local.client_urls, &closed).into_iter();
            found.extend(
                guesses.filter(|(_, origin)| *origin == Origin::PeerHost).map(|(url, _)| url),
            );
        }
        found
    }

    async fn ask_all(&mut self, urls: Vec<String>) {
        let urls =
            BTreeSet::from_iter(urls.into_iter().filter(|url| !self.answers.contains_key(url)));
        let answers = join_all(urls.iter().map(|url| ask(self.config, self.route(url)))).await;
        self.answers.extend(urls.into_iter().zip(answers));
    }

    /// The URL at which this host reaches a peer port.
    fn route<'a>(&'a self, peer_url: &'a String) -> &'a String {
        let local = self.ports.local_at(std::slice::from_ref(peer_url));
        let container = local.filter(|local| local.is_container);
        container.and_then(|local| local.peer_endpoints.first()).unwrap_or(peer_url)
    }

    /// The answers that are about the cluster in question. An address may have passed to another cluster.
    fn relevant(&self) -> impl Iterator<Item = &Answer> {
        self.answers.values().flatten().filter(|answer| {
            let knows = |local: &LocalMember| {
                local.peer_urls.iter().any(|url| answer.lists(url))
                    || local.cluster_id.is_some_and(|id| Some(id) == answer.identity.cluster_id)
            };
            self.ports.local.iter().any(knows)
                || self.cluster.access.endpoints.iter().any(|url| answer.lists(url))
                || self
                    .cluster
                    .members
                    .iter()
                    .flat_map(|m| &m.peer_urls)
                    .any(|url| answer.lists(url))
        })
    }

    /// Some URLs of each member that a relevant answer lists.
    fn listed(&self, urls: impl Fn(&Entry) -> Vec<String>) -> Vec<String> {
        self.meaningful(self.relevant().flat_map(|answer| &answer.list).flat_map(urls))
    }

    /// Leaves out loopback URLs, unless a member responds at one that it advertises. They belong to other hosts.
    fn meaningful(&self, urls: impl Iterator<Item = String>) -> Vec<String> {
        let by_peer_port = self.answers.iter().any(|(url, answer)| {
            is_loopback(url) && answer.as_ref().is_some_and(|answer| answer.lists(url))
        });
        let by_client_port = self.cluster.addresses().any(|address| {
            is_loopback(&address.url)
                && (address.origin, &address.contact) == (Origin::Advertised, &Contact::Answers)
        });
        urls.filter(|url| by_peer_port || by_client_port || !is_loopback(url)).collect()
    }

    /// The list of the cluster ID that most members have.
    async fn member_list(&self) -> Vec<PeerPortMember> {
        let identity = |entry: &Entry| {
            let mut answers =
                entry.peer_urls.iter().filter_map(|url| self.answers.get(url)?.as_ref());
            answers.next().map(|answer| answer.identity.cluster_id)
        };
        let support = |answer: &&Answer| {
            answer
                .list
                .iter()
                .filter(|entry| identity(entry) == Some(answer.identity.cluster_id))
                .count()
        };
        let lists = self.relevant().filter(|answer| !answer.list.is_empty());
        let Some(chosen) = lists.max_by_key(support) else { return Vec::new() };
        let mut members = Vec::new();
        for entry in &chosen.list {
            let urls = self.meaningful(entry.urls().cloned());
            let is_running =
                identity(entry).is_some_and(|id| id.is_none() || id == chosen.identity.cluster_id);
            let member = PeerPortMember {
                id: MemberId(entry.id),
                name: printable(entry.label().as_bytes()),
                is_learner: entry.is_learner,
                peer_urls: entry.peer_urls.clone(),
                is_down: self.ports.is_stopped_container(&entry.peer_urls),
                is_running,
            };
            members.push(async move {
                let ports = join_all(urls.iter().map(|url| probe_port(url))).await;
                let is_refused = ports.into_iter().min() == Some(Some(Port::Refused));
                PeerPortMember { is_down: !is_running && (member.is_down || is_refused), ..member }
            });
        }
        join_all(members).await
    }
}

async fn open_ports(urls: Vec<String>) -> Vec<String> {
    let urls = BTreeSet::from_iter(urls);
    let ports = join_all(urls.iter().map(|url| probe_port(url))).await;
    let open = urls.into_iter().zip(ports).filter(|(_, port)| *port == Some(Port::Open));
    open.map(|(url, _)| url).collect()
}

/// `None` if the URL has no TCP port.
pub async fn probe_port(url: &str) -> Option<Port> {
    let (_, host, port) = MemberUrl::new(url).http_parts()?;
    let connection = relay::connect(host.trim_matches(['[', ']']), port);
    Some(match timeout(PROBE_TIMEOUT, connection).await {
        Ok(Ok(_)) => Port::Open,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Port::Refused,
        Ok(Err(_)) | Err(_) => Port::Unreachable,
    })
}

/// `client_port` is probed too, to tell a firewall from a host that is off. `None` if the URL has no TCP port.
pub async fn ask_peer(config: &Config, peer: &Peer, client_port: u16) -> Option<PeerAnswer> {
    let (_, host, _) = MemberUrl::new(&peer.dialled).http_parts()?;
    let client_url = format!("http://{host}:{client_port}");
    let (port, beside) = tokio::join!(probe_port(&peer.dialled), probe_port(&client_url));
    let listing =
        if port == Some(Port::Open) { read_members(config, &peer.url).await } else { None };
    let list = listing.map(|(_, list)| list).filter(|list| !list.is_empty());
    // A member publishes its client URLs once it has had a leader.
    let has_formed =
        list.as_ref().map(|list| list.iter().any(|entry| !entry.client_urls.is_empty()));
    let founders = list.filter(|_| has_formed == Some(false)).unwrap_or_default();
    let pairs = |entry: &Entry| {
        Vec::from_iter(entry.peer_urls.iter().map(|url| (entry.name.clone(), url.clone())))
    };
    let mut moved_to = peer.configured.clone().filter(|_| port != Some(Port::Open));
    if let Some(url) = &moved_to
        && probe_port(url).await != Some(Port::Open)
    {
        moved_to = None;
    }
    Some(PeerAnswer {
        name: printable(if peer.name.is_empty() { &peer.url } else { &peer.name }.as_bytes()),
        url: peer.url.clone(),
        port: port?,
        is_host_up: [port, beside].iter().any(|port| *port != Some(Port::Unreachable)),
        has_formed,
        members: founders.iter().flat_map(pairs).collect(),
        moved_to,
    })
}

/// `None` if no server has that peer port.
pub async fn ask_stranger(config: &Config, name: &str, url: &str) -> Option<Stranger> {
    let list = ask(config, url).await?.list;
    let own = list.iter().find(|entry| entry.peer_urls.iter().any(|own| is_same(own, url)));
    Some(Stranger {
        name: printable(name.as_bytes()),
        n_members: Some(list.len()).filter(|n_members| *n_members > 0),
        is_default: matches!(&list[..], [only] if only.peer_urls.iter().all(|own| is_loopback(own) && own != url)),
        client_url: own
            .and_then(|own| client_addresses(&own.client_urls, &own.peer_urls).into_iter().next()),
    })
}

/// `None` if the peer port neither responds nor presents a certificate.
async fn ask(config: &Config, url: &str) -> Option<Answer> {
    let (listing, issuer) = tokio::join!(read_members(config, url), read_issuer(config, url));
    if listing.is_none() && issuer.is_none() {
        return None;
    }
    let (cluster_id, list) = listing.unwrap_or_default();
    Some(Answer { identity: PeerIdentity { cluster_id, issuer: issuer.flatten() }, list })
}

async fn read_members(config: &Config, url: &str) -> Option<(Option<ClusterId>, Vec<Entry>)> {
    let http = HttpEndpoint::new(config, url).ok()?;
    let (page, id) =
        http.get_with_header("/members", "x-etcd-cluster-id", PROBE_TIMEOUT).await.ok()?;
    let mut list: Vec<Entry> = serde_json::from_slice(&page.body).ok()?;
    list.sort_by(|one, other| one.name.cmp(&other.name));
    list.truncate(MEMBERS_MAX);
    Some((id.and_then(|id| id.parse().ok()), list))
}

/// `None` if the port presents no certificate, and `Some(None)` if that is self-signed.
async fn read_issuer(config: &Config, url: &str) -> Option<Option<Issuer>> {
    url.strip_prefix("https://")?;
    let tls = config.tls.as_ref();
    let chain = handshake(url, tls, PROBE_TIMEOUT).await.ok()?.chain;
    let pem = match tls.and_then(|tls| tls.ca.as_deref()) {
        Some(path) => read_pem(path).await.unwrap_or_default(),
        None => Vec::new(),
    };
    let trusted = TrustedCas::from_pem(&pem).ok();
    let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
    let key_id =
        leaf.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
            _ => None,
        });
    Some((leaf.issuer().as_raw() != leaf.subject().as_raw()).then(|| Issuer {
        name: printable(leaf.issuer().to_string().as_bytes()),
        key_id: key_id.map(|id| format!("{id:x}")),
        is_trusted: trusted.is_some_and(|cas| cas.may_have_issued(&chain)),
    }))
}
