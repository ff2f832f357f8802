//! The addresses that need no query: literal ones, and those in `/etc/hosts`.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::str::SplitWhitespace;

/// Parses an IP address, which may have an IPv6 zone.
#[expect(clippy::disallowed_methods, reason = "it only looks up the interface")]
pub(super) fn literal(text: &str, port: u16) -> Option<SocketAddr> {
    match text.split_once('%') {
        None => Some(SocketAddr::new(text.parse().ok()?, port)),
        Some((ip, _)) => {
            ip.parse::<Ipv6Addr>().ok()?;
            (text, port).to_socket_addrs().ok()?.next()
        }
    }
}

/// The text of a hosts file.
#[derive(Default)]
pub(super) struct Hosts(pub String);

impl Hosts {
    pub fn addresses(&self, host: &str, port: u16) -> Vec<SocketAddr> {
        let is_host = |name| without_root(name).eq_ignore_ascii_case(without_root(host));
        let entries = self.entries().filter(|(_, names)| names.clone().any(is_host));
        entries.filter_map(|(address, _)| literal(address, port)).collect()
    }

    pub fn names(&self, ip: IpAddr) -> Vec<String> {
        let entries = self.entries().filter(|(address, _)| address.parse() == Ok(ip));
        entries.flat_map(|(_, names)| names).map(|name| without_root(name).to_owned()).collect()
    }

    fn entries(&self) -> impl Iterator<Item = (&str, SplitWhitespace<'_>)> {
        self.0.lines().filter_map(|line| {
            let mut words = line.split('#').next()?.split_whitespace();
            Some((words.next()?, words))
        })
    }
}

pub(super) fn without_root(name: &str) -> &str {
    name.strip_suffix('.').unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_in_any_case_and_on_every_line() {
        let hosts = Hosts("10.0.0.1\tM1.Corp. m1#old\r\n#10.0.0.2 m1\nbad m1\n::1 m1\n".into());
        let found = |host| format!("{:?}", hosts.addresses(host, 1));
        assert_eq!(found("m1.corp"), "[10.0.0.1:1]");
        assert_eq!(found("M1."), "[10.0.0.1:1, [::1]:1]");
        assert_eq!(found("old"), "[]");
        assert_eq!(hosts.names([10, 0, 0, 1].into()), ["M1.Corp", "m1"]);
    }
}
