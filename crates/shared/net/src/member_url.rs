//! Parses a member's client or peer URL, and derives its listen URLs and its client URL after a move.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// The parts of a URL, or of an endpoint such as `10.0.0.1:2379`.
///
/// It borrows the text and validates nothing: etcd derives member IDs from URLs as they were written, and a damaged
/// configuration must still be reported on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberUrl<'a> {
    pub scheme: Option<&'a str>,
    /// `host:port` without credentials, or the path of a Unix socket.
    pub address: &'a str,
    /// An IPv6 address keeps its brackets.
    pub host: &'a str,
    pub port: Option<u16>,
    /// Empty, or starts with `/`.
    pub path: &'a str,
}

impl<'a> MemberUrl<'a> {
    pub fn new(text: &'a str) -> Self {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) => (Some(scheme), rest),
            None => (None, text),
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let address = authority.rsplit('@').next().unwrap_or(authority);
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !address.ends_with(']') => (host, port.parse().ok()),
            _ => (address, None),
        };
        let url = Self { scheme, address, host, port, path };
        if url.is_unix() { Self { address: rest, path: "", ..url } } else { url }
    }

    pub fn is_tls(&self) -> bool {
        matches!(self.scheme, Some("https" | "unixs"))
    }

    pub fn is_unix(&self) -> bool {
        matches!(self.scheme, Some("unix" | "unixs"))
    }

    /// Scheme, host and port, if this is a complete `http` or `https` URL.
    pub fn http_parts(&self) -> Option<(&'a str, &'a str, u16)> {
        let scheme = self.scheme.filter(|scheme| matches!(*scheme, "http" | "https"))?;
        Some((scheme, self.host, self.port?))
    }

    /// `None` for a host name.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.trim_matches(['[', ']']).parse().ok()
    }
}

pub fn host_of(url: &str) -> &str {
    MemberUrl::new(url).host
}

pub fn is_loopback(url: &str) -> bool {
    let url = MemberUrl::new(url);
    url.host == "localhost" || url.ip().is_some_and(|ip| ip.is_loopback())
}

/// Whether the URL names every address of its host, as `0.0.0.0` does.
pub fn is_wildcard(url: &str) -> bool {
    MemberUrl::new(url).ip().is_some_and(|ip| ip.is_unspecified())
}

/// A loopback or wildcard address does not identify a host.
pub fn is_on_every_host(url: &str) -> bool {
    is_loopback(url) || is_wildcard(url)
}

/// Whether the URL names an address of this host. Only those can be bound.
pub fn is_local(url: &str) -> bool {
    let addresses = crate::lookup_host_blocking(host_of(url), 0);
    addresses.into_iter().flatten().any(|address| UdpSocket::bind(address).is_ok())
}

/// `127.0.0.1`, or `::1` on a host that has only that.
pub fn loopback_address() -> IpAddr {
    let both: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    both.into_iter().find(|ip| UdpSocket::bind((*ip, 0)).is_ok()).unwrap_or(both[0])
}

/// This host's address on its default route. IPv4 is preferred.
pub fn default_route_address() -> Option<IpAddr> {
    // The destinations are reserved for documentation, so only a default route matches them.
    let routes = [("0.0.0.0:0", "192.0.2.1:9"), ("[::]:0", "[2001:db8::1]:9")];
    routes.into_iter().find_map(|(any, destination)| {
        // Connecting a UDP socket selects a route, and sends nothing.
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(destination).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
    })
}

/// The comma-separated listen URLs for a member's advertised URLs. etcd binds only to IP addresses and `localhost`. A
/// host name may resolve differently on its own host, so it becomes `0.0.0.0`.
pub fn listen_urls<S: AsRef<str>>(advertised: &[S]) -> String {
    let parsed = advertised.iter().map(|url| MemberUrl::new(url.as_ref()));
    let with_host_name = parsed.filter(|url| url.host != "localhost" && url.ip().is_none());
    let wildcard_ports: Vec<_> =
        with_host_name.filter_map(|url| Some(url.http_parts()?.2)).collect();
    let mut urls = Vec::new();
    for url in advertised.iter().map(S::as_ref) {
        let parts = MemberUrl::new(url).http_parts();
        let url = match parts.filter(|(_, _, port)| wildcard_ports.contains(port)) {
            Some((scheme, _, port)) => format!("{scheme}://0.0.0.0:{port}"),
            None => url.to_owned(),
        };
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls.join(",")
}

/// The client URL of a member whose peer URLs change from `old` to `new`. `None` if it has moved and the URL cannot be derived.
pub fn moved_client_url(client_url: &str, old: &[String], new: &[String]) -> Option<String> {
    fn hosts(urls: &[String]) -> Vec<&str> {
        urls.iter().filter_map(|url| Some(MemberUrl::new(url).http_parts()?.1)).collect()
    }
    let (old, new) = (hosts(old), hosts(new));
    let parts = MemberUrl::new(client_url).http_parts();
    let (Some((scheme, host, port)), Some(new_host)) = (parts, new.first()) else {
        return Some(client_url.to_owned());
    };
    if old.contains(&host) && !new.contains(&host) {
        return Some(format!("{scheme}://{new_host}:{port}"));
    }
    let has_stayed = new.iter().any(|new| *new == host || old.contains(new));
    (is_loopback(client_url) || has_stayed).then(|| client_url.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_endpoints_are_split() {
        let parts = |text| {
            let url = MemberUrl::new(text);
            (url.scheme, url.address, url.host, url.port, url.path)
        };
        assert_eq!(parts("https://u:p@a:1/b"), (Some("https"), "a:1", "a", Some(1), "/b"));
        assert_eq!(parts("[::1]:2379"), (None, "[::1]:2379", "[::1]", Some(2379), ""));
        assert_eq!(parts("http://[::1]"), (Some("http"), "[::1]", "[::1]", None, ""));
        assert_eq!(parts("unix:///run/etcd"), (Some("unix"), "/run/etcd", "", None, ""));
    }

    #[test]
    fn only_loopback_is_loopback() {
        for url in ["http://localhost:1/", "127.0.0.2:2379", "https://[::1]", "https://[::1]:1"] {
            assert!(is_loopback(url), "{url}");
        }
        for url in ["http://localhost-2.example:1", "http://127.example:1", "http://[fd00::1]:1"] {
            assert!(!is_loopback(url), "{url}");
        }
    }

    #[test]
    fn host_names_are_not_listened_on() {
        assert_eq!(listen_urls(&["https://cp1.example:2380"]), "https://0.0.0.0:2380");
        assert_eq!(listen_urls(&["http://a:1", "http://10.0.0.1:1"]), "http://0.0.0.0:1");
        for kept in ["http://10.0.0.1:1", "http://[::1]:1", "http://localhost:1", "unix://a:1"] {
            assert_eq!(listen_urls(&[kept]), kept);
        }
    }

    #[test]
    fn a_client_url_follows_its_host() {
        let moved = |client, new: &str| {
            moved_client_url(client, &["http://old:2380".to_owned()], &[new.to_owned()])
        };
        let url = |text: &str| Some(text.to_owned());
        assert_eq!(moved("https://old:2379", "http://new:2380"), url("https://new:2379"));
        assert_eq!(moved("http://front:2379", "http://old:9"), url("http://front:2379"));
        assert_eq!(moved("http://127.0.0.1:2379", "http://new:2380"), url("http://127.0.0.1:2379"));
        assert_eq!(moved("http://front:2379", "http://new:2380"), None);
    }
}
