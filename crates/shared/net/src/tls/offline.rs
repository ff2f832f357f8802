//! Predicts, without a connection, whether a server or a client would accept a certificate. Only faults that every etcd
//! release rejects are reported.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::rules::check_dates;
use super::{CertificateInfo, Role};

/// Checks everything but the issuer. The error completes a sentence about the file.
pub fn check_certificate(
    chain: &[CertificateDer<'_>],
    role: Role,
    host: Option<&str>,
) -> Result<(), String> {
    let info = CertificateInfo::read(chain.first().ok_or("is empty")?);
    let info = info.map_err(|error| format!("is invalid: {error}"))?;
    match (check_dates(&info, UnixTime::now()), host) {
        (Err(CertificateError::ExpiredContext { .. }), _) => Err("has expired".to_owned()),
        (Err(_), _) => Err("is not valid yet".to_owned()),
        (_, Some(host)) if !info.is_valid_for(host) => Err(format!("is not valid for {host}")),
        _ if !role.is_allowed_by(&info) => Err(format!("lacks the {} usage", role.usage())),
        _ => Ok(()),
    }
}
