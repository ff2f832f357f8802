//! Checks that a peer's certificate names the address that the peer connects from (`etcd:client/pkg/transport`,
//! `checkCertSAN`). The certificate chain has been verified before.

use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use quorate_net::{CertificateInfo, lookup_address, lookup_host};
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Time limit for all lookups of one check. One unreachable name server alone delays a lookup by 5 seconds.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of concurrent lookups in one check.
const LOOKUPS_MAX: usize = 8;
/// How long a successful check is cached. With slow DNS, the peer may give up before the check ends. The cached result
/// lets its next connection succeed without repeating the lookups.
const MATCH_LIFETIME: Duration = Duration::from_secs(10);
/// Maximum number of cached successful checks.
const MATCHES_MAX: usize = 64;

/// The address check of one listener.
#[derive(Debug, Default)]
pub(super) struct AddressCheck {
    recent: Mutex<VecDeque<Match>>,
}

#[derive(Debug)]
struct Match {
    remote: IpAddr,
    hosts: Vec<String>,
    at: Instant,
}

impl AddressCheck {
    /// Accepts a certificate that has no SANs, or one that matches `remote` directly, by reverse lookup or by forward
    /// lookup. The error texts are etcd's.
    pub(super) async fn check(
        &self,
        cert_info: &CertificateInfo,
        remote: IpAddr,
    ) -> Result<(), String> {
        let (remote, hosts) = (remote.to_canonical(), &cert_info.hosts);
        if cert_info.addresses.contains(&remote)
            || (cert_info.addresses.is_empty() && hosts.is_empty())
        {
            return Ok(());
        }
        if hosts.is_empty() {
            let addresses: Vec<String> =
                cert_info.addresses.iter().map(ToString::to_string).collect();
            let addresses = addresses.join(", ");
            return Err(format!("x509: certificate is valid for {addresses}, not {remote}"));
        }
        let is_recent = |known: &Match| {
            known.remote == remote && known.hosts == *hosts && known.at.elapsed() < MATCH_LIFETIME
        };
        if self.recent.lock().iter().any(is_recent) {
            return Ok(());
        }
        let reason = match timeout(LOOKUP_TIMEOUT, matches_in_dns(hosts, remote)).await {
            Ok(Ok(true)) => {
                let mut recent = self.recent.lock();
                recent.truncate(MATCHES_MAX - 1);
                recent.push_front(Match { remote, hosts: hosts.clone(), at: Instant::now() });
                return Ok(());
            }
            Ok(Ok(false)) => String::new(),
            Ok(Err(error)) => format!(" ({error})"),
            Err(_) => format!(" (DNS did not respond within {LOOKUP_TIMEOUT:?})"),
        };
        let names: Vec<String> = hosts.iter().map(|host| format!("{host:?}")).collect();
        let names = names.join(" ");
        Err(format!("tls: \"{remote}\" does not match any of DNSNames [{names}]{reason}"))
    }
}

/// Runs the lookups concurrently, so that their delays do not add up. Without a match, returns the last lookup error.
async fn matches_in_dns(hosts: &[String], remote: IpAddr) -> io::Result<bool> {
    let reverse = async move {
        let names = lookup_address(remote).await?;
        Ok(names.iter().any(|name| hosts.iter().any(|host| covers(host, name))))
    };
    let mut lookups = vec![reverse.boxed()];
    for host in hosts.iter().filter(|host| !host.starts_with("*.")) {
        let forward = async move {
            let addresses = lookup_host(host, 0).await?;
            Ok(addresses.iter().any(|address| address.ip().to_canonical() == remote))
        };
        lookups.push(forward.boxed());
    }
    let mut results = stream::iter(lookups).buffer_unordered(LOOKUPS_MAX);
    let mut outcome = Ok(false);
    while let Some(result) = results.next().await {
        match result {
            Ok(true) => return Ok(true),
            Ok(false) => {}
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

/// As in etcd, a wildcard covers any number of labels.
fn covers(san: &str, name: &str) -> bool {
    let (san, name) = (san.to_ascii_lowercase(), name.to_ascii_lowercase());
    match san.strip_prefix('*') {
        Some(suffix) => suffix.starts_with('.') && name.ends_with(suffix),
        None => san == name,
    }
}
