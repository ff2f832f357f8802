//! Compares peer URLs as etcd does at bootstrap (`etcd:pkg/netutil`): a host name equals an address that it resolves to.
//!
//! The functions block while they resolve names, so async code must call them on a blocking thread.

use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use crate::{MemberUrl, lookup_host_blocking};

/// How long failed lookups are retried. In Kubernetes, a pod's DNS record often appears after the pod has started.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns whether two lists contain the same URLs, in any order. Names are resolved only if the text differs.
///
/// # Errors
/// A name that is needed for the comparison does not resolve within 30 seconds.
pub fn same_urls(left: &[String], right: &[String]) -> io::Result<bool> {
    if left.len() != right.len() {
        return Ok(false);
    }
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    let mut unmatched: Vec<&String> = right.iter().filter(|url| !left.contains(url)).collect();
    'left: for url in left.iter().filter(|url| !right.contains(url)) {
        for (index, candidate) in unmatched.iter().enumerate() {
            if same_endpoint(url, candidate, deadline)? {
                unmatched.swap_remove(index);
                continue 'left;
            }
        }
        return Ok(false);
    }
    Ok(unmatched.is_empty())
}

/// Returns `listed`, the member's URLs in `--initial-cluster`, if they are equivalent to its `advertised` URLs.
/// Otherwise returns `advertised`.
///
/// # Errors
/// See [`same_urls`].
pub fn urls_as_listed(
    advertised: &[String],
    listed: Option<&Vec<String>>,
) -> io::Result<Vec<String>> {
    match listed {
        Some(listed) if same_urls(advertised, listed)? => Ok(listed.clone()),
        _ => Ok(advertised.to_vec()),
    }
}

fn same_endpoint(left: &str, right: &str, deadline: Instant) -> io::Result<bool> {
    let (Some(left), Some(right)) = (TcpUrl::parse(left), TcpUrl::parse(right)) else {
        return Ok(false);
    };
    // etcd never resolves `localhost`. It is the host of the default URLs, so letting it match an address would hide
    // that the operator forgot to set a flag.
    let has_localhost = left.host == "localhost" || right.host == "localhost";
    if left.scheme != right.scheme || left.port != right.port || has_localhost {
        return Ok(false);
    }
    let (left, right) = (left.resolve(deadline)?, right.resolve(deadline)?);
    Ok(left.iter().any(|address| right.contains(address)))
}

struct TcpUrl<'a> {
    url: &'a str,
    scheme: &'a str,
    host: &'a str,
    port: u16,
}

impl TcpUrl<'_> {
    fn parse(url: &str) -> Option<TcpUrl<'_>> {
        let (scheme, host, port) = MemberUrl::new(url).http_parts()?;
        Some(TcpUrl { url, scheme, host: host.trim_matches(['[', ']']), port })
    }

    fn resolve(&self, deadline: Instant) -> io::Result<Vec<IpAddr>> {
        let TcpUrl { url, host, port, .. } = *self;
        loop {
            match lookup_host_blocking(host, port) {
                Ok(found) => {
                    return Ok(found.iter().map(|found| found.ip().to_canonical()).collect());
                }
                Err(error) if Instant::now() >= deadline => {
                    return Err(io::Error::other(format!("failed to resolve {url}: {error}")));
                }
                Err(error) => tracing::warn!(
                    url,
                    host,
                    retry_interval = ?RETRY_INTERVAL,
                    %error,
                    "failed to resolve URL Host"
                ),
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    fn same(left: &str, right: &str) -> bool {
        let list = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
        super::same_urls(&list(left), &list(right)).unwrap()
    }

    /// None of these comparisons needs DNS; a lookup of these names would fail.
    #[test]
    fn compares_without_dns_where_possible() {
        assert!(same("http://a.invalid:1,http://[::1]:2", "http://[0:0::1]:2,http://a.invalid:1"));
        assert!(!same("http://a.invalid:1", "http://127.0.0.1:2"));
        assert!(!same("http://a.invalid:1", "https://127.0.0.1:1"));
        assert!(!same("http://localhost:1", "http://127.0.0.1:1"));
        assert!(!same("unix://a.invalid:1", "unix://b.invalid:1"));
        assert!(!same("http://127.0.0.1:1", "http://127.0.0.2:1"));
        assert!(!same("http://[::1]:1,http://[::1]:1", "http://[::1]:1,http://[::2]:1"));
    }
}
