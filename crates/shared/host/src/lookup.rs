//! Forward and reverse name lookups that never block the calling runtime. Nothing is cached, so a changed record takes
//! effect on the next lookup.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::xfer::{DnsHandle, FirstAnswer};
use hickory_resolver::proto::op::{DnsRequestOptions, Query};
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use hickory_resolver::system_conf::read_system_conf;
use hickory_resolver::{Hosts, NameServerPool, PoolContext, TlsConfig};
use tokio::sync::Semaphore;

/// The limit on concurrent lookups. `getaddrinfo` cannot be cancelled, so without a limit a DNS outage would fill the
/// blocking pool, which disk I/O also uses.
const LOOKUP_THREADS_MAX: usize = 64;

static LOOKUP_THREADS: Semaphore = Semaphore::const_new(LOOKUP_THREADS_MAX);

async fn run_blocking<T: Send + 'static>(
    lookup: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let permit = LOOKUP_THREADS.acquire().await.map_err(io::Error::other)?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        lookup()
    });
    Ok(task.await?)
}

/// Returns the addresses of `host` from the system resolver. An IP address is returned without a lookup.
///
/// # Errors
/// The name does not exist or DNS does not respond.
pub async fn lookup_host(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![(address, port).into()]);
    }
    let target = (host.to_owned(), port);
    let found = run_blocking(move || target.to_socket_addrs()).await?;
    let failed = |error: io::Error| io::Error::new(error.kind(), format!("lookup {host}: {error}"));
    Ok(found.map_err(failed)?.collect())
}

/// Returns every name of `address`, without the trailing dot: those in `/etc/hosts`, or else all PTR records.
///
/// This matches Go's resolver. `getnameinfo` is not used because it returns only one name.
///
/// # Errors
/// The address has no name or DNS does not respond.
pub async fn lookup_address(address: IpAddr) -> io::Result<Vec<String>> {
    let query = Query::query(Name::from(address), RecordType::PTR);
    let (hosts, resolv_conf) = run_blocking(|| (Hosts::from_system(), read_system_conf())).await?;
    if let Some(found) = hosts.ok().and_then(|hosts| hosts.lookup_static_host(&query)) {
        return Ok(names(found.answers()));
    }
    let response = async {
        let (config, options) = resolv_conf?;
        let context = PoolContext::new(options, TlsConfig::new()?).into();
        // Query the name servers directly. Hickory's resolver would answer "localhost" for all of 127.0.0.0/8 without
        // sending a query.
        let servers = config.name_servers().to_vec();
        let pool = NameServerPool::from_config(servers, context, TokioRuntimeProvider::default());
        pool.lookup(query, DnsRequestOptions::default()).first_answer().await
    };
    match response.await {
        Ok(response) => Ok(names(&response.answers)),
        Err(error) if error.is_no_records_found() => {
            Err(io::Error::other(format!("lookup {address}: no PTR record")))
        }
        Err(error) => Err(io::Error::other(format!("lookup {address}: {error}"))),
    }
}

fn names(records: &[Record]) -> Vec<String> {
    let name = |record: &Record| match &record.data {
        RData::PTR(name) => Some(name.0.to_ascii().trim_end_matches('.').to_owned()),
        _ => None,
    };
    records.iter().filter_map(name).collect()
}
