//! Certificate revocation lists. As in etcd, a list's signature and dates are not checked: the file is trusted like the rest
//! of the member's configuration.

use super::certificate::strip_leading_zeros;
use std::collections::HashSet;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

/// Revoked serial numbers.
#[derive(Debug, Default)]
pub struct Revoked(HashSet<Vec<u8>>);

impl Revoked {
    /// Accepts DER and PEM, although Go's newer parser accepts only DER.
    pub fn read(bytes: &[u8]) -> Result<Revoked, String> {
        let is_pem = bytes.trim_ascii_start().starts_with(b"-----BEGIN");
        let pem;
        let der = if is_pem {
            let read = x509_parser::pem::parse_x509_pem(bytes);
            pem = read.map_err(|error| error.to_string())?.1;
            &pem.contents[..]
        } else {
            bytes
        };
        let list = CertificateRevocationList::from_der(der);
        let (_, list) = list.map_err(|error| error.to_string())?;
        let serials = list.iter_revoked_certificates();
        Ok(Revoked(serials.map(|cert| strip_leading_zeros(cert.raw_serial()).to_vec()).collect()))
    }

    /// `serial` must have no leading zeros.
    pub fn contains(&self, serial: &[u8]) -> bool {
        self.0.contains(serial)
    }
}
