//! Certificate verifiers. `quorate_net` verifies the chain, and this module adds etcd's rules: allowed names and revocation.

use super::options::Allowed;
use parking_lot::Mutex;
use quorate_net::{
    CertificateInfo, Revoked, Role, ServerTrust, TrustedCas, signature_schemes,
    verify_handshake_signature,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ProtocolVersion,
    SignatureScheme,
};
use std::sync::Arc;

/// The rules for both client and server certificates.
#[derive(Debug, Default)]
pub(super) struct Rules {
    pub allowed: Allowed,
    pub revoked: Option<Revoked>,
}

/// `error` determines the alert that is sent, and `text` is logged.
struct VerifyError {
    error: CertificateError,
    text: Option<String>,
}

impl From<CertificateError> for VerifyError {
    fn from(error: CertificateError) -> VerifyError {
        VerifyError { error, text: None }
    }
}

/// Receives the reason for a rejection, which is logged instead of rustls' error.
pub(super) type RejectionReason = Arc<Mutex<Option<String>>>;

impl VerifyError {
    fn into_error(self, why: &RejectionReason) -> Error {
        if self.text.is_some() {
            *why.lock() = self.text;
        }
        Error::InvalidCertificate(self.error)
    }
}

impl Rules {
    /// Checks a certificate whose chain has been verified.
    fn check(
        &self,
        entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), VerifyError> {
        let read = |der| {
            CertificateInfo::read(der).map_err(|_| VerifyError::from(CertificateError::BadEncoding))
        };
        if let Some(revoked) = &self.revoked {
            for der in std::iter::once(entity).chain(intermediates) {
                let serial = read(der)?.serial;
                if revoked.contains(&serial) {
                    let hex = hex::encode(&serial[..]);
                    let text = Some(format!("transport: certificate serial {hex} revoked"));
                    return Err(VerifyError { error: CertificateError::Revoked, text });
                }
            }
        }
        let is_allowed = match &self.allowed {
            Allowed::Any => true,
            Allowed::CommonNames(names) => names.contains(&read(entity)?.common_name),
            Allowed::Hosts(hosts) => {
                let cert_info = read(entity)?;
                hosts.iter().any(|host| cert_info.is_valid_for(host))
            }
        };
        if is_allowed {
            return Ok(());
        }
        // The alert that Go sends: bad certificate.
        let text = Some("client certificate authentication failed".to_owned());
        Err(VerifyError { error: CertificateError::NotValidForName, text })
    }
}

/// Verifies the client certificate of one connection.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub requested_cas: Arc<[DistinguishedName]>,
    pub authorities: TrustedCas,
    pub rules: Arc<Rules>,
    pub why: RejectionReason,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.requested_cas
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.authorities.verify(end_entity, intermediates, Role::Client, now)?;
        let checked = self.rules.check(end_entity, intermediates);
        checked.map_err(|refusal| refusal.into_error(&self.why))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake_signature(ProtocolVersion::TLSv1_2, message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake_signature(ProtocolVersion::TLSv1_3, message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}

/// Verifies the server certificate of one connection.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// Verifies nothing with `--peer-auto-tls`, which has no CA.
    pub trust: Arc<ServerTrust>,
    pub rules: Arc<Rules>,
    pub why: RejectionReason,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (name, ocsp) = (server_name, ocsp_response);
        let verified = self.trust.verify_server_cert(end_entity, intermediates, name, ocsp, now)?;
        if self.trust.is_insecure() {
            return Ok(verified);
        }
        let checked = self.rules.check(end_entity, intermediates);
        checked.map_err(|refusal| refusal.into_error(&self.why))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.supported_verify_schemes()
    }
}
