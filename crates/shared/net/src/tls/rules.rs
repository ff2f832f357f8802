//! What Go's `crypto/x509` demands of each certificate in a path. OpenSSL's purposes and security levels are stricter in
//! some cases and laxer in others, so they stay off.

use std::time::Duration;

use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKeyRef};
use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_parser::oid_registry as oid;
use x509_parser::prelude::X509Certificate;
use x509_parser::signature_algorithm::SignatureAlgorithm;
use x509_parser::x509::X509Version;

use super::certificate::CertificateInfo;
use super::path::{Certificate, rejection};

pub(super) const SUPPORTED_KEYS: &str =
    "RSA of 1024 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519";

/// The end of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Client,
}

impl Role {
    pub(super) fn is_allowed_by(self, certificate: &CertificateInfo) -> bool {
        certificate.usage.is_none_or(|usage| match self {
            Role::Server => usage.server_auth,
            Role::Client => usage.client_auth,
        })
    }

    pub(super) fn usage(self) -> &'static str {
        match self {
            Role::Server => "serverAuth",
            Role::Client => "clientAuth",
        }
    }
}

pub(super) fn check_dates(info: &CertificateInfo, time: UnixTime) -> Result<(), CertificateError> {
    let at = |second: i64| UnixTime::since_unix_epoch(Duration::from_secs(second.max(0) as u64));
    let (not_before, not_after) = (at(info.not_before), at(info.not_after));
    if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else {
        Ok(())
    }
}

/// Checks everything that depends on the path. The leaf's dates and names do not.
pub(super) fn check_path(
    path: &[&Certificate],
    role: Role,
    now: UnixTime,
) -> Result<(), CertificateError> {
    for (depth, certificate) in path.iter().enumerate() {
        let (info, is_leaf, is_anchor) = (&certificate.info, depth == 0, depth + 1 == path.len());
        let key = certificate.x509().and_then(|x509| x509.public_key());
        let fault = match check_dates(info, now) {
            Err(CertificateError::ExpiredContext { .. }) => "has expired".to_owned(),
            Err(_) => "is not valid yet".to_owned(),
            _ if !is_leaf && !certificate.is_ca => "is not allowed to sign certificates".to_owned(),
            _ if !key.is_ok_and(|key| is_supported_key(&key)) => {
                format!("has an unsupported key; use {SUPPORTED_KEYS}")
            }
            _ if !is_anchor && !certificate.has_supported_signature => {
                "has an insecure or unsupported signature, such as SHA-1; use SHA-256".to_owned()
            }
            _ if role.is_allowed_by(info) => continue,
            _ if is_leaf => return Err(CertificateError::InvalidPurpose),
            _ => format!("lacks the {} usage", role.usage()),
        };
        let kind = if is_leaf { "certificate" } else { "CA certificate" };
        return Err(rejection(format!("{kind} {:?} {fault}", info.common_name)));
    }
    Ok(())
}

/// A version 1 certificate cannot say whether it is a CA. The path builders let it sign only if it is trusted.
pub(super) fn is_ca(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage();
    (certificate.is_ca() || certificate.version() != X509Version::V3)
        && usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

pub(super) fn has_supported_signature(certificate: &X509Certificate<'_>) -> bool {
    let algorithm = &certificate.signature_algorithm;
    if let Ok(SignatureAlgorithm::RSASSA_PSS(pss)) = SignatureAlgorithm::try_from(algorithm) {
        let hashes_and_salts = [
            (&oid::OID_NIST_HASH_SHA256, 32),
            (&oid::OID_NIST_HASH_SHA384, 48),
            (&oid::OID_NIST_HASH_SHA512, 64),
        ];
        return hashes_and_salts.contains(&(pss.hash_algorithm_oid(), pss.salt_length()));
    }
    [
        oid::OID_PKCS1_SHA256WITHRSA,
        oid::OID_PKCS1_SHA384WITHRSA,
        oid::OID_PKCS1_SHA512WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA256,
        oid::OID_SIG_ECDSA_WITH_SHA384,
        oid::OID_SIG_ECDSA_WITH_SHA512,
        oid::OID_SIG_ED25519,
    ]
    .contains(&algorithm.algorithm)
}

/// P-224 is useful only to a CA, because TLS 1.3 has no signature scheme for it.
pub(super) fn is_supported_key(key: &PKeyRef<impl HasPublic>) -> bool {
    match key.id() {
        Id::RSA => (1024..=8192).contains(&key.bits()),
        Id::EC => matches!(
            key.ec_key().ok().and_then(|key| key.group().curve_name()),
            Some(Nid::SECP224R1 | Nid::X9_62_PRIME256V1 | Nid::SECP384R1 | Nid::SECP521R1)
        ),
        id => id == Id::ED25519,
    }
}
