//! TLS configuration for the v2 commands.

use super::error::Outcome;
use quorate_context::Error;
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

impl Files {
    /// Whether any file was given, which makes endpoints without a scheme use TLS.
    pub fn has_any(&self) -> bool {
        !self.ca.is_empty() || !self.cert.is_empty() || !self.key.is_empty()
    }
}

/// Loads the given files. Fails if one is missing or invalid.
pub fn configure(files: &Files) -> Outcome<Arc<ClientConfig>> {
    let Files { ca, cert, key } = files;
    if cert.is_empty() != key.is_empty() {
        return Err(Error::failed(format!(
            "KeyFile and CertFile must both be present[key: {key}, cert: {cert}]"
        )));
    }
    for path in [cert, key, ca].into_iter().filter(|path| !path.is_empty()) {
        std::fs::File::open(path).map_err(|error| {
            Error::failed(format!("open {path}: {}", crate::go::io_text(&error)))
        })?;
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
    Ok(Arc::new(config.map_err(|error| Error::failed(format!("cannot set up TLS: {error}")))?))
}

/// All certificates of a PEM file.
fn certificates(path: &str) -> Outcome<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(path).map_err(|error| unusable(path, &error))?;
    quorate_net::certificates(&text).map_err(|cause| unusable(path, &cause))
}

fn unusable(path: &str, cause: &dyn std::fmt::Display) -> Error {
    Error::failed(format!("cannot use {path}: {cause}"))
}
