//! Finds out who listens at an endpoint. Any user can bind a member's port while it is free.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use quorate_net::MemberUrl;
use url::Url;

use crate::installation::detection::detect_with_ephemeral;
use crate::installation::host::{Host, file_name};
use crate::installation::installed::Installation;
use crate::installation::sources::{program_name, services};

/// `TCP_LISTEN` in /proc/net/tcp.
const LISTENING: &str = "0A";

/// A listening socket of an account that root does not trust.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a process of the ordinary user {user} listens at {endpoint}")]
pub struct UntrustedListener {
    pub endpoint: String,
    /// The account's name, or else its ID.
    pub user: String,
}

/// Checks an endpoint on this host. The accounts that run `members` are trusted too.
///
/// Returns `None` unless the caller is root, because only root can detect every member's account.
pub fn untrusted_listener(endpoint: &str, members: &[Installation]) -> Option<UntrustedListener> {
    let host = Host::current();
    let uid = listener_at(&host, endpoint).filter(|_| host.is_caller_root())?;
    let is_trusted =
        host.trusts(uid, None) || members.iter().any(|member| host.trusts(uid, member.owner));
    (!is_trusted)
        .then(|| UntrustedListener { endpoint: endpoint.to_owned(), user: host.user_name(uid) })
}

/// The account that listens at a stopped member's endpoint. It may run another server, or a tunnel to another cluster.
///
/// Returns `None` if other users' processes are hidden from the caller, because the member may be running after all.
pub fn foreign_listener(endpoint: &str, member: &Installation) -> Option<String> {
    let host = Host::current();
    let is_stopped = member.pid.is_none() && host.exists(&host.path("/proc/1/status"));
    let uid = listener_at(&host, endpoint).filter(|_| is_stopped)?;
    foreign_holder(endpoint, member).map(|_| host.user_name(uid))
}

/// Like [`port_holder`], for a member that was stopped when it was detected. In a crash loop, it may have started since.
pub fn foreign_holder(url: &str, member: &Installation) -> Option<PortHolder> {
    let holder = port_holder(url)?;
    let has_port = |now: &Installation| {
        // The engine listens for a container that has its own network.
        let is_published = now.container.as_ref().is_some_and(|own| own.has_own_network);
        (&now.control, &now.name) == (&member.control, &member.name)
            && now.pid.is_some_and(|pid| {
                is_published || holder.process.as_ref().is_none_or(|(other, _)| *other == pid)
            })
    };
    let is_own = detect_with_ephemeral().installations.iter().any(has_port);
    // An attempt that this detection has missed has ended, and its socket with it.
    port_holder(url).filter(|now| !is_own && now.socket == holder.socket)
}

/// Whatever keeps a server from binding a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortHolder {
    /// The account's name, or else its ID.
    pub user: String,
    /// The ID and the program. Only root can see another user's process.
    pub process: Option<(u32, String)>,
    pub unit: Option<String>,
    socket: String,
}

/// Finds a socket that conflicts with a listen URL of this host.
pub fn port_holder(url: &str) -> Option<PortHolder> {
    let host = Host::current();
    let wanted = local_address(url)?;
    let table = socket_table(&host);
    // Go binds both address families for either wildcard.
    let socket = listeners(&table).find(|socket| {
        socket.accepts(wanted)
            || (wanted.ip().is_unspecified() && socket.bound.port() == wanted.port())
    })?;
    let link = format!("socket:[{}]", socket.inode);
    let dir = host.list(&host.path("/proc")).unwrap_or_default().into_iter().find(|dir| {
        let mut descriptors = std::fs::read_dir(dir.join("fd")).into_iter().flatten().flatten();
        descriptors.any(|entry| entry.path().read_link().is_ok_and(|to| to.as_os_str() == &*link))
    });
    let cgroups = dir.as_ref().and_then(|dir| std::fs::read_to_string(dir.join("cgroup")).ok());
    Some(PortHolder {
        user: host.user_name(socket.uid),
        process: dir.and_then(|dir| file_name(&dir).parse().ok().zip(program_name(&dir))),
        unit: cgroups.and_then(|cgroups| services(&cgroups).next().map(str::to_owned)),
        socket: link,
    })
}

fn listener_at(host: &Host, endpoint: &str) -> Option<u32> {
    listener_uid(&socket_table(host), local_address(endpoint)?)
}

fn socket_table(host: &Host) -> String {
    let read = |file| std::fs::read_to_string(host.path(file)).unwrap_or_default();
    read("/proc/net/tcp") + &read("/proc/net/tcp6")
}

/// `None` for another host's address, and for a name other than `localhost`.
fn local_address(endpoint: &str) -> Option<SocketAddr> {
    // `Url` normalises other spellings of a host, such as `LOCALHOST` and `127.1`.
    let url = Url::parse(&format!("http://{}", MemberUrl::new(endpoint).address)).ok()?;
    let ip = match url.host_str()? {
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        host => MemberUrl::new(host).ip()?,
    };
    // Only this host's addresses can be bound.
    UdpSocket::bind((ip, 0)).ok()?;
    Some(SocketAddr::new(ip, url.port_or_known_default()?))
}

/// A listening socket.
struct Socket<'a> {
    bound: SocketAddr,
    uid: u32,
    inode: &'a str,
}

impl Socket<'_> {
    fn accepts(&self, address: SocketAddr) -> bool {
        let bound = self.bound;
        let is_wildcard = bound.ip().is_unspecified() && (bound.is_ipv6() || address.is_ipv4());
        bound.port() == address.port() && (is_wildcard || bound.ip() == address.ip())
    }
}

fn listeners(table: &str) -> impl Iterator<Item = Socket<'_>> {
    table.lines().filter_map(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let bound = parse_address(fields.get(1)?).filter(|_| fields.get(3) == Some(&LISTENING))?;
        let inode = fields.get(9).copied().unwrap_or_default();
        Some(Socket { bound, uid: fields.get(7)?.parse().ok()?, inode })
    })
}

/// The owner of the socket that would accept a connection. Linux prefers an exact address to a wildcard, and IPv4 to IPv6.
fn listener_uid(table: &str, address: SocketAddr) -> Option<u32> {
    let accepting = listeners(table).filter(|socket| socket.accepts(address));
    let best =
        accepting.min_by_key(|Socket { bound, .. }| (bound.ip().is_unspecified(), bound.is_ipv6()));
    best.map(|socket| socket.uid)
}

/// The kernel prints an address as 32-bit words in the host's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_listener_counts() {
        let rows = [
            ("0100007F:094B", "01", 1),
            ("0100007F:094C", LISTENING, 2),
            ("00000000000000000000000000000000:094B", LISTENING, 3),
            ("00000000:094B", LISTENING, 4),
            ("0000000000000000FFFF00000100007F:094B", LISTENING, 5),
        ];
        let rows =
            rows.map(|(bound, state, uid)| format!("0: {bound} 0:0 {state} 0:0 0:0 0 {uid}"));
        let uid = |n_rows: usize, address: &str| {
            listener_uid(&rows[..n_rows].join("\n"), address.parse().unwrap())
        };
        let found = [2, 3, 4, 5].map(|n_rows| uid(n_rows, "127.0.0.1:2379"));
        assert_eq!(found, [None, Some(3), Some(4), Some(5)]);
        assert_eq!(uid(5, "[::1]:2379"), Some(3));
    }
}
