//! Builds rustls configurations from the user's certificate and key files.

use crate::config::Tls;
use crate::error::{ClientError, Result};
use crate::relay;
use quorate_net::{CertificateInfo, ServerTrust, TrustedCas, key_pair};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

/// A TLS configuration that reloads when its files change, so certificates can be rotated without a
/// restart.
pub(crate) struct Reloader {
    files: Tls,
    alpn: Vec<u8>,
    loaded: Mutex<Loaded>,
}

struct Loaded {
    config: Arc<ClientConfig>,
    mtimes: [Option<SystemTime>; 3],
}

impl Reloader {
    pub(crate) fn new(files: Tls, alpn: &[u8]) -> Result<Reloader> {
        let loaded = Loaded { mtimes: mtimes(&files), config: client_config(&files, alpn)? };
        Ok(Reloader { files, alpn: alpn.to_vec(), loaded: Mutex::new(loaded) })
    }

    /// Reloads if the files changed. Invalid files may be half-written, so they leave the last good
    /// configuration in place.
    pub(crate) fn current(&self) -> Arc<ClientConfig> {
        let mtimes = mtimes(&self.files);
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.mtimes != mtimes
            && let Ok(config) = client_config(&self.files, &self.alpn)
        {
            *loaded = Loaded { config, mtimes };
        }
        Arc::clone(&loaded.config)
    }
}

/// The files' modification times.
fn mtimes(files: &Tls) -> [Option<SystemTime>; 3] {
    [&files.ca, &files.cert, &files.key]
        .map(|path| path.as_ref().and_then(|path| std::fs::metadata(path).ok()?.modified().ok()))
}

/// `alpn` selects gRPC (`h2`) or plain HTTP (`http/1.1`).
fn client_config(tls: &Tls, alpn: &[u8]) -> Result<Arc<ClientConfig>> {
    let trust = match &tls.ca {
        _ if tls.skip_verify => ServerTrust::insecure(),
        Some(path) => {
            let cas = TrustedCas::new(&certificates(path)?);
            ServerTrust::verifying(cas.map_err(|cause| unreadable("CA", path, &cause))?)
        }
        None => ServerTrust::verifying(TrustedCas::from_system()),
    };
    let own = match (&tls.cert, &tls.key) {
        (Some(cert), Some(key)) => {
            let chain = certificates(cert)?;
            let pem =
                relay::read(key).map_err(|error| unreadable("key", key, &error.to_string()))?;
            Some(
                key_pair(chain, &pem)
                    .map_err(|error| unreadable("key", key, &error.to_string()))?,
            )
        }
        (None, None) => None,
        _ => {
            return Err(ClientError::Config(
                "KeyFile and CertFile must both be present[key: , cert: ]".to_owned(),
            ));
        }
    };
    let mut config = (trust.client_config(own))
        .map_err(|error| ClientError::Config(format!("cannot set up TLS: {error}")))?;
    config.alpn_protocols = vec![alpn.to_vec()];
    Ok(Arc::new(config))
}

/// All certificates of a PEM file.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let text = relay::read(path).map_err(|error| error.to_string());
    let list = text.and_then(|text| quorate_net::certificates(&text));
    list.map_err(|cause| unreadable("certificate", path, &cause))
}

/// Expiry of the first certificate in a PEM file, in Unix seconds.
pub(crate) fn expiry(path: &Path) -> Option<i64> {
    certificates(path).ok()?.first().and_then(|certificate| expiry_of(certificate))
}

/// Expiry of a certificate, in Unix seconds.
pub(crate) fn expiry_of(certificate: &CertificateDer<'_>) -> Option<i64> {
    CertificateInfo::read(certificate).ok().map(|info| info.not_after)
}

fn unreadable(what: &str, path: &Path, cause: &str) -> ClientError {
    ClientError::Config(format!("cannot use {what} file {}: {cause}", path.display()))
}
