//! TLS configuration for the v2 commands.

use super::error::{Failure, Outcome};
use quorate_host::{ServerTrust, TrustedCas};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::cell::OnceCell;
use std::sync::Arc;

/// File paths. An empty path means unset.
pub struct Files {
    pub ca: String,
    pub cert: String,
    pub key: String,
}

/// TLS settings for `https://` endpoints. The system's CAs are slow to load and rarely needed, so
/// they are loaded on the first TLS connection.
pub struct Tls {
    files: Files,
    cached: OnceCell<Arc<ClientConfig>>,
}

impl Tls {
    /// Loads the given files. Fails if one is missing or invalid.
    pub fn new(files: Files) -> Outcome<Tls> {
        let has_files = !files.ca.is_empty() || !files.cert.is_empty() || !files.key.is_empty();
        let tls = Tls { files, cached: OnceCell::new() };
        if has_files {
            tls.config()?;
        }
        Ok(tls)
    }

    /// Whether any TLS file was given, which makes endpoints without a scheme use TLS. `new` fills
    /// `cached` only in that case, so call this before the first connection.
    pub fn is_enabled(&self) -> bool {
        self.cached.get().is_some()
    }

    /// Returns the configuration, building it on first use.
    pub fn config(&self) -> Outcome<Arc<ClientConfig>> {
        if let Some(cached) = self.cached.get() {
            return Ok(cached.clone());
        }
        let config = configure(&self.files)?;
        Ok(self.cached.get_or_init(|| config).clone())
    }
}

fn configure(files: &Files) -> Outcome<Arc<ClientConfig>> {
    let Files { ca, cert, key } = files;
    if cert.is_empty() != key.is_empty() {
        return Err(tls_error(format!(
            "KeyFile and CertFile must both be present[key: {key}, cert: {cert}]"
        )));
    }
    for path in [cert, key, ca].into_iter().filter(|path| !path.is_empty()) {
        std::fs::File::open(path)
            .map_err(|error| tls_error(format!("open {path}: {}", crate::go::io_text(&error))))?;
    }
    let cas = match ca.as_str() {
        "" => TrustedCas::from_system(),
        path => TrustedCas::new(certificates(path)?).map_err(|error| unusable(path, &error))?,
    };
    let cannot = |error: &dyn std::fmt::Display| tls_error(format!("cannot set up TLS: {error}"));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let trust = ServerTrust::verifying(cas, provider.clone()).map_err(|e| cannot(&e))?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| cannot(&error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust));
    if cert.is_empty() {
        return Ok(Arc::new(builder.with_no_client_auth()));
    }
    let private = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, &error))?;
    let config = builder.with_client_auth_cert(certificates(cert)?, private);
    Ok(Arc::new(config.map_err(|error| unusable(cert, &error))?))
}

/// All certificates of a PEM file.
fn certificates(path: &str) -> Outcome<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(path).map_err(|error| unusable(path, &error))?;
    quorate_host::certificates(&text).map_err(|cause| unusable(path, &cause))
}

fn unusable(path: &str, cause: &dyn std::fmt::Display) -> Failure {
    tls_error(format!("cannot use {path}: {cause}"))
}

fn tls_error(text: String) -> Failure {
    Failure::general(text)
}
