//! Collects the certificates that a cluster depends on: each member's server and peer certificate, this program's
//! client certificate, and the CAs that issued them.
//!
//! A `Gap` is something that could not be checked, with the reason and a remedy.

use std::path::Path;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use jiff::{SignedDuration, Timestamp};
use quorate_client::{Config, Tls};
use quorate_net::{CertificateInfo, MemberUrl, TrustedCas};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{Certificate, CertificateRole as Role, Certificates, Dated, Gap, GapKind, saved};
use crate::findings::{limits, names};
use crate::plan::Target;
use quorate_advice::text::printable;
use quorate_observe::handshake::{Handshake, handshake, read_pem};
use quorate_observe::{ClusterSnapshot, MemberSnapshot, MemberState, is_loopback, is_same};

/// A certificate that expires this soon is likely to be replaced while this program runs.
const URGENT_EXPIRY: SignedDuration = SignedDuration::from_hours(24);

/// Reads each started member's chains with TLS handshakes, and the client certificate from its file. Then follows every
/// chain to its CAs. `state_dir` caches the peer certificates between runs.
pub(super) async fn inspect(
    config: &Config,
    cluster: &ClusterSnapshot,
    timeout: Duration,
    state_dir: Option<&Path>,
) -> Certificates {
    let started = cluster.members.iter().filter(|m| m.state != MemberState::NeverStarted);
    let listeners = started.flat_map(|member| {
        let server = client_url(config, cluster, member).map(|url| (member, Role::Server, url));
        let peers = member.peer_urls.iter().map(move |url| (member, Role::Peer, url.clone()));
        server.into_iter().chain(peers)
    });
    let listeners = listeners.filter(|(_, _, url)| url.starts_with("https://"));
    let handshakes = listeners.map(|(member, role, url)| async move {
        let read = read_presented(config, member, role, &url, timeout);
        match state_dir.filter(|_| role == Role::Peer) {
            Some(dir) => cached_or_read(dir, member, &url, read).await,
            None => read.await,
        }
    });
    let mut chains = join_all(handshakes).await;
    let Tls { ca, cert, .. } = config.tls.clone().unwrap_or_default();
    if let Some(path) = &cert {
        chains.push(read_chain(path, Role::Client).await);
    }
    let mut result = Certificates::default();
    result.gaps.extend(balancer_gap(config, cluster));
    let mut trusted = Vec::new();
    if let Some(path) = &ca {
        match read_chain(path, Role::Ca).await {
            Ok(bundle) => trusted = bundle,
            Err(gap) => result.gaps.push(gap),
        }
    }
    let mut used_cas: Vec<Parsed> = Vec::new();
    for chain in chains {
        let traced = chain.and_then(|chain| {
            result.found.extend(chain.first().map(|leaf| leaf.facts.clone()));
            add_issuers(&chain, &trusted, &mut used_cas)
        });
        result.gaps.extend(traced.err().filter(|gap| !result.gaps.contains(gap)));
    }
    result.found.extend(used_cas.into_iter().map(|ca| ca.facts));
    result
}

/// The audit of the certificates alone, for a caller that runs no [`super::Auditor`].
pub fn read_certificates<'a>(
    config: &'a Config,
    cluster: &'a ClusterSnapshot,
    timeout: Duration,
) -> BoxFuture<'a, Dated<Certificates>> {
    Box::pin(async move {
        Dated { at: cluster.at, result: inspect(config, cluster, timeout, None).await }
    })
}

/// When the first CA expires that the server certificates at the configured endpoints depend on. `None` without a CA
/// file, or if no endpoint responds with TLS.
pub async fn ca_expiry(config: &Config, timeout: Duration) -> Option<Timestamp> {
    let tls = config.tls.as_ref()?;
    let trusted = read_chain(tls.ca.as_ref()?, Role::Ca).await.ok()?;
    let mut used_cas = Vec::new();
    for endpoint in &config.endpoints {
        let url = match MemberUrl::new(endpoint).scheme {
            None => format!("https://{endpoint}"),
            Some(_) => endpoint.clone(),
        };
        if url.starts_with("https://")
            && let Ok(Handshake { chain, .. }) = handshake(&url, Some(tls), timeout).await
            && let Ok(chain) = describe_chain(&chain, Role::Server, &url, None)
        {
            // The CAs below an unknown one still count.
            drop(add_issuers(&chain, &trusted, &mut used_cas));
        }
    }
    used_cas.iter().map(|ca| ca.facts.not_after).min()
}

/// A certificate's description, and its encoding for verifying signatures.
#[derive(Clone, Serialize, Deserialize)]
struct Parsed {
    facts: Certificate,
    der: Vec<u8>,
}

/// Whether a certificate is about to expire or is not valid yet, so that the result is likely to change soon.
pub(super) fn is_urgent(certificates: &Certificates, now: Timestamp) -> bool {
    let mut verified = certificates.found.iter().filter(|cert| !cert.is_auto_generated);
    verified.any(|cert| cert.not_after.duration_since(now) < URGENT_EXPIRY || cert.not_before > now)
}

