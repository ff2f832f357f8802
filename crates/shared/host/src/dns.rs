//! SRV lookups, which `getaddrinfo` cannot do. The name servers come from the system's configuration.

use std::net::IpAddr;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use hickory_resolver::system_conf::read_system_conf;

pub use hickory_resolver::net::NetError as DnsError;

pub fn first_name_server() -> Option<IpAddr> {
    let (config, _) = read_system_conf().ok()?;
    config.name_servers().first().map(|server| server.ip)
}

/// The target of an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Includes the trailing dot.
    pub host: String,
    pub port: u16,
}

pub struct Dns {
    resolver: TokioResolver,
}

impl Dns {
    /// Fails if `/etc/resolv.conf` cannot be read.
    pub fn from_system() -> Result<Dns, DnsError> {
        Ok(Dns::new(TokioResolver::builder_tokio()?.build()?))
    }

    pub fn new(resolver: TokioResolver) -> Dns {
        Dns { resolver }
    }

    /// Looks up the SRV records of `name`, sorted by priority. Fails if there are none.
    pub async fn targets(&self, name: &str) -> Result<Vec<Target>, DnsError> {
        let answer = self.resolver.srv_lookup(name).await?;
        let mut found = Vec::new();
        for record in answer.answers() {
            let RData::SRV(srv) = &record.data else { continue };
            found.push((srv.priority, srv.weight, srv.target.to_utf8(), srv.port));
        }
        // By priority, then descending weight (hence the swapped `.1`), host and port. Go picks randomly by weight,
        // but this gives all members and runs the same order.
        found.sort_by(|a, b| (a.0, b.1, &a.2, a.3).cmp(&(b.0, a.1, &b.2, b.3)));
        Ok(found.into_iter().map(|(_, _, host, port)| Target { host, port }).collect())
    }

    /// Resolves `host`. An IP address is returned without a lookup.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, DnsError> {
        match host.parse() {
            Ok(address) => Ok(vec![address]),
            Err(_) => Ok(self.resolver.lookup_ip(host).await?.iter().collect()),
        }
    }
}
