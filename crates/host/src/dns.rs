//! SRV records, which the system's own resolver calls cannot ask for. Which server is asked is its configuration.

use std::net::IpAddr;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use hickory_resolver::system_conf::read_system_conf;

/// Why a name could not be looked up.
pub use hickory_resolver::net::NetError as DnsError;

/// The server that is asked first.
pub fn first_name_server() -> Option<IpAddr> {
    let (config, _) = read_system_conf().ok()?;
    config.name_servers().first().map(|server| server.ip)
}

/// One record: where a service is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// As the record has it, with the dot at its end.
    pub host: String,
    /// The port of the service there.
    pub port: u16,
}

/// Asks DNS.
pub struct Dns {
    resolver: TokioResolver,
}

impl Dns {
    /// By the system's configuration.
    ///
    /// # Errors
    /// `/etc/resolv.conf` cannot be read.
    pub fn of_the_system() -> Result<Dns, DnsError> {
        Ok(Dns::new(TokioResolver::builder_tokio()?.build()?))
    }

    /// By a configuration of one's own.
    pub fn new(resolver: TokioResolver) -> Dns {
        Dns { resolver }
    }

    /// Where a service is, the best priority first.
    ///
    /// # Errors
    /// DNS does not answer or has no such records.
    pub async fn targets(&self, name: &str) -> Result<Vec<Target>, DnsError> {
        let answer = self.resolver.srv_lookup(name).await?;
        let mut found = Vec::new();
        for record in answer.answers() {
            let RData::SRV(srv) = &record.data else { continue };
            found.push((srv.priority, srv.weight, srv.target.to_utf8(), srv.port));
        }
        // Go draws by weight among equals. Here the heavier comes first: every member and every run has the same order.
        found.sort_by(|a, b| (a.0, b.1, &a.2, a.3).cmp(&(b.0, a.1, &b.2, b.3)));
        Ok(found.into_iter().map(|(_, _, host, port)| Target { host, port }).collect())
    }

    /// The addresses of a host; an address is its own.
    ///
    /// # Errors
    /// DNS does not answer or does not know it.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, DnsError> {
        match host.parse() {
            Ok(address) => Ok(vec![address]),
            Err(_) => Ok(self.resolver.lookup_ip(host).await?.iter().collect()),
        }
    }
}
