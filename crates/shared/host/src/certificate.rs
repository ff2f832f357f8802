//! Parses X.509 certificates. Verification is in `trust`.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::net::IpAddr;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The certificate fields that etcd's checks use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Empty if absent. If there are several, the last one, as in Go.
    pub common_name: String,
    /// DNS SANs, including `*.` wildcards.
    pub hosts: Vec<String>,
    /// IP SANs.
    pub addresses: Vec<IpAddr>,
    /// Serial number, without leading zeros.
    pub serial: Vec<u8>,
    /// Unix time in seconds.
    pub not_before: i64,
    /// Unix time in seconds.
    pub not_after: i64,
    /// `None` if the certificate has no extended key usage.
    pub usage: Option<Usage>,
}

/// Extended key usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// `serverAuth`.
    pub server_auth: bool,
    /// `clientAuth`.
    pub client_auth: bool,
}

impl CertificateInfo {
    pub fn read(der: &CertificateDer<'_>) -> Result<CertificateInfo, String> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
        let mut info = CertificateInfo {
            common_name: certificate
                .subject()
                .iter_common_name()
                .last()
                .and_then(|name| name.as_str().ok())
                .unwrap_or_default()
                .to_owned(),
            serial: strip_leading_zeros(certificate.raw_serial()).to_vec(),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            ..CertificateInfo::default()
        };
        if let Ok(Some(names)) = certificate.subject_alternative_name() {
            for name in &names.value.general_names {
                match name {
                    GeneralName::DNSName(host) => info.hosts.push((*host).to_owned()),
                    GeneralName::IPAddress(bytes) => info.addresses.extend(address(bytes)),
                    _ => {}
                }
            }
        }
        if let Ok(Some(usage)) = certificate.extended_key_usage() {
            let usage = usage.value;
            info.usage = Some(Usage {
                server_auth: usage.any || usage.server_auth,
                client_auth: usage.any || usage.client_auth,
            });
        }
        Ok(info)
    }

    /// Like Go's `VerifyHostname`: an IP address must match an IP SAN, and a name must match a DNS SAN.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        match bare.parse::<IpAddr>() {
            Ok(address) => self.addresses.contains(&address),
            Err(_) => self.hosts.iter().any(|pattern| matches_host(pattern, host)),
        }
    }
}

/// Parses all certificates in a PEM file. Fails if there are none.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let list: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(strip_bom(pem)).collect();
    let list = list.map_err(|error| error.to_string())?;
    if list.is_empty() {
        return Err("no PEM certificate found".to_owned());
    }
    Ok(list)
}

/// Strips the byte-order mark that some editors add.
pub fn strip_bom(pem: &[u8]) -> &[u8] {
    pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem)
}

/// A DER integer may have a leading zero that only marks it as non-negative.
pub fn strip_leading_zeros(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    &serial[zeros..]
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

/// A wildcard matches exactly one label, the first.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.trim_end_matches('.'), host.trim_end_matches('.'));
    if pattern.is_empty() || host.is_empty() {
        return false;
    }
    match pattern.strip_prefix("*.") {
        None => pattern.eq_ignore_ascii_case(host),
        Some(rest) => host
            .split_once('.')
            .is_some_and(|(first, tail)| !first.is_empty() && tail.eq_ignore_ascii_case(rest)),
    }
}

#[cfg(test)]
mod unit {
    use super::*;

    /// Names are compared as Go compares them.
    #[test]
    fn wildcards_match_one_label() {
        assert!(matches_host("*.example.com", "a.example.com"));
        assert!(matches_host("A.example.com", "a.EXAMPLE.com."));
        assert!(!matches_host("*.example.com", "a.b.example.com"));
        assert!(!matches_host("*.example.com", ".example.com"));
        assert!(!matches_host("*.example.com", "example.com"));
        assert!(!matches_host("", ""));
    }
}
