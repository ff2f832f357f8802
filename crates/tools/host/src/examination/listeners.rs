//! Compares a member's URLs with the sockets that its settings open.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use quorate_input::split_list;
use quorate_net::{MemberUrl, block_on, is_loopback, lookup_host_within};
use serde::{Deserialize, Serialize};

use crate::examination::addresses::shares_network;
use crate::examination::edits;
use crate::examination::fault::Fault;
use crate::examination::reasons::{Next, PORT};
use crate::examination::settings::Places;
use crate::installation::{Installation, Setting, SettingSource, port_holder};

pub const PEER_LISTENERS: &str = "listen-peer-urls";
pub const CLIENT_LISTENERS: &str = "listen-client-urls";

/// A member is examined during outages, which may include DNS.
const LOOKUP_LIMIT: Duration = Duration::from_secs(1);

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
    /// It may lead to the member, through a container engine, a proxy or another host's resolver.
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

pub(crate) fn is_host_name(url: &MemberUrl<'_>) -> bool {
    url.ip().is_none() && !["", "localhost"].contains(&url.host)
}

/// The addresses of this host that `host` stands for. `None` if the resolver does not respond.
fn local_addresses(host: &str) -> Option<Vec<IpAddr>> {
    let began = Instant::now();
    let resolved = match block_on(lookup_host_within(host, 0, LOOKUP_LIMIT)) {
        Err(_) if began.elapsed() >= LOOKUP_LIMIT => return None,
        resolved => resolved.unwrap_or_default(),
    };
    let local = resolved.into_iter().filter(|address| UdpSocket::bind(address).is_ok());
    Some(local.map(|address| address.ip()).collect())
}

/// What a connection to `url` meets, if it is meant for the listeners of `setting`.
pub(crate) fn socket_at(member: &Installation, setting: &str, url: &str) -> Socket {
    let wanted = MemberUrl::new(url);
    let Some((scheme, host, port)) = wanted.http_parts() else { return Socket::Forwarded };
    let Some(local) = local_addresses(host) else { return Socket::Forwarded };
    if local.is_empty() {
        return Socket::Foreign;
    }
    if !shares_network(member) {
        return Socket::Forwarded;
    }
    let mut listeners = Vec::from_iter(of(member, setting).into_iter().map(MemberUrl::new));
    listeners.retain(|listener| listener.port == Some(port));
    // Other hosts may resolve a name to another address. Debian maps a host's own name to 127.0.1.1.
    let may_lead_elsewhere = is_host_name(&wanted)
        && (local.iter().all(IpAddr::is_loopback)
            || listeners.iter().any(|it| !is_loopback(it.host)));
    let is_reached = |bound| local.iter().any(|ip| *ip == bound || ip.is_unspecified());
    listeners.retain(|listener| bound_address(listener).is_none_or(is_reached));
    let is_held = |ip: &IpAddr| port_holder(&SocketAddr::new(*ip, port).to_string()).is_some();
    if listeners.iter().any(|listener| listener.scheme == Some(scheme)) {
        Socket::Own
    } else if !listeners.is_empty() {
        Socket::OtherScheme
    } else if may_lead_elsewhere || local.iter().any(is_held) {
        Socket::Forwarded
    } else {
        Socket::Closed
    }
}

/// The advice that makes the member listen at `url`, with whatever else its next start would then need.
pub(crate) fn advice_to_listen(
    member: &Installation,
    setting: &'static str,
    url: &str,
) -> Option<String> {
    let (scheme, host, port) = MemberUrl::new(url).http_parts()?;
    let address = SocketAddr::new(*local_addresses(host)?.first()?, port);
    let added = format!("{scheme}://{address}");
    let mut kept = of(member, setting);
    kept.retain(|listener| {
        // Peers dial only the registered URL, but clients may use any listener.
        let is_mistyped =
            setting == PEER_LISTENERS && MemberUrl::new(listener).ip() == Some(address.ip());
        !is_mistyped && !collide((setting, listener), (setting, &added))
    });
    kept.push(&added);
    let value = kept.join(",");
    let mut edited = member.clone();
    let source = SettingSource::Flag { file: None };
    edited.settings.insert(setting.to_owned(), Setting { value: value.clone(), source });
    let obstacles =
        edits::invalid(&edited, |name| name == setting).into_iter().map(|fault| fault.fix);
    let advice = [Places::of(member).edits(&[(setting, value)])].into_iter().chain(obstacles);
    Some(Vec::from_iter(advice).join(" "))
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
    let is_tcp = [one, other].iter().all(|url| url.http_parts().is_some() && !is_host_name(url));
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
            ("http://cp1:2379,http://127.0.0.1:2379", None),
            ("http://10.0.0.1:2379,https://10.0.0.1:2379,http://localhost:2379", None),
        ] {
            let found = overlap(&member(&[(CLIENT_LISTENERS, clients)])).map(|fault| fault.fix);
            assert_eq!(found.is_some(), fix.is_some(), "{clients}");
            assert!(found.unwrap_or_default().contains(fix.unwrap_or_default()), "{clients}");
        }
    }

    #[test]
    fn a_proposed_listener_is_checked_with_the_other_settings() {
        for (setting, listeners, url, parts) in [
            (
                CLIENT_LISTENERS,
                "http://127.0.0.7:13",
                "http://127.0.0.7:9",
                &["=http://127.0.0.7:13,http://127.0.0.7:9 "][..],
            ),
            (
                PEER_LISTENERS,
                "http://127.0.0.7:13",
                "http://127.0.0.7:9",
                &["=http://127.0.0.7:9 "],
            ),
            (
                PEER_LISTENERS,
                "http://0.0.0.0:9",
                "https://127.0.0.7:9",
                &["=https://127.0.0.7:9 ", "--peer-cert-file"],
            ),
        ] {
            let advice = advice_to_listen(&member(&[(setting, listeners)]), setting, url).unwrap();
            assert!(parts.iter().all(|part| advice.contains(part)), "{advice}");
        }
    }
}
