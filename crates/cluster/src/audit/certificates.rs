//! Collects the certificates that a cluster depends on: each member's server and peer certificate, this program's
//! client certificate, and the CAs that issued them.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_client::{Config, Tls};
use quorate_host::CertificateInfo;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::handshake::presented_chain;
use super::{Certificate, CertificateRole as Role, Certificates, Gap};
use crate::model::{ClusterSnapshot, MemberSnapshot, MemberState, host_and_port, is_loopback};
use crate::text::printable;

/// A certificate that expires this soon is likely to be replaced during this session.
const URGENT: SignedDuration = SignedDuration::from_hours(24);

pub(super) async fn inspect(
    config: &Config,
    cluster: &ClusterSnapshot,
    timeout: Duration,
) -> Certificates {
    let started = cluster.members.iter().filter(|m| m.state != MemberState::NeverStarted);
    let listeners = started.flat_map(|member| {
        let server = client_url(config, member).map(|url| (member, Role::Server, url));
        let peers = member.peer_urls.iter().map(move |url| (member, Role::Peer, url.clone()));
        server.into_iter().chain(peers)
    });
    let listeners = listeners.filter(|(_, _, url)| url.starts_with("https://"));
    let handshakes = listeners.map(|(member, role, url)| presented(member, role, url, timeout));
    let mut chains = join_all(handshakes).await;
    let Tls { ca, cert, .. } = config.tls.clone().unwrap_or_default();
    if let Some(path) = &cert {
        chains.push(in_file(path, Role::Client).await);
    }
    if let Some(path) = &ca {
        chains.push(in_file(path, Role::Ca).await);
    }
    let (mut all, mut gaps) = (Vec::new(), Vec::new());
    for chain in chains {
        match chain {
            Ok(chain) => all.extend(chain),
            Err(gap) => gaps.push(gap),
        }
    }
    let (authorities, mut found): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|certificate| certificate.role == Role::Ca);
    for issuer in add_issuers(&mut found, &authorities) {
        gaps.push(Gap::new(
            format!("the CA certificate {issuer} is neither presented nor in --cacert"),
            "To check its expiry, pass a --cacert file that contains it.",
        ));
    }
    Certificates { found, gaps }
}

/// Whether the result is likely to change soon.
pub(super) fn is_urgent(certificates: &Certificates, now: Timestamp) -> bool {
    let mut verified = certificates.found.iter().filter(|it| !it.is_auto_generated);
    verified.any(|it| it.not_after.duration_since(now) < URGENT || it.not_before > now)
}

/// The URL at which to read a member's server certificate. Its own URL is preferred to a load balancer's.
fn client_url(config: &Config, member: &MemberSnapshot) -> Option<String> {
    let endpoint = member.endpoint.as_deref()?;
    let url = match endpoint.contains("://") || config.tls.is_none() {
        true => endpoint.to_owned(),
        false => format!("https://{endpoint}"),
    };
    // A loopback endpoint is the member itself, or a tunnel without which the member is unreachable.
    if is_loopback(&url) || member.client_urls.contains(&url) {
        return Some(url);
    }
    Some(member.client_urls.iter().find(|own| !is_loopback(own)).cloned().unwrap_or(url))
}

async fn presented(
    member: &MemberSnapshot,
    role: Role,
    url: String,
    timeout: Duration,
) -> Result<Vec<Certificate>, Gap> {
    let source = printable(url.as_bytes());
    let unreadable = |cause: String| {
        let (role, name) = (role.word(), member.label());
        Gap::new(
            format!("cannot read the {role} certificate of {name} at {source}: {cause}"),
            "Check again from a host that can reach this URL, while the member is running.",
        )
    };
    let address = host_and_port(&url).and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = address.ok_or_else(|| unreadable("the URL has no port".into()))?;
    let host = host.trim_matches(['[', ']']);
    let chain = presented_chain(host, port, timeout).await;
    let chain = chain.map_err(|error| unreadable(error.to_string()))?;
    let mut chain = describe_chain(&chain, role, &source, Some(host)).map_err(unreadable)?;
    if let Some(leaf) = chain.first_mut() {
        leaf.member = Some(member.id);
    }
    Ok(chain)
}

