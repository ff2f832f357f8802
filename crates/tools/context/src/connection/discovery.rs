//! Endpoint discovery through DNS SRV records (`--discovery-srv`), using the system's resolver configuration. Peer discovery at
//! bootstrap is implemented in the server.
//!
//! Source: `etcd:client/pkg/srv/srv.go` (`GetClient`), `etcd:etcdctl/ctlv3/command/global.go`.

use quorate_net::{Dns, Target};

/// Scheme and service of the records.
const SERVICES: [(&str, &str); 2] = [("https", "etcd-client-ssl"), ("http", "etcd-client")];

pub struct Discovered {
    pub endpoints: Vec<String>,
    /// One sentence for each endpoint without TLS, if those are not accepted.
    pub notes: Vec<String>,
}

/// Looks up a domain's endpoints. A non-empty `name` is appended to both service names.
///
/// # Errors
/// Both SRV lookups failed. The text is etcdctl's.
pub async fn discover(domain: &str, name: &str, accepts_http: bool) -> Result<Discovered, String> {
    let dns = Dns::from_system().await.map_err(|error| error.to_string())?;
    let (mut urls, mut reasons) = (Vec::new(), Vec::new());
    for (scheme, service) in SERVICES {
        let service = match name {
            "" => service.to_owned(),
            name => format!("{service}-{name}"),
        };
        let url = |Target { host, port }| format!("{scheme}://{host}:{port}");
        match dns.targets(&format!("_{service}._tcp.{domain}")).await {
            Ok(targets) => urls.extend(targets.into_iter().map(url)),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    if reasons.len() == SERVICES.len() {
        return Err(format!("dns lookup errors: {}", reasons.join(" and ")));
    }
    let is_accepted = |url: &String| accepts_http || !url.starts_with("http://");
    let (endpoints, ignored): (_, Vec<_>) = urls.into_iter().partition(is_accepted);
    let note = |url: &String| format!("ignoring discovered insecure endpoint {url:?}");
    Ok(Discovered { endpoints, notes: ignored.iter().map(note).collect() })
}
