//! Decides which servers are reached without the proxy, by Go's rules. They are the ones that etcd, the kubelet and restic follow.

use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use quorate_input::environment::Environment;
use quorate_net::{MemberUrl, is_loopback};

/// The entries of `NO_PROXY`.
#[derive(Clone, Debug, Default)]
pub(super) struct NoProxy(Vec<String>);

impl NoProxy {
    pub fn of(environment: &Environment) -> Self {
        let mut values =
            ["NO_PROXY", "no_proxy"].into_iter().filter_map(|name| environment.var(name));
        Self::parse(&values.find(|value| !value.trim().is_empty()).unwrap_or_default())
    }

    fn parse(list: &str) -> Self {
        Self(quorate_input::split_list(list).map(str::to_lowercase).collect())
    }

    pub fn includes(&self, server: &Uri) -> bool {
        if is_loopback(server.host().unwrap_or_default()) || self.0.iter().any(|entry| entry == "*")
        {
            return true;
        }
        let default_port = if server.scheme_str() == Some("https") { 443 } else { 80 };
        let port = server.port_u16().unwrap_or(default_port);
        // The library matches names, addresses and networks, but knows neither ports nor wildcards.
        let hosts = Vec::from_iter(self.0.iter().filter_map(|entry| host_for(entry, port)));
        let matcher = Matcher::builder().all("http://proxy").no(hosts.join(",")).build();
        matcher.intercept(server).is_none()
    }
}

/// `None` if the entry is for another port.
fn host_for(entry: &str, port: u16) -> Option<&str> {
    let is_network_or_ipv6 = entry.contains('/') || entry.parse::<std::net::Ipv6Addr>().is_ok();
    if is_network_or_ipv6 {
        return Some(entry);
    }
    let url = MemberUrl::new(entry);
    let host = url.host.trim_matches(['[', ']']).trim_start_matches('*');
    url.port.is_none_or(|own| own == port).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_as_they_do_in_go() {
        for (list, server, is_direct) in [
            ("", "http://127.0.0.1:9000", true),
            ("", "http://localhost", true),
            ("", "http://[::1]:9000", true),
            ("", "http://10.0.0.1", false),
            ("*", "http://10.0.0.1", true),
            ("a, *.Corp.example", "https://s3.corp.example", true),
            ("*.corp.example", "https://s3corp.example", false),
            ("corp.example", "https://s3.corp.example", true),
            ("store:9000", "http://store:9000", true),
            ("store:9000", "http://store:9001", false),
            ("store:443", "https://store", true),
            ("10.0.0.1:9000", "http://10.0.0.1:9000", true),
            ("10.0.0.0/8", "http://10.1.2.3:9000", true),
            ("fd00::1", "http://[fd00::1]:9000", true),
            ("[fd00::1]:9000", "http://[fd00::1]:9000", true),
            ("[fd00::1]:9000", "http://[fd00::1]", false),
        ] {
            let includes = NoProxy::parse(list).includes(&server.parse().unwrap());
            assert_eq!(includes, is_direct, "{server} with {list:?}");
        }
    }
}
