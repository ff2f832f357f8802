//! Sorts a host's addresses by the rules of RFC 6724 that matter today, as Go does.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

pub(super) fn sort(addresses: &mut [SocketAddr]) {
    addresses.sort_by_cached_key(|to| Reverse(source_for(*to).map(|from| rank(from, to.ip()))));
}

/// The local address from which `to` is reached, if there is a route.
fn source_for(mut to: SocketAddr) -> Option<IpAddr> {
    to.set_port(9);
    // Connecting a UDP socket selects a route, and sends nothing.
    let socket = UdpSocket::bind(any_address_like(to)).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

pub(super) fn any_address_like(other: SocketAddr) -> SocketAddr {
    match other {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

/// Rules 2, 5, 6 and 8. The highest rank is the best.
fn rank(from: IpAddr, to: IpAddr) -> (bool, bool, u8, bool) {
    let (from, to) = (class(from), class(to));
    (from.is_local == to.is_local, from.precedence == to.precedence, to.precedence, to.is_local)
}

struct Class {
    is_local: bool,
    precedence: u8,
}

fn class(ip: IpAddr) -> Class {
    let (is_link_local, precedence) = match ip.to_canonical() {
        IpAddr::V6(ip) if ip.is_loopback() => (false, 50),
        IpAddr::V6(ip) if ip.is_unique_local() => (false, 3),
        IpAddr::V6(ip) => (ip.is_unicast_link_local(), 40),
        IpAddr::V4(ip) => (ip.is_link_local(), 35),
    };
    Class { is_local: is_link_local || ip.is_loopback(), precedence }
}

#[cfg(test)]
mod tests {
    #[test]
    fn ipv6_comes_first_only_from_a_matching_address() {
        let best_first = [
            ("::1", "::1"),
            ("2001:db8::1", "2001:db8::2"),
            ("127.0.0.1", "127.0.1.1"),
            ("10.0.0.1", "10.0.0.2"),
            ("fd00::1", "fd00::2"),
            ("fd00::1", "2001:db8::2"),
            ("fe80::1", "2001:db8::2"),
        ];
        let ranks = best_first.map(|(a, b)| super::rank(a.parse().unwrap(), b.parse().unwrap()));
        assert!(ranks.is_sorted_by(|better, worse| better > worse), "{ranks:?}");
    }
}
