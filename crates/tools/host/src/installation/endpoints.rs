//! Turns the URLs that a server listens on into URLs that a client on this host can dial.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use quorate_net::{CertificateInfo, MemberUrl};
use url::Url;

use crate::installation::candidate::Candidate;
use crate::installation::host::Host;

/// The network that the server's addresses belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Network {
    Host,
    /// A container's network, where loopback is not this host's.
    Separate {
        /// Container ports, with the host address that forwards to each.
        published: Vec<(u16, SocketAddr)>,
        /// The container's own IP address.
        address: Option<IpAddr>,
    },
}

/// One URL per listener, best first.
pub(crate) fn reachable(
    host: &Host,
    member: &Candidate,
    listening: &[String],
    advertised: &[String],
    certificate: Option<&CertificateInfo>,
) -> Vec<String> {
    let advertised: Vec<_> = advertised.iter().filter_map(|url| Address::parse(url)).collect();
    let passes_tls_check = |address: &Address| {
        !address.is_tls || certificate.is_none_or(|served| served.is_valid_for(&address.host))
    };
    let mut found = Vec::new();
    for listener in listening.iter().filter_map(|url| Address::parse(url)) {
        let routes = routes(&listener, &advertised, &member.network);
        found.extend(
            routes.iter().find(|route| passes_tls_check(route)).or(routes.first()).cloned(),
        );
    }
    // TLS comes first because the tools reuse the credentials for the other members.
    found.sort_by_key(|address| {
        (!passes_tls_check(address), !address.is_tls, !address.is_loopback())
    });
    let sockets = listening.iter().map(|url| MemberUrl::new(url)).filter(MemberUrl::is_unix);
    let sockets = sockets.filter_map(|url| {
        Some(format!("{}://{}", url.scheme?, member.launch.host_path(host, url.address).display()))
    });
    let mut urls = Vec::new();
    for url in found.iter().map(Address::url).chain(sockets) {
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls
}

/// The addresses on this host at which the listeners accept connections from other hosts.
pub(crate) fn exposed(listening: &[String], network: &Network) -> Vec<String> {
    let listeners = listening.iter().filter_map(|url| Address::parse(url));
    let on_host = listeners.filter(|listener| !listener.is_loopback()).flat_map(|listener| {
        let Network::Separate { published, .. } = network else { return vec![listener] };
        let forwarded = published.iter().filter(|(port, _)| *port == listener.port);
        forwarded
            .map(|(_, to)| Address { host: url_host(to.ip()), port: to.port(), ..listener })
            .collect()
    });
    let mut urls = Vec::from_iter(
        on_host.filter(|address| !address.is_loopback()).map(|address| address.url()),
    );
    urls.sort();
    urls.dedup();
    urls
}

/// Where other members reach a member that has no `--initial-advertise-peer-urls`.
///
/// Operators remove that flag after the first start, and k3s omits it, so etcd's default would be wrong.
pub(crate) fn peer_urls(listening: &[String], advertised_to_clients: &[String]) -> Vec<String> {
    let parse = |urls: &[String]| Vec::from_iter(urls.iter().filter_map(|url| Address::parse(url)));
    let (listeners, advertised) = (parse(listening), parse(advertised_to_clients));
    if listeners.iter().any(Address::is_remote) {
        return listeners.iter().filter(|address| address.is_remote()).map(Address::url).collect();
    }
    let Some(wildcard) = listeners.iter().find(|address| !address.is_loopback()) else {
        return listening.to_vec();
    };
    let own = advertised.into_iter().find(Address::is_remote);
    Vec::from_iter(own.map(|own| Address { host: own.host, ..*wildcard }.url()))
}

/// The addresses that lead to a listener, most direct first. The later ones matter if the certificate names only them.
fn routes(listener: &Address, advertised: &[Address], network: &Network) -> Vec<Address> {
    let at = |host: &str, port| Address { is_tls: listener.is_tls, host: host.to_owned(), port };
    let spellings = |ip: IpAddr, port| match ip {
        // Go listens on both address families, whichever wildcard is given. The certificate of `--auto-tls` names only the
        // wildcard, which Linux connects to loopback.
        _ if ip.is_unspecified() => {
            let loopback = url_host(quorate_net::loopback_address());
            [loopback.as_str(), "localhost", "0.0.0.0"].map(|host| at(host, port)).to_vec()
        }
        _ if ip == Ipv4Addr::LOCALHOST => vec![at("127.0.0.1", port), at("localhost", port)],
        _ if ip == Ipv6Addr::LOCALHOST => vec![at("[::1]", port), at("localhost", port)],
        _ => vec![at(&url_host(ip), port)],
    };
    let mut routes = match (network, listener.ip()) {
        (Network::Host, Some(ip)) => spellings(ip, listener.port),
        (Network::Host, None) if listener.is_loopback() => {
            spellings(quorate_net::loopback_address(), listener.port)
        }
        (Network::Host, None) => vec![listener.clone()],
        (Network::Separate { .. }, _) if listener.is_loopback() => return Vec::new(),
        (Network::Separate { published, address }, ip) => {
            let forwarded = published.iter().filter(|(port, _)| *port == listener.port);
            let own = ip.filter(|ip| !ip.is_unspecified()).or(*address);
            let direct = own.into_iter().flat_map(|ip| spellings(ip, listener.port));
            forwarded.flat_map(|(_, to)| spellings(to.ip(), to.port())).chain(direct).collect()
        }
    };
    if !listener.is_loopback() {
        let is_this_listener = |other: &&Address| {
            (other.is_tls, other.port) == (listener.is_tls, listener.port) && other.is_remote()
        };
        routes.extend(advertised.iter().filter(is_this_listener).cloned());
    }
    routes
}

fn url_host(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

#[derive(Clone)]
struct Address {
    is_tls: bool,
    /// An IPv6 address has brackets.
    host: String,
    port: u16,
}

impl Address {
    fn parse(text: &str) -> Option<Address> {
        // An empty host means every address.
        let url = Url::parse(&text.replace("://:", "://0.0.0.0:")).ok()?;
        matches!(url.scheme(), "http" | "https").then_some(())?;
        Some(Address {
            is_tls: url.scheme() == "https",
            host: url.host_str()?.to_owned(),
            port: url.port_or_known_default()?,
        })
    }

    fn ip(&self) -> Option<IpAddr> {
        MemberUrl::new(&self.host).ip()
    }

    fn is_loopback(&self) -> bool {
        quorate_net::is_loopback(&self.host)
    }

    /// Whether another host could dial it.
    fn is_remote(&self) -> bool {
        !self.is_loopback() && self.ip().is_none_or(|ip| !ip.is_unspecified())
    }

    fn url(&self) -> String {
        format!("{}://{}:{}", if self.is_tls { "https" } else { "http" }, self.host, self.port)
    }
}
