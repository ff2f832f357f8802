//! TLS configuration for the v2 commands.

use super::error::{Failure, Outcome};
use quorate_net::{ServerTrust, TrustedCas, key_pair};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;

/// File paths. An empty path means unset.
pub struct Files {
    pub ca: String,
    pub cert: String,
    pub key: String,
}

/// TLS settings for `https://` endpoints.
pub struct Tls {
    has_files: bool,
    config: Arc<ClientConfig>,
}

impl Tls {
    /// Loads the given files. Fails if one is missing or invalid.
    pub fn new(files: Files) -> Outcome<Tls> {
        let has_files = !files.ca.is_empty() || !files.cert.is_empty() || !files.key.is_empty();
        Ok(Tls { has_files, config: configure(&files)? })
    }

    /// Whether any TLS file was given, which makes endpoints without a scheme use TLS.
    pub fn is_enabled(&self) -> bool {
        self.has_files
    }

    pub fn config(&self) -> Arc<ClientConfig> {
        self.config.clone()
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
        path => TrustedCas::new(&certificates(path)?).map_err(|error| unusable(path, &error))?,
    };
    let mut own = None;
    if !cert.is_empty() {
        let pem = std::fs::read(key).map_err(|error| unusable(key, &error))?;
        own = Some(key_pair(certificates(cert)?, &pem).map_err(|error| unusable(key, &error))?);
    }
    let config = ServerTrust::verifying(cas).client_config(own);
    Ok(Arc::new(config.map_err(|error| tls_error(format!("cannot set up TLS: {error}")))?))
}

/// All certificates of a PEM file.
fn certificates(path: &str) -> Outcome<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(path).map_err(|error| unusable(path, &error))?;
    quorate_net::certificates(&text).map_err(|cause| unusable(path, &cause))
}

fn unusable(path: &str, cause: &dyn std::fmt::Display) -> Failure {
    tls_error(format!("cannot use {path}: {cause}"))
}

fn tls_error(text: String) -> Failure {
    Failure::general(text)
}
