//! Reads the certificate chain that a TLS server presents, and whether it asks for a client certificate.
//!
//! etcd logs a warning for every handshake that fails, so this program's client certificate is offered. A server sends
//! its chain before it checks the client's. The chain is therefore available even from a peer port that then rejects
//! the connection. No requests are sent.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_client::{Tls, relay};
use quorate_net::{MemberUrl, ServerTrust, certificates, key_pair};
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

/// How long the server may take to close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

type Chain = Vec<CertificateDer<'static>>;

pub struct Handshake {
    /// The host of the URL.
    pub host: String,
    /// Leaf first, and not verified.
    pub chain: Chain,
    pub wants_client_certificate: bool,
}

pub async fn handshake(url: &str, tls: Option<&Tls>, timeout: Duration) -> io::Result<Handshake> {
    let (_, host, port) =
        MemberUrl::new(url).http_parts().ok_or_else(|| io::Error::other("the URL has no port"))?;
    let host = host.trim_matches(['[', ']']).to_owned();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let signatures = ServerTrust::insecure();
    let capture = Arc::new(ChainCapture { chain: OnceLock::new(), signatures });
    let offer =
        Arc::new(Offer { key: client_key(tls).await, is_requested: AtomicBool::new(false) });
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(capture.clone())
        .with_client_cert_resolver(offer.clone());
    let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
    let deadline = tokio::time::Instant::now() + timeout;
    let stream = relay::connect_within(&host, port, timeout).await?;
    let connect = TlsConnector::from(Arc::new(config)).connect(name, stream);
    // Used only if no chain was captured: a handshake that fails after that point has served its purpose.
    let failure = match tokio::time::timeout_at(deadline, connect).await {
        Ok(Ok(mut stream)) => {
            // Closing with unread data resets the connection, which can fail the server's side of the handshake.
            let close = async {
                stream.shutdown().await?;
                tokio::io::copy(&mut (&mut stream).take(4096), &mut tokio::io::sink()).await
            };
            drop(tokio::time::timeout(CLOSE_TIMEOUT, close).await);
            io::Error::other("the server presented no certificate")
        }
        Ok(Err(error)) => error,
        Err(_) => io::Error::other("the TLS handshake timed out"),
    };
    let chain = capture.chain.get().cloned().ok_or(failure)?;
    let wants_client_certificate = offer.is_requested.load(Ordering::Relaxed);
    Ok(Handshake { host, chain, wants_client_certificate })
}

pub async fn read_pem(path: &Path) -> io::Result<Vec<u8>> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || relay::read(&path)).await?
}

/// `None` if there is no usable client certificate. The probes report an unusable one.
async fn client_key(tls: Option<&Tls>) -> Option<Arc<CertifiedKey>> {
    let (cert, key) = tls.and_then(|tls| tls.cert.as_ref().zip(tls.key.as_ref()))?;
    let (cert, key) = (read_pem(cert).await.ok()?, read_pem(key).await.ok()?);
    key_pair(certificates(&cert).ok()?, &key).ok().map(Arc::new)
}

/// Offers the client certificate, and notes whether the server asked for one.
#[derive(Debug)]
struct Offer {
    key: Option<Arc<CertifiedKey>>,
    is_requested: AtomicBool,
}

impl ResolvesClientCert for Offer {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.is_requested.store(true, Ordering::Relaxed);
        self.key.clone()
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}

/// A verifier that accepts any chain and keeps a copy.
#[derive(Debug)]
struct ChainCapture {
    chain: OnceLock<Chain>,
    signatures: ServerTrust,
}

impl ServerCertVerifier for ChainCapture {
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
