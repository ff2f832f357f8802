//! Maps the addresses that members advertise to their pods.

use std::net::IpAddr;

use quorate_net::is_loopback;
use url::Url;

use crate::pod::Pod;
use crate::settings::Settings;
use crate::volumes::Objects;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub is_secure: bool,
    /// An IPv6 address has no brackets.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn parse(url: &str) -> Option<Self> {
        let url = Url::parse(url.trim()).ok().filter(|url| url.scheme().starts_with("http"))?;
        let host = url.host_str().filter(|host| !host.contains('$'))?.trim_matches(['[', ']']);
        let (is_secure, port) = (url.scheme() == "https", url.port_or_known_default()?);
        Some(Self { is_secure, host: host.to_owned(), port })
    }

    pub fn url(&self) -> String {
        let scheme = if self.is_secure { "https" } else { "http" };
        let host = if self.host.contains(':') { &format!("[{}]", self.host) } else { &self.host };
        format!("{scheme}://{host}:{}", self.port)
    }

    fn is_unspecified(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    /// `kubectl port-forward` connects to the pod's loopback interface.
    fn is_forwardable(&self) -> bool {
        self.is_unspecified() || is_loopback(&self.url())
    }
}

/// A member's pod, with the addresses that lead to it.
#[derive(Clone, Debug)]
pub struct Member {
    pub pod: Pod,
    /// The address that the tools dial. It leads to no other member, and the member's certificate
    /// should name it.
    pub endpoint: Address,
    /// The port in the pod. A Service may publish it under another number.
    pub client_port: u16,
    pub peer_port: u16,
    /// The config file that the plugin cannot read, if nothing else shows whether the member uses TLS.
    pub unread_config: Option<String>,
    /// The advertised client URLs. `route` matches requests against these and `peers`.
    clients: Vec<Address>,
    /// The advertised peer URLs.
    peers: Vec<Address>,
    /// The client and peer URLs that the server binds inside the pod.
    listeners: Vec<Address>,
}

impl Member {
    /// Derives the member's URLs, ports and scheme from the pod's settings, with etcd's default
    /// ports as the fallback. `endpoint` is the pod's own name or IP until `members` finds a better
    /// one.
    fn of(pod: &Pod, settings: &Settings) -> Self {
        let urls = |flag: &str| {
            let list = settings.get(flag).unwrap_or_default().split(',');
            Vec::from_iter(list.filter_map(|entry| Address::parse(entry.rsplit('=').next()?)))
        };
        // `endpoints` and `initial-cluster` list every member, so keep only this pod's entries.
        let is_own = |address: &Address| address.host.split('.').next() == Some(pod.hostname());
        let mut clients = urls("advertise-client-urls");
        clients.extend(urls("endpoints").into_iter().filter(is_own));
        let mut peers = urls("initial-advertise-peer-urls");
        peers.extend(urls("initial-cluster").into_iter().filter(is_own));
        let (mut listeners, peer_listeners) =
            (urls("listen-client-urls"), urls("listen-peer-urls"));
        // The first listener decides the scheme and port. Prefer one that a tunnel can reach, and
        // then one whose port is advertised to clients.
        listeners.sort_by_key(|listener| {
            (!listener.is_forwardable(), !clients.iter().any(|url| url.port == listener.port))
        });
        let (is_secure, port) = match listeners.first().or(clients.first()) {
            Some(known) => (known.is_secure, known.port),
            None => (settings.get("cert-file").or(settings.get("cacert")).is_some(), 2379),
        };
        let is_guess = !is_secure && listeners.is_empty() && clients.is_empty();
        let unread_config = settings.unread_config.clone().filter(|_| is_guess);
        let peer_port = peer_listeners.first().or(peers.first()).map_or(2380, |known| known.port);
        listeners.extend(peer_listeners);
        let host = pod.dns_name().map(|name| name + ".cluster.local");
        let host = host.unwrap_or_else(|| pod.ip().unwrap_or(&pod.name).to_owned());
        let (pod, endpoint) = (pod.clone(), Address { is_secure, host, port });
        Self {
            pod,
            endpoint,
            client_port: port,
            peer_port,
            unread_config,
            clients,
            peers,
            listeners,
        }
    }

    /// The port in the pod that an address leads to, if it leads to this member.
    pub fn route(&self, host: &str, port: u16) -> Option<u16> {
        let host = host.trim_end_matches('.').to_lowercase();
        let has_host = |address: &Address| address.host.trim_end_matches('.') == host;
        if self.clients.iter().any(|client| has_host(client) && client.port == port) {
            let listens = self.listeners.iter().any(|listener| listener.port == port);
            return Some(if listens { port } else { self.client_port });
        }
        // Compare only the DNS labels that both names have. `host` may be shorter than the pod's
        // name (the DNS search path completes it), or longer (it ends in the cluster's domain).
        let is_named = self.pod.dns_name().is_some_and(|name| {
            name.split('.').zip(host.split('.')).all(|(own, label)| own == label)
        });
        let is_own = is_named || host == self.pod.name || self.pod.ip() == Some(&host);
        (is_own || self.clients.iter().chain(&self.peers).any(has_host)).then_some(port)
    }

    /// Whether a tunnel can reach the port. If not, its failure says nothing about the member.
    pub fn is_forwardable(&self, port: u16) -> bool {
        let mut listeners = self.listeners.iter().filter(|listener| listener.port == port);
        listeners.clone().next().is_none() || listeners.any(Address::is_forwardable)
    }
}

/// The members of one cluster, the ready ones first.
pub fn members(pods: &[Pod], objects: &Objects) -> Vec<Member> {
    let all = Vec::from_iter(pods.iter().map(|pod| Member::of(pod, &Settings::of(pod, objects))));
    let mut members = all.clone();
    for member in &mut members {
        // An address must reach only this member, at its client port. That rules out a Service or
        // `localhost` that several members advertise.
        let is_usable = |address: &Address| {
            let reached = all.iter().filter_map(|any| any.route(&address.host, address.port));
            reached.eq([member.client_port]) && !address.is_unspecified()
        };
        // Prefer an advertised client URL, because the certificate most likely names its host.
        // Next, try each advertised host with the listener's scheme and port.
        let at_host = |other: &Address| Address { host: other.host.clone(), ..member.endpoint };
        let advertised = member.clients.iter().cloned();
        let advertised = advertised.filter(|url| url.is_secure == member.endpoint.is_secure);
        let derived = member.clients.iter().chain(&member.peers).map(at_host);
        if let Some(endpoint) = advertised.chain(derived).find(is_usable) {
            member.endpoint = endpoint;
        }
    }
    members.sort_by_key(|member| !member.pod.is_ready());
    members
}
