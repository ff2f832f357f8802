//! Decides which certificates are trusted: those that chain to a CA, and those that are themselves in the CA list.
//!
//! The second case follows Go, and etcd's `--auto-tls` relies on it. webpki alone rejects a CA certificate as an end entity.

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::certificate::CertificateInfo;

/// A set of trusted CA certificates.
#[derive(Clone, Debug)]
pub struct TrustedCas {
    pub roots: Arc<RootCertStore>,
    certificates: Arc<HashSet<Vec<u8>>>,
}

impl TrustedCas {
    /// Fails if a certificate cannot be parsed.
    pub fn new(list: Vec<CertificateDer<'static>>) -> Result<TrustedCas, Error> {
        let certificates = list.iter().map(|certificate| certificate.to_vec()).collect();
        let mut roots = RootCertStore::empty();
        for certificate in list {
            roots.add(certificate)?;
        }
        Ok(TrustedCas { roots: Arc::new(roots), certificates: Arc::new(certificates) })
    }

    pub fn from_system() -> TrustedCas {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        TrustedCas { roots: Arc::new(roots), certificates: Arc::default() }
    }

    /// Trusts nothing.
    pub fn none() -> TrustedCas {
        TrustedCas { roots: Arc::new(RootCertStore::empty()), certificates: Arc::default() }
    }

    /// If the certificate is itself in the CA list, checks its validity period and key usage. Otherwise returns `None`.
    pub fn verify_if_listed(
        &self,
        certificate: &CertificateDer<'_>,
        now: UnixTime,
        is_client: bool,
    ) -> Option<Result<(), CertificateError>> {
        if !self.certificates.contains(certificate.as_ref()) {
            return None;
        }
        let Ok(info) = CertificateInfo::read(certificate) else {
            return Some(Err(CertificateError::BadEncoding));
        };
        let now = now.as_secs().cast_signed();
        let has_usage = info
            .usage
            .is_none_or(|usage| if is_client { usage.client_auth } else { usage.server_auth });
        Some(if now > info.not_after {
            Err(CertificateError::Expired)
        } else if now < info.not_before {
            Err(CertificateError::NotValidYet)
        } else if !has_usage {
            Err(CertificateError::InvalidPurpose)
        } else {
            Ok(())
        })
    }
}

/// Verifies server certificates.
#[derive(Debug)]
pub struct ServerTrust {
    provider: Arc<CryptoProvider>,
    /// `None` disables verification.
    verifier: Option<(Arc<WebPkiServerVerifier>, TrustedCas)>,
}

impl ServerTrust {
    /// Fails if `trusted_cas` is empty.
    pub fn verifying(
        trusted_cas: TrustedCas,
        provider: Arc<CryptoProvider>,
    ) -> Result<ServerTrust, VerifierBuilderError> {
        let roots = Arc::clone(&trusted_cas.roots);
        let builder = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider));
        Ok(ServerTrust { provider, verifier: Some((builder.build()?, trusted_cas)) })
    }

    /// Accepts any certificate. The server must still prove that it holds the certificate's key.
    pub fn insecure(provider: Arc<CryptoProvider>) -> ServerTrust {
        ServerTrust { provider, verifier: None }
    }

    pub fn is_insecure(&self) -> bool {
        self.verifier.is_none()
    }
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some((chain_verifier, trusted_cas)) = &self.verifier else {
            return Ok(ServerCertVerified::assertion());
        };
        match trusted_cas.verify_if_listed(end_entity, now, false) {
            Some(outcome) => {
                outcome.map_err(Error::InvalidCertificate)?;
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
                Ok(ServerCertVerified::assertion())
            }
            None => {
                let (name, ocsp) = (server_name, ocsp_response);
                chain_verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now)
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
