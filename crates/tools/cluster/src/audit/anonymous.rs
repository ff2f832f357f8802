//! Finds out whether the members serve a client that has neither a password nor a certificate.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{Client, Config, EtcdError, Obstacle, Patience, Tls, diagnose};
use quorate_net::MemberUrl;
use quorate_proto::etcdserverpb as pb;

use super::{AnonymousAccess, Gap};
use quorate_advice::text::printable;
use quorate_observe::handshake::handshake;
use quorate_observe::{
    ClusterSnapshot, MemberId, MemberSnapshot, is_loopback, is_same, own_request,
};

/// Tries an anonymous read at every URL of each responding member. One URL that serves it makes the member open.
pub(super) async fn probe(
    config: &Config,
    cluster: &ClusterSnapshot,
    timeout: Duration,
) -> AnonymousAccess {
    let is_responding = |member: &&MemberSnapshot| member.revision.known().is_some();
    let members: Vec<_> = cluster.members.iter().filter(is_responding).collect();
    let results = join_all(members.iter().map(|member| {
        let own = cluster.own_addresses(member);
        join_all(urls(member).map(move |url| {
            // Attribute the read to this member only at one of its own addresses. Any other URL may be a load balancer.
            let id = own.iter().any(|own| is_same(own, url)).then_some(member.id);
            async move { (url, serves_anonymous(config, url, id, timeout).await) }
        }))
    }));
    let mut access = AnonymousAccess::default();
    for (member, results) in members.iter().zip(results.await) {
        let failure = results.iter().find_map(|(url, result)| Some((url, result.as_ref().err()?)));
        let is_open = results.iter().any(|(_, result)| *result == Ok(true));
        match failure {
            _ if is_open => access.open.push(member.id),
            None => access.closed.push(member.id),
            Some((url, cause)) => access.gaps.push(Gap::new(
                format!(
                    "cannot try a read on {} at {}: {cause}",
                    member.label(),
                    printable(url.as_bytes())
                ),
                "Check again from a host that can reach this URL.",
            )),
        }
    }
    access
}

/// The polled endpoint, and the other advertised URLs. A loopback URL would lead to this host instead of the member.
fn urls(member: &MemberSnapshot) -> impl Iterator<Item = &String> {
    let is_other =
        |url: &&String| member.endpoint.as_ref().is_none_or(|polled| !is_same(polled, url));
    let remote =
        member.client_urls.iter().filter(|url| url.starts_with("http") && !is_loopback(url));
    member.endpoint.iter().chain(remote.filter(is_other))
}

/// Whether `endpoint` serves a read without credentials. The read counts the keys named `health`, which transfers no
/// data and needs no quorum.
async fn serves_anonymous(
    config: &Config,
    endpoint: &str,
    member: Option<MemberId>,
    timeout: Duration,
) -> Result<bool, String> {
    if requires_certificate(config, endpoint, timeout).await {
        return Ok(false);
    }
    let config = Config {
        endpoints: vec![endpoint.to_owned()],
        credentials: None,
        tls: config.tls.clone().map(|tls| Tls { cert: None, key: None, ..tls }),
        request_timeout: Some(timeout),
        patience: Patience::OneRound,
        ..config.clone()
    };
    let request = pb::RangeRequest {
        key: "health".into(),
        count_only: true,
        serializable: true,
        ..Default::default()
    };
    let read = async { Client::connect(config.clone()).await?.kv().range(request).await };
    let Err(error) = own_request(member, "Range", read).await else { return Ok(true) };
    if matches!(error.etcd(), Some(EtcdError::UserNameIsEmpty | EtcdError::PermissionDenied)) {
        return Ok(false);
    }
    // A server that requires a certificate often just closes the connection.
    match diagnose(&config, endpoint, timeout).await {
        Some(Obstacle::OurCertificateRefused) => Ok(false),
        _ => Err(error.message()),
    }
}

/// etcd and Quorate ask for a client certificate only if they require one. Trying without one would make them log a warning.
async fn requires_certificate(config: &Config, endpoint: &str, timeout: Duration) -> bool {
    let Some(tls) = config.tls.as_ref().filter(|tls| tls.cert.is_some()) else { return false };
    let url = match MemberUrl::new(endpoint).scheme {
        None => format!("https://{endpoint}"),
        Some("https") => endpoint.to_owned(),
        Some(_) => return false,
    };
    handshake(&url, Some(tls), timeout).await.is_ok_and(|found| found.wants_client_certificate)
}
