//! Lookups with this host's configuration. The C library is asked only for what it alone can know.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::hosts::literal;
use super::resolver::{Dns, failed};

/// The limit for the lookup before a connection. It is independent of the connection's timeout: slow DNS must delay a connection,
/// not prevent it.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// `getaddrinfo` cannot be cancelled, so without a limit a DNS outage would fill the blocking pool, which disk I/O also uses.
static LIBRARY_THREADS: Semaphore = Semaphore::const_new(64);
/// These configure glibc's resolver.
const GLIBC_VARIABLES: [&str; 3] = ["LOCALDOMAIN", "RES_OPTIONS", "HOSTALIASES"];

/// Returns at least one address of `host`, the preferred one first. An IPv6 address may have brackets.
pub async fn lookup_host(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let host = host.trim_matches(['[', ']']);
    if let Some(address) = literal(host, port) {
        return Ok(vec![address]);
    }
    // On macOS, the files do not describe the resolver, and Go asks the system too.
    if !cfg!(target_os = "linux") || is_abbreviated_ipv4(host) {
        return ask_the_c_library(host, port).await;
    }
    Dns::from_system().await?.addresses(host, port).await
}

impl Dns {
    /// The addresses of `host`, the preferred one first.
    pub async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        match self.addresses_as_in_go(host, port).await {
            Err(error) if glibc_knows_more(self) => {
                ask_the_c_library(host, port).await.or(Err(error))
            }
            found => found,
        }
    }
}

/// Like [`lookup_host`]. Reaching the limit counts as a failed lookup, so that the host is not blamed.
pub async fn lookup_host_within(
    host: &str,
    port: u16,
    limit: Duration,
) -> io::Result<Vec<SocketAddr>> {
    let found = timeout(limit, lookup_host(host, port)).await;
    found.unwrap_or_else(|_| Err(lookup_timed_out(host)))
}

/// The error for a lookup that took longer than its caller could wait.
pub fn lookup_timed_out(host: &str) -> io::Error {
    failed(host, "no response from DNS")
}

/// [`lookup_host`] for synchronous code.
pub fn lookup_host_blocking(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    crate::block_on(lookup_host(host, port))
}

/// Returns every name of `address`, without the trailing dot: those in `/etc/hosts`, or else all PTR records.
pub async fn lookup_address(address: IpAddr) -> io::Result<Vec<String>> {
    Dns::from_system().await?.names(address).await
}

/// Such as `127.1`, which every C library reads alike.
fn is_abbreviated_ipv4(host: &str) -> bool {
    host.split('.').all(|part| part.parse::<u32>().is_ok())
}

fn glibc_knows_more(dns: &Dns) -> bool {
    let is_set = |name| std::env::var_os(name).is_some();
    cfg!(target_env = "gnu") && (dns.sources.has_modules || GLIBC_VARIABLES.iter().any(is_set))
}

#[expect(clippy::disallowed_methods, reason = "this is the resolver")]
async fn ask_the_c_library(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let permit = LIBRARY_THREADS.acquire().await.map_err(io::Error::other)?;
    let target = (host.to_owned(), port);
    let found = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        target.to_socket_addrs()
    });
    Ok(found.await?.map_err(|error| failed(host, error))?.collect())
}
