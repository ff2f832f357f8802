//! Endpoint discovery through DNS SRV records (`--discovery-srv`), using the system's resolver
//! configuration. Peer discovery at bootstrap is implemented in the server.
//!
//! Source: `etcd:client/pkg/srv/srv.go` (`GetClient`), `etcd:etcdctl/ctlv3/command/global.go`.

use crate::cli::Global;
use crate::failure::{Failure, Outcome, exit};
use crate::terminal::print_error;
use quorate_host::{Dns, DnsError, first_name_server};

/// Scheme and service of the records.
const SERVICES: [(&str, &str); 2] = [("https", "etcd-client-ssl"), ("http", "etcd-client")];

/// Returns the discovered endpoints, or `--endpoints` if there is no domain or it lists none.
///
/// # Errors
/// Both SRV lookups failed.
pub async fn endpoints(flags: &Global) -> Outcome<Vec<String>> {
    let discovered = match flags.discovery_srv.as_str() {
        "" => Vec::new(),
        domain => look_up(domain, &flags.discovery_srv_name, flags.insecure_discovery).await?,
    };
    if !discovered.is_empty() {
        return Ok(discovered);
    }
    Ok(flags
        .endpoints
        .iter()
        .flat_map(|text| quorate_input::split_list(text))
        .map(str::to_owned)
        .collect())
}

/// Looks up a domain's endpoints. A non-empty `name` is appended to both service names.
///
/// # Errors
/// Both SRV lookups failed.
pub async fn look_up(domain: &str, name: &str, takes_insecure: bool) -> Outcome<Vec<String>> {
    let dns = Dns::from_system().map_err(|error| {
        let text = format!("cannot read the DNS configuration: {error}. Check /etc/resolv.conf.");
        Failure::new(exit::ERROR, text)
    })?;
    let (mut endpoints, mut reasons) = (Vec::new(), Vec::new());
    for (scheme, service) in SERVICES {
        let service = match name {
            "" => service.to_owned(),
            name => format!("{service}-{name}"),
        };
        match targets(&dns, &format!("_{service}._tcp.{domain}")).await {
            Ok(targets) => {
                endpoints.extend(targets.iter().map(|target| format!("{scheme}://{target}")));
            }
            Err(reason) => reasons.push(reason),
        }
    }
    if reasons.len() == SERVICES.len() {
        let text = format!("dns lookup errors: {}", reasons.join(" and "));
        return Err(Failure::new(exit::ERROR, text));
    }
    if !takes_insecure {
        endpoints.retain(|endpoint| {
            let is_secure = !endpoint.starts_with("http://");
            if !is_secure {
                print_error(format!("ignoring discovered insecure endpoint {endpoint:?}"));
            }
            is_secure
        });
    }
    Ok(endpoints)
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
