//! What peer ports, metrics ports and this host show when the client ports do not explain a failure:
//!
//! - A member runs, but no peer is connected to it. Its peer port shows whether it listens at its peer URL, which
//!   cluster it belongs to, and which CA signed its certificate.
//! - No endpoint leads to a leader. The other members may have one, so they are looked for. An etcd member without a
//!   quorum may serve no clients and check no password, but it does serve its metrics and its peer port.
//! - A member does not respond at its own addresses. If it is a container on this host, it has another one.
//!
//! The list of URLs that fail in these ways is called the *question*. Results are current until that list changes.
//! [`super::port_survey`] obtains them.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use super::{ClusterId, ClusterSnapshot, Contact, MemberId, MemberSnapshot, is_same};

/// What the ports showed. Empty while there is no question.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ports {
    /// The peer URLs and client URLs that were in question.
    pub question: Vec<String>,
    /// By peer URL.
    pub peer_ports: BTreeMap<String, Port>,
    /// The peer ports that responded, by peer URL.
    pub identities: BTreeMap<String, PeerIdentity>,
    /// By the URL of the metrics. Only read while no endpoint responds.
    pub has_leader: BTreeMap<String, bool>,
    /// Whether those metrics show a member that has had no leader since it started.
    #[serde(skip)]
    pub has_restarted_member: bool,
    /// The member list of a peer port. Only read while no endpoint responds.
    pub members: Vec<PeerPortMember>,
    /// Open client ports of other members, for the collector to poll.
    pub leads: Vec<String>,
    /// The cluster's members that are installed on this host.
    pub local: Vec<LocalMember>,
    /// An unfinished recovery keeps this host's member stopped.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_held_by_recovery: bool,
}

/// The result of connecting to a port from here, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Port {
    Open,
    Unreachable,
    Refused,
}

/// What a peer port reveals about its server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerIdentity {
    /// `None` if the port rejects this program's certificate, or this program the port's.
    pub cluster_id: Option<ClusterId>,
    /// `None` without TLS, and for a self-signed certificate.
    pub issuer: Option<Issuer>,
}

/// The CA of a certificate. A CA that is generated again often keeps its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issuer {
    /// Escaped for display.
    pub name: String,
    /// The authority key identifier.
    pub key_id: Option<String>,
    /// Whether it is in this program's `--cacert`.
    pub is_trusted: bool,
}

/// An entry of a peer port's member list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerPortMember {
    pub id: MemberId,
    /// Escaped for display.
    pub name: String,
    pub is_learner: bool,
    #[serde(default)]
    pub peer_urls: Vec<String>,
    /// All its peer and client ports refuse connections, or its container on this host is stopped.
    pub is_down: bool,
    /// Its peer port responds, and not for another cluster.
    #[serde(default)]
    pub is_running: bool,
}

/// The settings of a member that is installed on this host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalMember {
    pub name: String,
    /// Those that work from this host, best first, and then the advertised ones.
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    pub metrics_urls: Vec<String>,
    /// The URLs of its peer port that work from this host.
    pub peer_endpoints: Vec<String>,
    /// The members' peer URLs, from its settings or its data. They may be out of date.
    pub known_peer_urls: Vec<String>,
    /// From its data, if that was read.
    pub cluster_id: Option<ClusterId>,
    /// It has a separate network, so the URLs that it advertises may mean nothing on this host.
    pub is_container: bool,
    pub is_running: bool,
}

impl LocalMember {
    pub fn serves(&self, url: &str) -> bool {
        self.client_urls.iter().any(|own| is_same(own, url))
    }
}

impl Ports {
    /// The best result among the member's peer URLs, if they were probed.
    pub fn of(&self, member: &MemberSnapshot) -> Option<Port> {
        member.peer_urls.iter().map(|url| self.peer_ports.get(url).copied()).min().flatten()
    }

    pub fn identity(&self, peer_urls: &[String]) -> Option<&PeerIdentity> {
        peer_urls.iter().find_map(|url| self.identities.get(url))
    }

    /// The member on this host that has one of these peer URLs in its settings.
    pub fn local_at(&self, peer_urls: &[String]) -> Option<&LocalMember> {
        self.local.iter().find(|local| local.peer_urls.iter().any(|url| peer_urls.contains(url)))
    }

    /// Nothing refuses connections for a stopped container, so only its host knows that it is down.
    pub fn is_stopped_container(&self, peer_urls: &[String]) -> bool {
        self.local_at(peer_urls).is_some_and(|local| local.is_container && !local.is_running)
    }

    /// The peer URLs in the member's settings, if it runs on this host.
    pub fn configured_peer_urls(&self, member: &MemberSnapshot) -> Option<&[String]> {
        let is_member = |local: &&LocalMember| {
            local.is_running
                && local.name == member.name
                && member.addresses.iter().any(|address| local.serves(&address.url))
        };
        self.local.iter().find(is_member).map(|local| &local.peer_urls[..])
    }

    /// Whether these results answer the cluster's open question.
    pub fn is_current(&self, cluster: &ClusterSnapshot) -> bool {
        self.question == cluster.question()
    }
}

impl ClusterSnapshot {
    /// Without a member list, the configured endpoints that fail. With one, the peer URLs of the members that no peer is
    /// connected to, and the client URLs of those that do not respond.
    pub fn question(&self) -> Vec<String> {
        if self.members.is_empty() {
            return self
                .access
                .endpoints
                .iter()
                .filter(|url| self.is_failing(url))
                .cloned()
                .collect();
        }
        let is_failing = |member: &&MemberSnapshot| {
            member.term.known().is_none()
                && member
                    .addresses
                    .iter()
                    .any(|tried| matches!(tried.contact, Contact::Fails { .. }))
        };
        let client_urls = self.members.iter().filter(is_failing).flat_map(|m| &m.client_urls);
        self.peer_urls_in_question().chain(client_urls).cloned().collect()
    }

    pub(super) fn peer_urls_in_question(&self) -> impl Iterator<Item = &String> {
        let members = self.members.iter().filter(|member| self.is_peer_port_in_question(member));
        members.flat_map(|member| &member.peer_urls)
    }

    /// Whether the ports have been probed, and the members that they led to have been polled.
    pub fn has_searched_for_members(&self) -> bool {
        let is_polled = |url: &String| {
            self.is_failing(url)
                || self
                    .addresses()
                    .any(|tried| is_same(&tried.url, url) && tried.contact == Contact::Answers)
        };
        self.audit.ports.is_current(self) && self.audit.ports.leads.iter().all(is_polled)
    }
}
