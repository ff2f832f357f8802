//! Reads the certificate chain that a TLS server presents.
//!
//! A server sends its chain before it checks the client's. The chain is therefore available even from a peer port, which
//! then rejects the connection. No credentials and no requests are sent.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_host::ServerTrust;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

type Chain = Vec<CertificateDer<'static>>;

/// Returns the chain, leaf first, without verifying it.
pub(super) async fn presented_chain(host: &str, port: u16, limit: Duration) -> io::Result<Chain> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let signatures = ServerTrust::insecure(Arc::clone(&provider));
    let capture = Arc::new(Capture { chain: OnceLock::new(), signatures });
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(capture.clone())
        .with_no_client_auth();
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let handshake = async {
        let stream = TcpStream::connect((host, port)).await?;
        TlsConnector::from(Arc::new(config)).connect(name, stream).await
    };
    let outcome = tokio::time::timeout(limit, handshake).await;
    match (capture.chain.get(), outcome) {
        (Some(chain), _) => Ok(chain.clone()),
        (None, Ok(Err(error))) => Err(error),
        (None, Ok(Ok(_))) => Err(io::Error::other("the server presented no certificate")),
        (None, Err(_)) => Err(io::Error::other("the TLS handshake timed out")),
    }
}

/// A verifier that accepts any chain and keeps a copy.
#[derive(Debug)]
struct Capture {
    chain: OnceLock<Chain>,
    signatures: ServerTrust,
}

impl ServerCertVerifier for Capture {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let chain = std::iter::once(leaf).chain(intermediates);
        self.chain.get_or_init(|| chain.map(|der| der.clone().into_owned()).collect());
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signatures.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signatures.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.supported_verify_schemes()
    }
}
