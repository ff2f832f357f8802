//! The endpoints from `--discovery-srv` or `--endpoints`.

use quorate_context::Ui;

use crate::cli::Global;
use crate::failure::{Failure, Outcome, exit};

/// Returns the discovered endpoints, or `--endpoints` if there is no domain or it lists none.
///
/// # Errors
/// Both SRV lookups failed.
pub async fn endpoints(flags: &Global) -> Outcome<Vec<String>> {
    let discovered = match flags.discovery_srv.as_str() {
        "" => Vec::new(),
        domain => {
            look_up(&flags.ui, domain, &flags.discovery_srv_name, flags.insecure_discovery).await?
        }
    };
    if !discovered.is_empty() {
        return Ok(discovered);
    }
    let given = flags.endpoints.iter().flat_map(|list| quorate_input::split_list(list));
    Ok(given.map(str::to_owned).collect())
}

/// Looks up a domain's endpoints. A non-empty `name` is appended to both service names.
///
/// # Errors
/// Both SRV lookups failed.
pub async fn look_up(
    ui: &Ui,
    domain: &str,
    name: &str,
    allow_insecure: bool,
) -> Outcome<Vec<String>> {
    let found = quorate_cluster::connection::discover(domain, name, allow_insecure).await;
    let found = found.map_err(|text| Failure::new(exit::ERROR, text))?;
    for endpoint in &found.ignored {
        ui.note(format!("ignoring discovered insecure endpoint {endpoint:?}"));
    }
    Ok(found.endpoints)
}
