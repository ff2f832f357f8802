//! Chooses the endpoints on a host with several members of one cluster.

use quorate_cluster::connection::{are_one_cluster, includes};
use quorate_context::connection::{Connection, ConnectionFlags, DEFAULT_ENDPOINT};
use quorate_host::installation::{
    Installation, detect_with_ephemeral, foreign_listener, port_holder, untrusted_listener,
};

/// If no cluster is named, and this host has several members of one, the flags that name those members.
pub(super) async fn of_local_members(connection: &Connection) -> Option<ConnectionFlags> {
    if connection.is_named() {
        return None;
    }
    let members =
        tokio::task::spawn_blocking(detect_with_ephemeral).await.unwrap_or_default().installations;
    if let [first, others @ ..] = &members[..]
        && (!others.is_empty() || (first.pid.is_none() && !first.has_data_on_host()))
        && are_one_cluster(&members)
    {
        return flags_for(&members, &connection.flags());
    }
    None
}

fn has_url(member: &Installation, url: &str) -> bool {
    includes(&member.endpoints, url) || includes(&member.advertised_client_urls, url)
}

/// Uses the endpoints of the members that run, unless another server has the default endpoint.
fn flags_for(members: &[Installation], given: &ConnectionFlags) -> Option<ConnectionFlags> {
    let is_default_theirs = members.iter().any(|member| has_url(member, DEFAULT_ENDPOINT));
    let any_runs = members.iter().any(|member| member.pid.is_some());
    let usable =
        members.iter().filter(|member| member.pid.is_some() || !any_runs).filter_map(|member| {
            let url = member.endpoints.first()?;
            let is_taken = foreign_listener(url, member).is_some()
                || untrusted_listener(url, members).is_some();
            (!is_taken).then_some((member, url.clone()))
        });
    let (usable, endpoints): (Vec<_>, Vec<_>) = usable.unzip();
    if !is_default_theirs && port_holder(DEFAULT_ENDPOINT).is_some() {
        return None;
    }
    let mut detected = ConnectionFlags::default();
    detected.etcdctl.endpoints = endpoints;
    detected.own.metrics_urls =
        usable.iter().flat_map(|member| member.metrics_urls.clone()).collect();
    if let Some(tls) = usable.first()?.tls.clone() {
        detected.etcdctl.cacert = tls.ca;
        detected.etcdctl.cert = tls.cert;
        detected.etcdctl.key = tls.key;
    }
    Some(given.clone().or(detected))
}
