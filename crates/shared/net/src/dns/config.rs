//! Reads `resolv.conf` and `nsswitch.conf`. Like Go, it skips what it does not understand, and has defaults for a missing file.
//!
//! Source: `go:src/net/dnsconfig_unix.go`, `go:src/net/conf.go`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::rr::Name;

use super::hosts::literal;

const PORT: u16 = 53;
const SERVERS_MAX: usize = 3;
const NDOTS_MAX: usize = 15;

#[derive(Debug, PartialEq)]
pub(super) struct Config {
    /// Never empty.
    pub servers: Vec<SocketAddr>,
    search: Vec<String>,
    ndots: usize,
    /// For one query to one server.
    pub timeout: Duration,
    pub attempts: usize,
    pub rotates: bool,
    /// Whether the AAAA query waits for the response to the A query.
    pub is_sequential: bool,
    pub uses_tcp: bool,
}

impl Config {
    pub fn of_system() -> Config {
        Config::parse(&read("/etc/resolv.conf"), read("/proc/sys/kernel/hostname").trim())
    }

    pub fn parse(resolv_conf: &str, host_name: &str) -> Config {
        let mut config = Config {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
            rotates: false,
            is_sequential: false,
            uses_tcp: false,
        };
        for line in resolv_conf.lines() {
            let words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
            match Vec::from_iter(words).as_slice() {
                ["nameserver", address, ..] => config.servers.extend(literal(address, PORT)),
                ["domain", domain, ..] => config.set_search(&[domain]),
                ["search", domains @ ..] => config.set_search(domains),
                ["options", options @ ..] => options.iter().for_each(|it| config.set_option(it)),
                _ => {}
            }
        }
        config.servers.truncate(SERVERS_MAX);
        if config.servers.is_empty() {
            let local: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            config.servers.extend(local.map(|ip| SocketAddr::new(ip, PORT)));
        }
        if let Some((_, domain)) = host_name.split_once('.').filter(|_| config.search.is_empty()) {
            config.set_search(&[domain]);
        }
        config
    }

    fn set_search(&mut self, domains: &[&str]) {
        let domains = domains.iter().map(|domain| domain.trim_end_matches('.').to_owned());
        self.search = domains.filter(|domain| !domain.is_empty()).collect();
    }

    fn set_option(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        let digits = value.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
        let number = digits.parse::<u16>().unwrap_or(0);
        match name {
            "ndots" => self.ndots = NDOTS_MAX.min(number.into()),
            "timeout" => self.timeout = Duration::from_secs(number.max(1).into()),
            "attempts" => self.attempts = number.max(1).into(),
            "rotate" => self.rotates = true,
            "single-request" | "single-request-reopen" => self.is_sequential = true,
            "use-vc" | "usevc" | "tcp" => self.uses_tcp = true,
            _ => {}
        }
    }

    /// The names to query, in order. `ndots` decides only whether the name itself is the first or the last.
    pub fn candidates(&self, name: &str) -> Vec<Name> {
        let search = self.search.iter().filter(|_| !name.ends_with('.'));
        let mut names = Vec::from_iter(search.map(|domain| format!("{name}.{domain}")));
        let is_first = name.matches('.').count() >= self.ndots;
        names.insert(if is_first { 0 } else { names.len() }, name.to_owned());
        names.iter().filter_map(|name| rooted(name)).collect()
    }
}

/// `None` if a label is empty, or anything is too long.
pub(super) fn rooted(name: &str) -> Option<Name> {
    Name::from_labels(name.strip_suffix('.').unwrap_or(name).split('.').map(str::as_bytes)).ok()
}

/// What the `hosts` line of `nsswitch.conf` says.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Sources {
    pub is_dns_first: bool,
    /// Whether it names a module of the C library, such as `myhostname` or `ldap`.
    pub has_modules: bool,
}

impl Sources {
    pub fn parse(nsswitch_conf: &str) -> Sources {
        let lines =
            nsswitch_conf.lines().filter_map(|line| line.split('#').next()?.split_once(':'));
        let lists = lines.filter(|(database, _)| database.trim() == "hosts").map(|(_, list)| list);
        let outside_brackets = lists.flat_map(|list| list.split(['[', ']']).step_by(2));
        let names = Vec::from_iter(outside_brackets.flat_map(str::split_whitespace));
        let is_built_in = |name: &&str| matches!(*name, "files" | "dns");
        // Without `dns`, a module such as `resolve` stands for it.
        let first = names.iter().find(|name| is_built_in(name) || !names.contains(&"dns"));
        Sources {
            is_dns_first: first.is_some_and(|name| *name != "files"),
            has_modules: !names.iter().all(is_built_in),
        }
    }
}

/// A file that cannot be read counts as empty. Comments can be in any encoding.
pub(super) fn read(path: &str) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_search_domain_is_tried_whatever_ndots_is() {
        for (text, name, expected) in [
            ("search a b.", "m_1", "m_1.a. m_1.b. m_1."),
            ("search a", "m.dc", "m.dc. m.dc.a."),
            ("search a\noptions ndots:5", "m.dc", "m.dc.a. m.dc."),
            ("search a", "m.", "m."),
            ("search a\ndomain b c", "m", "m.b. m."),
            ("search .", "m", "m.own. m."),
            ("search a", "m..dc", ""),
        ] {
            let names = Config::parse(text, "host.own").candidates(name);
            assert_eq!(Vec::from_iter(names.iter().map(Name::to_ascii)).join(" "), expected);
        }
    }

    #[test]
    fn an_untidy_file_reads_like_a_clean_one() {
        let untidy = "; by hand\r\nnameserver dns.corp\r\n nameserver\t10.0.0.1 # ours\r\nsortlist x\r\n\
                      search a # old\r\noptions edns0 ndots:99 timeout:0 attempts:3,\r\n";
        let clean = "nameserver 10.0.0.1\nsearch a\noptions ndots:15 timeout:1 attempts:3";
        assert_eq!(Config::parse(untidy, ""), Config::parse(clean, ""));
        assert_eq!(Config::parse("", "").servers[0].to_string(), "127.0.0.1:53");
    }

    #[test]
    fn nsswitch_decides_the_order() {
        for (text, is_dns_first, has_modules) in [
            ("", false, false),
            ("passwd: sss\nhosts: files dns # ldap", false, false),
            ("hosts: dns [ !UNAVAIL=return ] files", true, false),
            ("hosts: mymachines resolve [!UNAVAIL=return] files myhostname dns", false, true),
            ("hosts: resolve files", true, true),
        ] {
            assert_eq!(Sources::parse(text), Sources { is_dns_first, has_modules }, "{text}");
        }
    }
}
