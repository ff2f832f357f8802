//! Whose certificates are believed: those whose chain leads to an authority, and those that stand in the list of authorities
//! themselves. The second is Go's way, and etcd's `--auto-tls` makes such certificates; webpki takes no authority for a server.

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::certificate::Facts;

/// A list of authorities.
#[derive(Clone, Debug)]
pub struct Authorities {
    /// As rustls wants them.
    pub roots: Arc<RootCertStore>,
    as_they_are: Arc<HashSet<Vec<u8>>>,
}

impl Authorities {
    /// Those of a user's file.
    ///
    /// # Errors
    /// One of them is no certificate.
    pub fn new(list: Vec<CertificateDer<'static>>) -> Result<Authorities, Error> {
        let as_they_are = list.iter().map(|certificate| certificate.to_vec()).collect();
        let mut roots = RootCertStore::empty();
        for certificate in list {
            roots.add(certificate)?;
        }
        Ok(Authorities { roots: Arc::new(roots), as_they_are: Arc::new(as_they_are) })
    }

    /// Those that the system has.
    pub fn of_the_system() -> Authorities {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Authorities { roots: Arc::new(roots), as_they_are: Arc::default() }
    }

    /// None: no chain leads anywhere.
    pub fn none() -> Authorities {
        Authorities { roots: Arc::new(RootCertStore::empty()), as_they_are: Arc::default() }
    }

    /// Dates and purpose of a certificate that stands in the list itself; `None` when it does not. `calls` says that its owner is
    /// the one who calls.
    pub fn judge_own(
        &self,
        certificate: &CertificateDer<'_>,
        now: UnixTime,
        calls: bool,
    ) -> Option<Result<(), CertificateError>> {
        if !self.as_they_are.contains(certificate.as_ref()) {
            return None;
        }
        let Ok(facts) = Facts::read(certificate) else {
            return Some(Err(CertificateError::BadEncoding));
        };
        let now = now.as_secs().cast_signed();
        let is_purpose =
            facts.usage.is_none_or(|usage| if calls { usage.calls } else { usage.serves });
        Some(if now > facts.not_after {
            Err(CertificateError::Expired)
        } else if now < facts.not_before {
            Err(CertificateError::NotValidYet)
        } else if !is_purpose {
            Err(CertificateError::InvalidPurpose)
        } else {
            Ok(())
        })
    }
}

/// Looks at the certificate of a server that is called.
#[derive(Debug)]
pub struct ServerTrust {
    provider: Arc<CryptoProvider>,
    /// `None` believes anyone.
    believed: Option<(Arc<WebPkiServerVerifier>, Authorities)>,
}

impl ServerTrust {
    /// Believes whom the authorities vouch for.
    ///
    /// # Errors
    /// There is no authority.
    pub fn in_those(
        authorities: Authorities,
        provider: Arc<CryptoProvider>,
    ) -> Result<ServerTrust, VerifierBuilderError> {
        let roots = Arc::clone(&authorities.roots);
        let builder = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider));
        Ok(ServerTrust { provider, believed: Some((builder.build()?, authorities)) })
    }

    /// Believes anyone who holds the key of the certificate shown.
    pub fn in_anyone(provider: Arc<CryptoProvider>) -> ServerTrust {
        ServerTrust { provider, believed: None }
    }

    /// Whether anyone is believed.
    pub fn is_in_anyone(&self) -> bool {
        self.believed.is_none()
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
        let Some((chain, authorities)) = &self.believed else {
            return Ok(ServerCertVerified::assertion());
        };
        match authorities.judge_own(end_entity, now, false) {
            Some(outcome) => {
                outcome.map_err(Error::InvalidCertificate)?;
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
                Ok(ServerCertVerified::assertion())
            }
            None => {
                let (name, ocsp) = (server_name, ocsp_response);
                chain.verify_server_cert(end_entity, intermediates, name, ocsp, now)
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
