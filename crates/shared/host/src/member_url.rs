//! What a member's URLs say about its host, and the URLs that follow from them.

use std::net::{IpAddr, ToSocketAddrs, UdpSocket};

/// Scheme, host and port. `None` for a Unix socket.
fn split(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, address) = url.trim_end_matches('/').split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    scheme.starts_with("http").then_some((scheme, host, port))
}

fn ip(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// The scheme, the port and the path are optional. An IPv6 address keeps its brackets.
pub fn host_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let address = rest.split('/').next().unwrap_or(rest);
    address.rsplit_once(':').filter(|_| !address.ends_with(']')).map_or(address, |(host, _)| host)
}

pub fn is_loopback(url: &str) -> bool {
    host_of(url) == "localhost" || ip(host_of(url)).is_some_and(|ip| ip.is_loopback())
}

/// Whether the URL names an address of this host. Only those can be bound.
pub fn is_local(url: &str) -> bool {
    let addresses = format!("{}:0", host_of(url)).to_socket_addrs();
    addresses.into_iter().flatten().any(|address| UdpSocket::bind(address).is_ok())
}

/// etcd binds only to IP addresses and `localhost`. A host name may resolve differently on its own host, so it becomes `0.0.0.0`.
pub fn listen_urls<S: AsRef<str>>(advertised: &[S]) -> String {
    let parts = || advertised.iter().map(|url| (url.as_ref(), split(url.as_ref())));
    let named = parts().filter_map(|(_, parts)| parts);
    let named = named.filter(|(_, host, _)| *host != "localhost" && ip(host).is_none());
    let wildcard_ports: Vec<_> = named.map(|(_, _, port)| port).collect();
    let mut urls = Vec::new();
    for (url, parts) in parts() {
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
        urls.iter().filter_map(|url| Some(split(url)?.1)).collect()
    }
    let (old, new) = (hosts(old), hosts(new));
    let (Some((scheme, host, port)), Some(new_host)) = (split(client_url), new.first()) else {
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
