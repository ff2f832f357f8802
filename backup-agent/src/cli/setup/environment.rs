//! The variables of the operator's shell that decide how the store and the webhooks are reached. They are saved with the
//! settings, because the checks of `setup` have relied on them.

use quorate_backup::error::Result;
use quorate_host::installation::ServiceSettings;
use quorate_input::environment;

use crate::cli::service::own_variables;

const PROXIES: [&str; 6] =
    ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];
pub(super) const CA_FILES: [&str; 2] = ["SSL_CERT_FILE", "AWS_CA_BUNDLE"];
const OTHERS: [&str; 2] = ["NO_PROXY", "no_proxy"];

fn names() -> impl Iterator<Item = &'static str> {
    PROXIES.into_iter().chain(CA_FILES).chain(OTHERS)
}

fn value(name: &str) -> Option<String> {
    environment::var(name).filter(|value| !value.trim().is_empty())
}

/// Adopts the saved variables that the shell does not set in either case. An empty one counts as set,
/// and so removes the saved one.
pub(super) fn adopt_saved(service: &ServiceSettings) -> Result<()> {
    let is_in_shell =
        |name: &str| std::env::vars_os().any(|(set, _)| set.eq_ignore_ascii_case(name));
    let mut saved = own_variables(service)?;
    saved.retain(|name, _| names().any(|known| known == name) && !is_in_shell(name));
    environment::adopt(saved);
    Ok(())
}

pub(super) fn variables() -> impl Iterator<Item = (&'static str, Option<String>)> {
    names().map(|name| (name, value(name)))
}

/// The proxy, for display.
pub(super) fn proxy() -> Option<String> {
    PROXIES.into_iter().find_map(value).map(|url| without_password(&url))
}

/// Masks a proxy's credentials in a line of the settings file.
pub(super) fn redact(line: &str) -> String {
    match line.split_once('=') {
        Some((name, url)) if PROXIES.contains(&name.trim()) => {
            format!("{name}={}", without_password(url))
        }
        _ => line.to_owned(),
    }
}

fn without_password(url: &str) -> String {
    url.rsplit_once('@').map_or_else(|| url.to_owned(), |(_, host)| format!("***@{host}"))
}
