//! Compares a member's URLs with the sockets that its settings open.

use std::net::{IpAddr, UdpSocket};

use quorate_input::split_list;
use quorate_net::{MemberUrl, is_loopback, lookup_host_blocking};
use serde::{Deserialize, Serialize};

use crate::examination::addresses::shares_network;
use crate::examination::fault::Fault;
use crate::examination::reasons::{Next, PORT};
use crate::examination::settings::Places;
use crate::installation::{Installation, port_holder};

pub const PEER_LISTENERS: &str = "listen-peer-urls";
pub const CLIENT_LISTENERS: &str = "listen-client-urls";

/// Each setting with etcd's default.
const SETTINGS: [(&str, &str); 4] = [
    (PEER_LISTENERS, "http://localhost:2380"),
    (CLIENT_LISTENERS, "http://localhost:2379"),
    ("listen-client-http-urls", ""),
    ("listen-metrics-urls", ""),
];

/// What a connection to one of a member's URLs meets while the member runs, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Socket {
    Own,
    /// An address of this host, which a container engine or a proxy may forward to the member.
    Forwarded,
    /// The member's socket, but with TLS on only one side.
    OtherScheme,
    /// An address of this host at which nothing listens.
    Closed,
    /// This host does not have that address. Only a connection shows whether it is forwarded here.
    Foreign,
}

impl Socket {
    /// Whether this host shows that the URL does not lead to the member.
    pub fn is_dead_end(self) -> bool {
        matches!(self, Self::OtherScheme | Self::Closed)
    }
}

/// Each listen URL with its setting.
pub(crate) fn all(member: &Installation) -> impl Iterator<Item = (&'static str, &str)> {
    SETTINGS.into_iter().flat_map(|(name, default)| {
        let list = Some(member.value(name)).filter(|list| !list.is_empty()).unwrap_or(default);
        split_list(list).map(move |url| (name, url))
    })
}

pub(crate) fn of<'a>(member: &'a Installation, setting: &str) -> Vec<&'a str> {
    all(member).filter(|(name, _)| *name == setting).map(|(_, url)| url).collect()
}

/// The address that a listen URL binds. `None` for every address.
fn bound_address(listener: &MemberUrl<'_>) -> Option<IpAddr> {
    if listener.host == "localhost" {
        return Some(quorate_net::loopback_address());
    }
    listener.ip().filter(|ip| !ip.is_unspecified())
}

/// What a connection to `url` meets, if it is meant for the listeners of `setting`.
pub(crate) fn socket_at(member: &Installation, setting: &str, url: &str) -> Socket {
    let wanted = MemberUrl::new(url);
    let Some((scheme, host, port)) = wanted.http_parts() else { return Socket::Forwarded };
    let resolved = lookup_host_blocking(host, 0).unwrap_or_default();
    let local = resolved.into_iter().filter(|address| UdpSocket::bind(address).is_ok());
    let local = Vec::from_iter(local.map(|address| address.ip()));
    if local.is_empty() {
        return Socket::Foreign;
    }
    if !shares_network(member) {
        return Socket::Forwarded;
    }
    let listeners = of(member, setting).into_iter().map(MemberUrl::new);
    let accepting = Vec::from_iter(listeners.filter(|listener| {
        let is_reached = |bound| local.iter().any(|ip| *ip == bound || ip.is_unspecified());
        listener.port == Some(port) && bound_address(listener).is_none_or(is_reached)
    }));
    // Debian maps a host's own name to 127.0.1.1, and other hosts resolve it differently.
    let is_own_name = !is_loopback(url) && local.iter().all(IpAddr::is_loopback);
    let has_holder = |ip: &IpAddr| port_holder(&std::net::SocketAddr::new(*ip, port).to_string());
    if accepting.iter().any(|listener| listener.scheme == Some(scheme)) {
        Socket::Own
    } else if !accepting.is_empty() {
        Socket::OtherScheme
    } else if is_own_name || local.iter().any(|ip| has_holder(ip).is_some()) {
        Socket::Forwarded
    } else {
        Socket::Closed
    }
}

/// The value of a listener setting that also accepts connections to `url`, in place of the listeners that are in its way
/// or were meant for it.
pub fn listening_at(listeners: &[String], url: &str) -> String {
    let wanted = MemberUrl::new(url);
    let added = quorate_net::listen_urls(&[url]);
    let is_wildcard = |listener: &MemberUrl<'_>| bound_address(listener).is_none();
    let mut kept = Vec::from_iter(listeners.iter().map(String::as_str));
    kept.retain(|listener| {
        let listener = MemberUrl::new(listener);
        let has_wildcard = is_wildcard(&listener) || is_wildcard(&MemberUrl::new(&added));
        listener.host != wanted.host && !(listener.port == wanted.port && has_wildcard)
    });
    kept.push(&added);
    kept.join(",")
}