/// The URL at which to read a member's server certificate. A handshake does not identify the member, so the polled
/// endpoint is avoided if it may be a load balancer. The first of these that applies wins:
///
/// 1. Behind a known balancer: the member's first own address, or `None`.
/// 2. The polled endpoint, if the member advertises it as its own.
/// 3. An own advertised URL that is not loopback, unless the polled endpoint is loopback and so may be a needed tunnel.
/// 4. The URL that [`Target::of`] prefers.
fn client_url(
    config: &Config,
    cluster: &ClusterSnapshot,
    member: &MemberSnapshot,
) -> Option<String> {
    let with_scheme = |endpoint: &str| match (MemberUrl::new(endpoint).scheme, &config.tls) {
        (None, Some(_)) => format!("https://{endpoint}"),
        _ => endpoint.to_owned(),
    };
    if cluster.is_behind_balancer(member) {
        return cluster.own_addresses(member).into_iter().next();
    }
    let polled = with_scheme(member.endpoint.as_deref()?);
    let is_shared = |url: &String| {
        cluster.members.iter().any(|other| other.id != member.id && other.client_urls.contains(url))
    };
    // Several members may advertise the same loopback URL, each for its own host.
    let own: Vec<&String> =
        member.client_urls.iter().filter(|url| is_loopback(url) || !is_shared(url)).collect();
    if own.iter().any(|url| is_same(url, &polled)) {
        return Some(polled);
    }
    if !is_loopback(&polled)
        && let Some(remote) = own.into_iter().find(|url| !is_loopback(url))
    {
        return Some(remote.clone());
    }
    Some(with_scheme(Target::of(cluster, member).url()))
}

/// The gap for the members whose server certificate can only be read through a load balancer.
fn balancer_gap(config: &Config, cluster: &ClusterSnapshot) -> Option<Gap> {
    let is_hidden = |member: &&MemberSnapshot| {
        member.client_urls.iter().any(|url| url.starts_with("https://"))
            && cluster.is_behind_balancer(member)
            && client_url(config, cluster, member).is_none()
    };
    let hidden =
        Some(names(cluster.members.iter().filter(is_hidden))).filter(|names| !names.is_empty())?;
    Some(Gap::new(
        format!("cannot tell the server certificates of {hidden} apart behind a load balancer"),
        "Pass each member's own URL in --endpoints.",
    ))
}

/// The chain that the member presents at `url`, leaf first.
async fn read_presented(
    config: &Config,
    member: &MemberSnapshot,
    role: Role,
    url: &str,
    timeout: Duration,
) -> Result<Vec<Parsed>, Gap> {
    let source = printable(url.as_bytes());
    let unreadable = |cause: String| {
        let (role, name) = (role.label(), member.label());
        let is_responding = member.term.known().is_some();
        let kind = if is_responding { GapKind::MayHideWarning } else { GapKind::SilentMember };
        Gap::new(
            format!("cannot read the {role} certificate of {name} at {source}: {cause}"),
            "Check again from a host that can reach this URL, while the member is running.",
        )
        .with_kind(kind)
    };
    let found = handshake(url, config.tls.as_ref(), timeout).await;
    let Handshake { host, chain, .. } = found.map_err(|error| unreadable(error.to_string()))?;
    let mut chain = describe_chain(&chain, role, &source, Some(&host)).map_err(unreadable)?;
    if let Some(leaf) = chain.first_mut() {
        leaf.facts.member = Some(member.id);
    }
    Ok(chain)
}

/// Reuses the saved peer certificate for up to an hour, if the member has a leader and the certificate is valid and far
/// from expiry. Many peer ports reject a client's certificate, and etcd logs a warning each time.
async fn cached_or_read(
    dir: &Path,
    member: &MemberSnapshot,
    url: &str,
    read: impl Future<Output = Result<Vec<Parsed>, Gap>>,
) -> Result<Vec<Parsed>, Gap> {
    let (file, now) = (dir.join(format!("peer-certificate-{}.json", member.id)), Timestamp::now());
    let is_fine = |Parsed { facts, .. }: &Parsed| {
        facts.source == url
            && facts.missing_name.is_none()
            && facts.not_before <= now
            && facts.not_after > now + limits::CERTIFICATE_WARNING
    };
    if matches!(member.leader.known(), Some(Some(_)))
        && let Some(last) = saved::load::<Vec<Parsed>>(&file).await
        && saved::is_recent(&last, now)
        && last.result.iter().all(is_fine)
    {
        return Ok(last.result);
    }
    let found = Dated { at: now, result: read.await? };
    drop(saved::save(&file, &found).await);
    Ok(found.result)
}

async fn read_chain(path: &Path, role: Role) -> Result<Vec<Parsed>, Gap> {
    let source = path.display().to_string();
    let pem = read_pem(path).await.map_err(|error| error.to_string());
    pem.and_then(|pem| quorate_net::certificates(&pem))
        .and_then(|chain| describe_chain(&chain, role, &source, None))
        .map_err(|cause| Gap::new(format!("cannot read {source}: {cause}"), "Fix the file."))
}

