//! Parses X.509 certificates, and matches their names.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::asn1_rs::Tag;
use x509_parser::error::X509Error;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

/// The certificate fields that etcd's checks use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Empty if absent. If there are several, the last one, as in Go.
    pub common_name: String,
    /// DNS SANs, including `*.` wildcards.
    pub hosts: Vec<String>,
    /// IP SANs. An IPv4-mapped address is stored as IPv4.
    pub addresses: Vec<IpAddr>,
    /// Serial number, without leading zeros.
    pub serial: Vec<u8>,
    /// Unix time in seconds.
    pub not_before: i64,
    /// Unix time in seconds.
    pub not_after: i64,
    /// `None` if the certificate has no extended key usage.
    pub usage: Option<Usage>,
    /// The distinguished name in DER. Go compares names byte by byte.
    pub subject: Vec<u8>,
    /// The distinguished name in DER.
    pub issuer: Vec<u8>,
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
        CertificateInfo::of(&parse(der)?).map_err(|error| error.to_string())
    }

    pub(super) fn of(certificate: &X509Certificate<'_>) -> Result<CertificateInfo, X509Error> {
        let common_name = certificate.subject().iter_common_name().last();
        let mut info = CertificateInfo {
            common_name: common_name.and_then(text).unwrap_or_default(),
            serial: strip_leading_zeros(certificate.raw_serial()).to_vec(),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            usage: certificate.extended_key_usage()?.map(|usage| Usage {
                server_auth: usage.value.any || usage.value.server_auth,
                client_auth: usage.value.any || usage.value.client_auth,
            }),
            subject: certificate.subject().as_raw().to_vec(),
            issuer: certificate.issuer().as_raw().to_vec(),
            ..CertificateInfo::default()
        };
        let names = certificate.subject_alternative_name()?;
        for name in names.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(host) => info.hosts.push((*host).to_owned()),
                GeneralName::IPAddress(bytes) => info.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        Ok(info)
    }

    /// Like Go's `VerifyHostname`: an IP address must match an IP SAN, and a name must match a DNS SAN.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        match bare.parse::<IpAddr>() {
            Ok(address) => self.addresses.contains(&address.to_canonical()),
            Err(_) => self.hosts.iter().any(|pattern| matches_host(pattern, host)),
        }
    }

    /// The DNS SANs, then the IP SANs.
    pub fn names(&self) -> Vec<String> {
        self.hosts.iter().cloned().chain(self.addresses.iter().map(IpAddr::to_string)).collect()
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

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, String> {
    Ok(X509Certificate::from_der(der).map_err(|error| error.to_string())?.1)
}

/// Strips the byte-order mark that some editors add.
pub(super) fn strip_bom(pem: &[u8]) -> &[u8] {
    pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem)
}

/// A DER integer may have a leading zero that only marks it as non-negative.
pub(super) fn strip_leading_zeros(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    &serial[zeros..]
}

/// Older OpenSSL configurations choose T61String for a name with an underscore, and BMPString beyond Latin-1.
fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag() {
        Tag::T61String => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            String::from_utf16(&Vec::from_iter(units.iter().copied().map(u16::from_be_bytes))).ok()
        }
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(|bytes| IpAddr::from(bytes).to_canonical()),
        _ => None,
    }
}

/// A wildcard is the whole first label, and matches exactly one. Only the host may end with a dot. If either is not a
/// host name, they must be equal.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (relative, parent) = (host.strip_suffix('.').unwrap_or(host), pattern.strip_prefix("*."));
    if !is_host_name(relative) || !is_host_name(parent.unwrap_or(pattern)) {
        return !relative.is_empty() && pattern.eq_ignore_ascii_case(host);
    }
    match parent {
        None => pattern.eq_ignore_ascii_case(relative),
        Some(parent) => {
            relative.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(parent))
        }
    }
}

fn is_host_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    name.split('.')
        .all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed))
}

#[cfg(test)]
mod unit {
    use super::*;

    /// Names are compared as Go compares them.
    #[test]
    fn wildcards_match_one_label() {
        for (pattern, host, matches) in [
            ("*.example.com", "a.example.com", true),
            ("*.example.com", "a_b.example.com.", true),
            ("A.example.com", "a.EXAMPLE.com.", true),
            ("*.com", "example.com", true),
            ("a.example.com.", "a.example.com.", true),
            ("a.*.com", "a.*.com", true),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", ".example.com", false),
            ("*.example.com", "example.com", false),
            ("*.example.com", "-a.example.com", false),
            ("*.example.com.", "a.example.com.", false),
            ("a.example.com.", "a.example.com", false),
            ("a.example.com", "a.example.com..", false),
            ("a*.example.com", "ab.example.com", false),
            ("a.*.com", "a.example.com", false),
            ("*.*.com", "a.example.com", false),
            ("*", "localhost", false),
            (".", ".", false),
            ("", "", false),
        ] {
            assert_eq!(matches_host(pattern, host), matches, "{pattern} for {host}");
        }
    }
}
