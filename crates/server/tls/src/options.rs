//! The TLS settings of a listener, as given by the flags.

use std::path::PathBuf;

/// The TLS versions that etcd supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    Tls12,
    Tls13,
}

/// A certificate file and its key file, both PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The certificate, followed by any intermediates.
    pub cert: PathBuf,
    /// Key: PKCS#1, PKCS#8 or SEC1.
    pub key: PathBuf,
}

/// Restrictions on a certificate, in addition to being signed by a trusted CA.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Allowed {
    #[default]
    Any,
    /// One of these CommonNames.
    CommonNames(Vec<String>),
    /// The certificate must be valid for one of these host names or IP addresses.
    Hosts(Vec<String>),
}

/// The TLS settings for clients (including the metrics listeners) or for peers (in both directions).
#[derive(Clone, Debug)]
pub struct TlsOptions {
    /// `client` or `peer`, for logs and metrics.
    pub listener: &'static str,
    /// This member's certificate and key.
    pub pair: Pair,
    /// A different pair for outgoing connections.
    pub client_pair: Option<Pair>,
    /// The CAs for both directions. Defaults to the system's.
    pub trusted_ca: Option<PathBuf>,
    /// Require a client certificate even without `trusted_ca`, and use its CommonName as the user name.
    pub client_cert_auth: bool,
    /// Revoked certificates, DER or PEM.
    pub crl: Option<PathBuf>,
    pub allowed: Allowed,
    /// IANA numbers of the TLS 1.2 suites to offer; empty for all.
    pub cipher_suites: Vec<u16>,
    pub min_version: Version,
    pub max_version: Version,
    /// The pair comes from `--auto-tls`. There is no common CA, so members do not verify each other.
    pub is_self_signed: bool,
    /// If a client certificate has SANs, one must match the client's address.
    pub checks_address: bool,
    /// The name to expect in server certificates, instead of the URL's host.
    pub server_name: Option<String>,
}

impl TlsOptions {
    /// Whether clients must present a certificate. As in etcd, setting a trusted CA implies this.
    pub fn requires_client_cert(&self) -> bool {
        self.client_cert_auth || self.trusted_ca.is_some()
    }

    pub(super) fn files(&self) -> Vec<PathBuf> {
        let pairs = std::iter::once(&self.pair).chain(&self.client_pair);
        let pairs = pairs.flat_map(|pair| [&pair.cert, &pair.key]);
        pairs.chain(&self.trusted_ca).chain(&self.crl).cloned().collect()
    }
}
