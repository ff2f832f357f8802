//! The parsed TLS files of a listener, from which rustls configurations are built.
//!
//! Each connection gets a separate configuration, so that the certificate verifier can record why it rejected that
//! particular connection. Building one takes about a microsecond. Sessions are never resumed, so every connection is
//! verified in full.

use super::error::TlsError;
use super::expiry::Expiry;
use super::options::{Pair, TlsOptions};
use super::suites;
use super::verify::{ClientVerifier, RejectionReason, Rules, ServerVerifier};
use quorate_net::{KeyError, Revoked, ServerTrust, TrustedCas, key_pair};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DistinguishedName, ServerConfig, SupportedProtocolVersion};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Each file's contents or read error. Contains private keys, so never log it.
pub(super) type Contents = HashMap<PathBuf, Result<Vec<u8>, String>>;

/// For ALPN. gRPC needs `h2`, while `curl` and Prometheus may use `http/1.1`.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

pub(super) struct Material {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    server_cert: Arc<SingleCertAndKey>,
    client_cert: Arc<SingleCertAndKey>,
    /// The CAs' names for a certificate request. `None` if clients need no certificate.
    requested_cas: Option<Arc<[DistinguishedName]>>,
    authorities: TrustedCas,
    server_trust: Arc<ServerTrust>,
    rules: Arc<Rules>,
    pub expiry: Expiry,
}

pub(super) fn read_files(files: &[PathBuf]) -> Contents {
    let contents = |path: &PathBuf| std::fs::read(path).map_err(|error| error.to_string());
    files.iter().map(|path| (path.clone(), contents(path))).collect()
}

pub(super) struct Files<'a>(pub &'a Contents);

impl Files<'_> {
    fn bytes(&self, what: &'static str, path: &Path) -> Result<&[u8], TlsError> {
        match self.0.get(path) {
            Some(Ok(bytes)) => Ok(bytes),
            Some(Err(cause)) => Err(TlsError::file(what, path, cause)),
            None => Err(TlsError::file(what, path, "the file was not loaded")),
        }
    }

    fn certificates(
        &self,
        what: &'static str,
        path: &Path,
    ) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let list = quorate_net::certificates(self.bytes(what, path)?);
        list.map_err(|cause| TlsError::file(what, path, cause))
    }

    pub(super) fn pair(&self, Pair { cert, key }: &Pair) -> Result<CertifiedKey, TlsError> {
        let chain = self.certificates("certificate", cert)?;
        key_pair(chain, self.bytes("key", key)?).map_err(|error| match error {
            KeyError::Mismatch => TlsError::Mismatch { cert: cert.clone(), key: key.clone() },
            KeyError::Certificate(cause) => TlsError::file("certificate", cert, cause),
            KeyError::NotFound | KeyError::Unsupported => TlsError::file("key", key, error),
        })
    }

    fn revoked(&self, path: &Path) -> Result<Revoked, TlsError> {
        let what = "revocation list";
        Revoked::read(self.bytes(what, path)?).map_err(|cause| TlsError::file(what, path, cause))
    }
}

impl Material {
    pub(super) fn read(options: &TlsOptions, contents: &Contents) -> Result<Material, TlsError> {
        let files = Files(contents);
        let (provider, versions) = (suites::provider(options)?, suites::versions(options));
        if versions.is_empty() {
            return Err(TlsError::Setup("the minimum TLS version is above the maximum".to_owned()));
        }
        let server_key = Arc::new(files.pair(&options.pair)?);
        let client_key = match &options.client_pair {
            Some(pair) => Arc::new(files.pair(pair)?),
            None => server_key.clone(),
        };
        let ca_file = options.trusted_ca.as_deref().map(|path| files.certificates("CA", path));
        let ca_file = ca_file.transpose()?.unwrap_or_default();
        let expiry = Expiry::of(&[&server_key.cert, &client_key.cert], &ca_file);
        let authorities = authorities(options, &ca_file)?;
        let rules = Rules {
            allowed: options.allowed.clone(),
            revoked: options.crl.as_deref().map(|path| files.revoked(path)).transpose()?,
        };
        let server_trust = match options.is_self_signed {
            true => ServerTrust::insecure(),
            false => ServerTrust::verifying(authorities.clone()),
        };
        Ok(Material {
            provider,
            versions,
            server_cert: Arc::new(SingleCertAndKey::from(server_key)),
            client_cert: Arc::new(SingleCertAndKey::from(client_key)),
            requested_cas: options.requires_client_cert().then(|| authorities.subjects().into()),
            authorities,
            server_trust: Arc::new(server_trust),
            rules: Arc::new(rules),
            expiry,
        })
    }

    /// The configuration for one incoming connection. If verification fails, the reason is stored in `why`.
    pub(super) fn server_config(
        &self,
        why: &RejectionReason,
    ) -> Result<Arc<ServerConfig>, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)?;
        let builder = match &self.requested_cas {
            None => builder.with_no_client_auth(),
            Some(names) => builder.with_client_cert_verifier(Arc::new(ClientVerifier {
                requested_cas: names.clone(),
                authorities: self.authorities.clone(),
                rules: self.rules.clone(),
                why: why.clone(),
            })),
        };
        let mut config = builder.with_cert_resolver(self.server_cert.clone());
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        Ok(Arc::new(config))
    }

    /// The configuration for one outgoing connection.
    pub(super) fn client_config(
        &self,
        why: &RejectionReason,
        protocol: &[u8],
    ) -> Result<Arc<ClientConfig>, rustls::Error> {
        let verifier = ServerVerifier {
            trust: self.server_trust.clone(),
            rules: self.rules.clone(),
            why: why.clone(),
        };
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(self.client_cert.clone());
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![protocol.to_vec()];
        Ok(Arc::new(config))
    }
}

/// The CAs in the configured file or, if there is none and CAs are needed, the system's.
fn authorities(
    options: &TlsOptions,
    ca_file: &[CertificateDer<'_>],
) -> Result<TrustedCas, TlsError> {
    if let Some(path) = &options.trusted_ca {
        return TrustedCas::new(ca_file).map_err(|error| TlsError::file("CA", path, error));
    }
    if options.is_self_signed && !options.client_cert_auth {
        return Ok(TrustedCas::none());
    }
    let authorities = TrustedCas::from_system();
    // This also reads them from disk, which a handshake must not do.
    if authorities.is_empty() && options.client_cert_auth {
        return Err(TlsError::Setup(
            "client certificates are required, but there is no CA to verify them. Set \
             --trusted-ca-file or --peer-trusted-ca-file"
                .to_owned(),
        ));
    }
    Ok(authorities)
}