/// Two listeners that cannot both be bound. The port is free again as soon as the server has failed.
pub(crate) fn overlap(member: &Installation) -> Option<Fault> {
    if !["", "false"].contains(&member.value("socket-reuse-port")) {
        return None;
    }
    let all = Vec::from_iter(all(member));
    let mut pairs =
        all.iter().enumerate().flat_map(|(at, one)| all[..at].iter().zip(std::iter::repeat(one)));
    let ((first, kept), (setting, url)) = pairs.find(|(one, other)| collide(**one, **other))?;
    let places = Places::of(member);
    let name = |setting: &str| places.get(setting).form.name(setting);
    let fix = if first == setting {
        let is_covered = bound_address(&MemberUrl::new(url)).is_some();
        let redundant = if is_covered { url } else { kept };
        let mut rest = of(member, setting);
        rest.retain(|listener| listener != redundant);
        places.edits(&[(setting, rest.join(","))])
    } else {
        format!(
            "Give one of the two another port, in {}. Clients usually have 2379, peers 2380, and metrics 2381.",
            places.get(setting).text
        )
    };
    let fault = Fault::of(&PORT)
        .cause("two of its listen URLs need the same port")
        .evidence(format!("{} has {kept}, and {} has {url}", name(first), name(setting)));
    Some(Fault { next: Next::Edit((*setting).to_owned()), ..fault.fix(fix) })
}

fn collide((first, one): (&str, &str), (second, other): (&str, &str)) -> bool {
    let one = MemberUrl::new(one);
    let other = MemberUrl::new(other);
    // One client socket serves both HTTP and HTTPS.
    let is_shared = first == CLIENT_LISTENERS && second == first && one.address == other.address;
    let is_repeated = first == second && one == other;
    let has_same_address = match (bound_address(&one), bound_address(&other)) {
        (Some(one), Some(other)) => one == other,
        _ => true,
    };
    let is_tcp = one.http_parts().is_some() && other.http_parts().is_some();
    let has_same_port = one.port == other.port && one.port != Some(0);
    is_tcp && has_same_port && has_same_address && !is_shared && !is_repeated
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examination::samples::member;

    /// All of 127.0.0.0/8 is local, and 192.0.2.0/24 is reserved.
    #[test]
    fn a_url_meets_the_socket_that_the_settings_open() {
        for (listener, url, expected) in [
            ("http://127.0.0.7:9", "http://127.0.0.7:9", Socket::Own),
            ("http://0.0.0.0:9", "http://127.0.0.7:9", Socket::Own),
            ("http://localhost:9", "http://0.0.0.0:9", Socket::Own),
            ("https://0.0.0.0:9", "http://127.0.0.7:9", Socket::OtherScheme),
            ("http://127.0.0.8:9", "http://127.0.0.7:9", Socket::Closed),
            ("http://127.0.0.7:13", "http://127.0.0.7:9", Socket::Closed),
            ("http://0.0.0.0:9", "http://192.0.2.1:9", Socket::Foreign),
        ] {
            let member = member(&[(PEER_LISTENERS, listener)]);
            assert_eq!(socket_at(&member, PEER_LISTENERS, url), expected, "{url} at {listener}");
        }
    }

    #[test]
    fn a_proxy_on_this_host_may_forward_a_url() {
        let proxy = std::net::TcpListener::bind("127.0.0.7:0").unwrap();
        let url = format!("http://{}", proxy.local_addr().unwrap());
        assert_eq!(socket_at(&member(&[]), PEER_LISTENERS, &url), Socket::Forwarded);
    }

    #[test]
    fn listeners_that_need_one_port_are_found() {
        for (clients, fix) in [
            ("http://0.0.0.0:2379,http://127.0.0.1:2379", Some("urls=http://0.0.0.0:2379 in")),
            ("http://localhost:2379,http://0.0.0.0:2379", Some("urls=http://0.0.0.0:2379 in")),
            ("http://0.0.0.0:2380", Some("another port")),
            ("http://10.0.0.1:2379,https://10.0.0.1:2379,http://localhost:2379", None),
        ] {
            let found = overlap(&member(&[(CLIENT_LISTENERS, clients)])).map(|fault| fault.fix);
            assert_eq!(found.is_some(), fix.is_some(), "{clients}");
            assert!(found.unwrap_or_default().contains(fix.unwrap_or_default()), "{clients}");
        }
    }

    #[test]
    fn a_proposed_listener_does_not_overlap_the_others() {
        for (listeners, url, expected) in [
            ("http://127.0.0.1:1", "http://10.0.0.1:1", "http://127.0.0.1:1,http://10.0.0.1:1"),
            ("http://10.0.0.1:2", "http://10.0.0.1:1", "http://10.0.0.1:1"),
            ("http://127.0.0.1:1", "http://cp1:1", "http://0.0.0.0:1"),
        ] {
            let proposed = listening_at(&[listeners.to_owned()], url);
            assert_eq!(proposed, expected);
            assert_eq!(overlap(&member(&[(CLIENT_LISTENERS, &proposed)])), None);
        }
    }
}
