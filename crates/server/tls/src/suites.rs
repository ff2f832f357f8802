//! Maps the configured TLS versions and cipher suites to those of rustls.

use super::error::TlsError;
use super::options::{TlsOptions, Version};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{SupportedProtocolVersion, version};
use std::sync::Arc;

pub(super) fn versions(options: &TlsOptions) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(Version::Tls13, &version::TLS13), (Version::Tls12, &version::TLS12)];
    let is_asked = |it: &Version| (options.min_version..=options.max_version).contains(it);
    all.iter().filter(|(known, _)| is_asked(known)).map(|(_, version)| *version).collect()
}

/// A provider with the configured TLS 1.2 suites. As in Go, TLS 1.3 suites are not configurable. Fails if no suite remains.
pub(super) fn provider(options: &TlsOptions) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    if options.cipher_suites.is_empty() {
        return Ok(Arc::new(provider));
    }
    let is_configured = |id: u16| options.cipher_suites.contains(&id);
    provider
        .cipher_suites
        .retain(|suite| suite.tls13().is_some() || is_configured(u16::from(suite.suite())));
    let has_tls12_suite = provider.cipher_suites.iter().any(|suite| suite.tls13().is_none());
    if !has_tls12_suite && options.max_version == Version::Tls12 {
        return Err(TlsError::Setup(
            "none of the suites in --cipher-suites is supported; CBC, 3DES, RC4 and RSA key exchange are insecure and not built in"
                .to_owned(),
        ));
    }
    Ok(Arc::new(provider))
}
