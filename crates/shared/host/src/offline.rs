//! Predicts, without a connection, whether a server or a client would accept a certificate.
//!
//! Only faults that etcd also rejects are reported, because Go accepts some certificates that webpki
//! does not.

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error};

use crate::{CertificateInfo, TrustedCas};

/// The end of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Client,
}

/// Checks everything but the issuer. The error completes a sentence about the file.
pub fn check_certificate(
    chain: &[CertificateDer<'_>],
    role: Role,
    host: Option<&str>,
) -> Result<(), String> {
    let info = CertificateInfo::read(chain.first().ok_or("is empty")?);
    let info = info.map_err(|error| format!("is invalid: {error}"))?;
    let now = UnixTime::now().as_secs().cast_signed();
    let mismatched_host = host.filter(|host| !info.is_valid_for(host));
    let fault = match (role, info.usage, mismatched_host) {
        _ if info.not_after < now => "has expired",
        _ if info.not_before > now => "is not valid yet",
        (_, _, Some(host)) => return Err(format!("is not valid for {host}")),
        (Role::Server, Some(usage), _) if !usage.server_auth => "lacks the serverAuth usage",
        (Role::Client, Some(usage), _) if !usage.client_auth => "lacks the clientAuth usage",
        _ => return Ok(()),
    };
    Err(fault.to_owned())
}

impl TrustedCas {
    /// False only if the certificate definitely has another issuer.
    pub fn may_have_issued(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some((leaf, others)) = chain.split_first() else { return true };
        let (provider, now) = (default_provider(), UnixTime::now());
        let all = provider.signature_verification_algorithms.all;
        // Try both roles: webpki checks the usage first, so possibly only one gets as far as the issuer.
        let as_server = ParsedCertificate::try_from(leaf).and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, others, now, all)
        });
        let client =
            WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.into());
        let as_client = client.build().map(|client| client.verify_client_cert(leaf, others, now));
        let is_foreign = |error: Option<Error>| {
            use CertificateError::{BadSignature, UnknownIssuer};
            matches!(error, Some(Error::InvalidCertificate(UnknownIssuer | BadSignature)))
        };
        self.verify_if_listed(leaf, now, false).is_some()
            || !(is_foreign(as_server.err()) || is_foreign(as_client.ok().and_then(Result::err)))
    }
}
