//! The client's side of a handshake: verifies the server's certificate.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, ProtocolVersion, SignatureScheme,
};

use super::{CertificateInfo, Role, TrustedCas, signature_schemes, verify_handshake_signature};

/// Verifies server certificates.
#[derive(Debug)]
pub struct ServerTrust(Option<TrustedCas>);

impl ServerTrust {
    pub fn verifying(trusted_cas: TrustedCas) -> ServerTrust {
        ServerTrust(Some(trusted_cas))
    }

    /// Accepts any certificate. The server must still prove that it holds the certificate's key.
    pub fn insecure() -> ServerTrust {
        ServerTrust(None)
    }

    pub fn is_insecure(&self) -> bool {
        self.0.is_none()
    }

    /// A configuration with the default TLS versions and cipher suites.
    pub fn client_config(self, own: Option<CertifiedKey>) -> Result<ClientConfig, Error> {
        let builder = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self));
        Ok(match own {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        })
    }
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted_cas) = &self.0 else { return Ok(ServerCertVerified::assertion()) };
        trusted_cas.verify(leaf, intermediates, Role::Server, now)?;
        let info = CertificateInfo::read(leaf).map_err(|_| CertificateError::BadEncoding)?;
        if info.is_valid_for(&server_name.to_str()) {
            return Ok(ServerCertVerified::assertion());
        }
        let presented = info.names().iter().map(|name| format!("{name:?}")).collect();
        let expected = server_name.to_owned();
        Err(CertificateError::NotValidForNameContext { expected, presented }.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake_signature(ProtocolVersion::TLSv1_2, message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake_signature(ProtocolVersion::TLSv1_3, message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}
