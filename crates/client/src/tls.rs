//! Makes rustls configurations from the files a user names. Reads files, opens no connection.

use crate::config::Tls;
use crate::error::{ClientError, Result};
use quorate_host::{Authorities, Facts, ServerTrust};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

/// The configuration made from a user's files, and made anew when they have changed: certificates are renewed while a
/// program runs.
pub(crate) struct Keeper {
    files: Tls,
    alpn: Vec<u8>,
    made: Mutex<Made>,
}

struct Made {
    config: Arc<ClientConfig>,
    times: [Option<SystemTime>; 3],
}

impl Keeper {
    /// Reads the files for the first time.
    pub(crate) fn new(files: Tls, alpn: &[u8]) -> Result<Keeper> {
        let made = Made { times: times(&files), config: client_config(&files, alpn)? };
        Ok(Keeper { files, alpn: alpn.to_vec(), made: Mutex::new(made) })
    }

    /// The configuration by the files of now. Files that cannot be used leave the last good one: they may be half written.
    pub(crate) fn current(&self) -> Arc<ClientConfig> {
        let times = times(&self.files);
        let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        if made.times != times
            && let Ok(config) = client_config(&self.files, &self.alpn)
        {
            *made = Made { config, times };
        }
        Arc::clone(&made.config)
    }
}

/// When the files were changed last.
fn times(files: &Tls) -> [Option<SystemTime>; 3] {
    [&files.ca, &files.cert, &files.key]
        .map(|path| path.as_ref().and_then(|path| std::fs::metadata(path).ok()?.modified().ok()))
}

/// The configuration for gRPC (`h2`) or plain HTTP (`http/1.1`), as `alpn` says.
fn client_config(tls: &Tls, alpn: &[u8]) -> Result<Arc<ClientConfig>> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| ClientError::Config(format!("TLS cannot be set up: {error}")))?;
    let trust = match &tls.ca {
        _ if tls.skip_verify => ServerTrust::in_anyone(provider),
        ca => {
            let authorities = match ca {
                Some(path) => Authorities::new(certificates(path)?)
                    .map_err(|error| unreadable("CA", path, &error.to_string()))?,
                None => Authorities::of_the_system(),
            };
            ServerTrust::in_those(authorities, provider)
                .map_err(|error| ClientError::Config(format!("TLS cannot be set up: {error}")))?
        }
    };
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(trust));
    let mut config = match (&tls.cert, &tls.key) {
        (Some(cert), Some(key)) => {
            let chain = certificates(cert)?;
            let text = std::fs::read(key);
            let text = text.map_err(|error| unreadable("key", key, &error.to_string()))?;
            let key = PrivateKeyDer::from_pem_slice(quorate_host::without_mark(&text))
                .map_err(|error| unreadable("key", key, &error.to_string()))?;
            builder.with_client_auth_cert(chain, key).map_err(|error| {
                ClientError::Config(format!("client certificate cannot be used: {error}"))
            })?
        }
        (None, None) => builder.with_no_client_auth(),
        _ => {
            return Err(ClientError::Config(
                "KeyFile and CertFile must both be present[key: , cert: ]".to_owned(),
            ));
        }
    };
    config.alpn_protocols = vec![alpn.to_vec()];
    Ok(Arc::new(config))
}

/// All certificates of a PEM file.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(path).map_err(|error| error.to_string());
    let list = text.and_then(|text| quorate_host::certificates(&text));
    list.map_err(|cause| unreadable("certificate", path, &cause))
}

/// When the first certificate of a PEM file ends, in Unix seconds.
pub(crate) fn ends(path: &Path) -> Option<i64> {
    certificates(path).ok()?.first().and_then(|certificate| ends_at(certificate))
}

/// When a certificate ends, in Unix seconds.
pub(crate) fn ends_at(certificate: &CertificateDer<'_>) -> Option<i64> {
    Facts::read(certificate).ok().map(|facts| facts.not_after)
}

fn unreadable(what: &str, path: &Path, cause: &str) -> ClientError {
    ClientError::Config(format!("{what} file {} cannot be used: {cause}", path.display()))
}