async fn in_file(path: &Path, role: Role) -> Result<Vec<Certificate>, Gap> {
    let source = path.display().to_string();
    let pem = tokio::fs::read(path).await.map_err(|error| error.to_string());
    pem.and_then(|pem| quorate_host::certificates(&pem))
        .and_then(|chain| describe_chain(&chain, role, &source, None))
        .map_err(|cause| Gap::new(format!("cannot read {source}: {cause}"), "Fix the file."))
}

/// The first certificate has `role` and should be valid for `host`. The others are CAs.
fn describe_chain(
    chain: &[CertificateDer<'_>],
    role: Role,
    source: &str,
    host: Option<&str>,
) -> Result<Vec<Certificate>, String> {
    let each = chain.iter().enumerate().map(|(at, der)| match at {
        0 => describe(der, role, source, host),
        _ => describe(der, Role::Ca, source, None),
    });
    each.collect()
}

fn describe(
    der: &CertificateDer<'_>,
    role: Role,
    source: &str,
    host: Option<&str>,
) -> Result<Certificate, String> {
    let info = CertificateInfo::read(der)?;
    let (_, parsed) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
    let [subject, issuer] =
        [parsed.subject(), parsed.issuer()].map(|name| printable(name.to_string().as_bytes()));
    // "Never expires" is written as the end of the year 9999, just beyond the range of `Timestamp`.
    let time = |seconds| Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX);
    let hosts = info.hosts.iter().map(|name| printable(name.as_bytes()));
    Ok(Certificate {
        role,
        member: None,
        source: source.to_owned(),
        is_auto_generated: subject == issuer && info.common_name.is_empty() && host.is_some(),
        subject,
        issuer,
        not_before: time(info.not_before),
        not_after: time(info.not_after),
        names: hosts.chain(info.addresses.iter().map(ToString::to_string)).collect(),
        missing_name: host.filter(|host| !info.is_valid_for(host)).map(str::to_owned),
        allows_server_auth: info.usage.is_none_or(|usage| usage.serves),
        allows_client_auth: info.usage.is_none_or(|usage| usage.calls),
    })
}

/// Adds the CAs that `found` depends on, and returns the names of those that are not available.
///
/// A bundle may hold unrelated CAs, and an old and a renewed certificate of the same CA. Those do not count.
fn add_issuers(found: &mut Vec<Certificate>, authorities: &[Certificate]) -> Vec<String> {
    let (mut seen, mut missing) = (Vec::new(), Vec::new());
    let mut next = 0;
    while let Some(Certificate { subject, issuer, .. }) = found.get(next).cloned() {
        next += 1;
        if subject == issuer || seen.contains(&issuer) {
            continue;
        }
        seen.push(issuer.clone());
        let candidates = authorities.iter().filter(|ca| ca.subject == issuer);
        match candidates.max_by_key(|ca| ca.not_after) {
            Some(ca) => found.push(ca.clone()),
            None => missing.push(issuer),
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::samples;

    #[test]
    fn only_the_newest_certificate_of_each_issuer_counts() {
        let certificate = |role, subject: &str, issuer: &str, days| Certificate {
            subject: subject.into(),
            issuer: issuer.into(),
            ..samples::certificate(role, None, days)
        };
        let mut found = vec![
            certificate(Role::Server, "n1", "intermediate", 90),
            certificate(Role::Peer, "n1", "peer CA", 90),
        ];
        let authorities = [
            certificate(Role::Ca, "unrelated", "unrelated", -5),
            certificate(Role::Ca, "root", "root", 900),
            certificate(Role::Ca, "root", "root", -5),
            certificate(Role::Ca, "intermediate", "root", 10),
        ];
        assert_eq!(add_issuers(&mut found, &authorities), ["peer CA"]);
        assert_eq!(found[2..], [authorities[3].clone(), authorities[1].clone()]);
    }
}