/// The first certificate has `role` and should be valid for `host`. The others are CAs.
fn describe_chain(
    chain: &[CertificateDer<'static>],
    role: Role,
    source: &str,
    host: Option<&str>,
) -> Result<Vec<Parsed>, String> {
    let each = chain.iter().enumerate().map(|(at, der)| {
        let (role, host) = if at == 0 { (role, host) } else { (Role::Ca, None) };
        Ok(Parsed { facts: describe(der, role, source, host)?, der: der.to_vec() })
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
    Ok(Certificate {
        role,
        member: None,
        source: source.to_owned(),
        is_auto_generated: subject == issuer && info.common_name.is_empty() && host.is_some(),
        subject,
        issuer,
        not_before: time(info.not_before),
        not_after: time(info.not_after),
        names: info.names().iter().map(|name| printable(name.as_bytes())).collect(),
        missing_name: host.filter(|host| !info.is_valid_for(host)).map(str::to_owned),
        allows_server_auth: info.usage.is_none_or(|usage| usage.server_auth),
        allows_client_auth: info.usage.is_none_or(|usage| usage.client_auth),
    })
}

/// Follows the signatures from the chain's leaf to a root, and adds the CAs on the way to `used_cas`.
///
/// `trusted` may hold unrelated CAs, or both the old and the renewed certificate of one CA. Certificates that the chain
/// does not depend on are left out.
fn add_issuers(
    chain: &[Parsed],
    trusted: &[Parsed],
    used_cas: &mut Vec<Parsed>,
) -> Result<(), Gap> {
    let Some(mut top) = chain.first() else { return Ok(()) };
    let [presented, listed] = [chain, trusted]
        .map(|list| Vec::from_iter(list.iter().map(|it| CertificateDer::from(&it.der[..]))));
    let issuers = TrustedCas::new(&listed).map(|cas| cas.issuers(&presented)).unwrap_or_default();
    let find = |der: &CertificateDer<'_>| trusted.iter().chain(chain).find(|ca| ca.der == **der);
    for ca in issuers.iter().filter_map(find) {
        if used_cas.iter().all(|known| known.der != ca.der) {
            used_cas.push(ca.clone());
        }
        top = ca;
    }
    match top.facts.subject == top.facts.issuer {
        true => Ok(()),
        false => Err(unknown_issuer(&top.facts, trusted)),
    }
}

fn unknown_issuer(certificate: &Certificate, trusted: &[Parsed]) -> Gap {
    let Certificate { role, source, issuer, .. } = certificate;
    match trusted.iter().any(|ca| ca.facts.subject == *issuer) {
        true => Gap::new(
            format!(
                "the {} certificate at {source} is signed by another {issuer} than the one in --cacert",
                role.label()
            ),
            "If that CA was generated again, the members may reject this certificate after a restart. Reissue it, or \
             pass a --cacert file that contains both CAs.",
        ),
        false => Gap::new(
            format!("the CA certificate {issuer} is neither presented nor in --cacert"),
            "To check its expiry, pass a --cacert file that contains it.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use testbed::Pki;

    /// The CA is generated twice with the same name, as kubeadm would.
    #[tokio::test]
    async fn the_issuer_is_found_by_its_signature() {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path()).unwrap();
        let leaf = read_chain(&pki.client("a").unwrap().cert, Role::Client).await.unwrap();
        let own = read_chain(&pki.ca(), Role::Ca).await.unwrap();
        let other = read_chain(&Pki::new(dir.path()).unwrap().ca(), Role::Ca).await.unwrap();
        let mut used_cas = Vec::new();
        let gap = add_issuers(&leaf, &other, &mut used_cas).unwrap_err();
        assert!(gap.reason.contains("is signed by another"), "{gap:?}");
        add_issuers(&leaf, &[own.clone(), other].concat(), &mut used_cas).unwrap();
        assert!(matches!(&used_cas[..], [only] if only.der == own[0].der));
    }

    #[tokio::test]
    #[ignore = "needs openssl"]
    async fn only_the_newest_certificate_of_a_renewed_ca_counts() {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path()).unwrap();
        let leaf = read_chain(&pki.client("a").unwrap().cert, Role::Client).await.unwrap();
        let renewed = read_chain(&pki.ca(), Role::Ca).await.unwrap().remove(0);
        let sign_again = "x509 -in ca.pem -signkey ca.key -days -1 -out expired.pem".split(' ');
        testbed::output(std::process::Command::new("openssl").args(sign_again).current_dir(&dir))
            .unwrap();
        let expired =
            read_chain(&dir.path().join("expired.pem"), Role::Ca).await.unwrap().remove(0);
        for trusted in [[expired.clone(), renewed.clone()], [renewed.clone(), expired]] {
            let mut used_cas = Vec::new();
            add_issuers(&leaf, &trusted, &mut used_cas).unwrap();
            let expiries: Vec<_> = used_cas.iter().map(|ca| ca.facts.not_after).collect();
            assert_eq!(expiries, [renewed.facts.not_after]);
        }
    }
}
