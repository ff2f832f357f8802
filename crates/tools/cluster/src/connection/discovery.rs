//! Endpoint discovery through DNS SRV records (`--discovery-srv`), using the system's resolver configuration. Peer discovery at
//! bootstrap is implemented in the server.
//!
//! Source: `etcd:client/pkg/srv/srv.go` (`GetClient`), `etcd:etcdctl/ctlv3/command/global.go`.

use quorate_host::{Dns, DnsError, first_name_server};

/// Scheme and service of the records.
const SERVICES: [(&str, &str); 2] = [("https", "etcd-client-ssl"), ("http", "etcd-client")];

pub struct Discovered {
    pub endpoints: Vec<String>,
    /// The endpoints without TLS, if they are not accepted.
    pub ignored: Vec<String>,
}

/// Looks up a domain's endpoints. A non-empty `name` is appended to both service names.
///
/// # Errors
/// Both SRV lookups failed. The text is etcdctl's.
pub async fn discover(domain: &str, name: &str, accepts_http: bool) -> Result<Discovered, String> {
    let dns = Dns::from_system().map_err(|error| {
        format!("cannot read the DNS configuration: {error}. Check /etc/resolv.conf.")
    })?;
    let (mut urls, mut reasons) = (Vec::new(), Vec::new());
    for (scheme, service) in SERVICES {
        let service = match name {
            "" => service.to_owned(),
            name => format!("{service}-{name}"),
        };
        match targets(&dns, &format!("_{service}._tcp.{domain}")).await {
            Ok(targets) => urls.extend(targets.iter().map(|target| format!("{scheme}://{target}"))),
            Err(reason) => reasons.push(reason),
        }
    }
    if reasons.len() == SERVICES.len() {
        return Err(format!("dns lookup errors: {}", reasons.join(" and ")));
    }
    let is_accepted = |url: &String| accepts_http || !url.starts_with("http://");
    let (endpoints, ignored) = urls.into_iter().partition(is_accepted);
    Ok(Discovered { endpoints, ignored })
}

/// Returns `host:port` targets in priority order, or Go's error message.
async fn targets(dns: &Dns, name: &str) -> Result<Vec<String>, String> {
    let found = dns.targets(name).await.map_err(|error| {
        let server_suffix =
            first_name_server().map_or_else(String::new, |server| format!(" on {server}:53"));
        format!("lookup {name}{server_suffix}: {}", reason(&error))
    })?;
    Ok(found.into_iter().map(|target| format!("{}:{}", target.host, target.port)).collect())
}

fn reason(error: &DnsError) -> String {
    match error {
        error if error.is_no_records_found() => "no such host".to_owned(),
        DnsError::Timeout => "i/o timeout".to_owned(),
        other => other.to_string(),
    }
}
