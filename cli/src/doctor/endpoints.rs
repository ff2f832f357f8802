//! Chooses the endpoints on a host with several members of one cluster.

use crate::cli::Global;
use quorate_cluster::connection::{are_one_cluster, includes};
use quorate_host::installation::{
    Installation, detect_with_ephemeral, foreign_listener, port_holder, untrusted_listener,
};
use std::path::PathBuf;

/// If `flags` name no cluster, and this host has several members of one, makes them name those members.
pub(super) async fn use_local_members(flags: &mut Global) {
    if flags.has_endpoints || flags.local {
        return;
    }
    let members =
        tokio::task::spawn_blocking(detect_with_ephemeral).await.unwrap_or_default().installations;
    if let [first, others @ ..] = &members[..]
        && (!others.is_empty() || (first.pid.is_none() && !first.has_data_on_host()))
        && are_one_cluster(&members)
    {
        connect_to(&members, flags);
    }
}

fn has_url(member: &Installation, url: &str) -> bool {
    includes(&member.endpoints, url) || includes(&member.advertised_client_urls, url)
}

/// Uses the endpoints of the members that run, unless another server has the default endpoint.
fn connect_to(members: &[Installation], flags: &mut Global) {
    let default = flags.endpoints.join(",");
    let is_default_theirs = members.iter().any(|member| has_url(member, &default));
    let any_runs = members.iter().any(|member| member.pid.is_some());
    let usable =
        members.iter().filter(|member| member.pid.is_some() || !any_runs).filter_map(|member| {
            let url = member.endpoints.first()?;
            let is_taken = foreign_listener(url, member).is_some()
                || untrusted_listener(url, members).is_some();
            (!is_taken).then_some((member, url.clone()))
        });
    let (usable, endpoints): (Vec<_>, Vec<_>) = usable.unzip();
    let Some(first) =
        usable.first().filter(|_| is_default_theirs || port_holder(&default).is_none())
    else {
        return;
    };
    flags.ui.note(format!("using this host's members at {}", endpoints.join(", ")));
    (flags.endpoints, flags.has_endpoints) = (endpoints, true);
    if flags.metrics_urls.is_empty() {
        flags.metrics_urls = usable.iter().flat_map(|member| member.metrics_urls.clone()).collect();
    }
    let Some(tls) = &first.tls else { return };
    let text = |file: &Option<PathBuf>| file.as_ref().map(|file| file.display().to_string());
    flags.cacert = flags.cacert.take().or(text(&tls.ca));
    if flags.cert.is_none() {
        (flags.cert, flags.key) = (text(&tls.cert), text(&tls.key));
    }
}
