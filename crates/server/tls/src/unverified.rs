//! TLS without server verification, for `--discovery-insecure-skip-tls-verify`. Never used for peers.

use super::accept::Socket;
use super::dial::{DialError, host_of};
use super::error::TlsError;
use super::handshake_error;
use super::options::Pair;
use super::verify::{RejectionReason, Rules, ServerVerifier};
use quorate_host::ServerTrust;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, DEFAULT_VERSIONS};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

#[derive(Clone, Debug)]
pub struct UnverifiedDialer {
    config: Arc<ClientConfig>,
}

impl UnverifiedDialer {
    /// `pair` is the client certificate, if any.
    pub fn new(pair: Option<&Pair>) -> Result<UnverifiedDialer, TlsError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = ServerVerifier {
            has_no_ca: false,
            trust: Arc::new(ServerTrust::insecure(provider.clone())),
            rules: Arc::new(Rules::default()),
            why: RejectionReason::default(),
        };
        let setup = |error: rustls::Error| TlsError::Setup(error.to_string());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(DEFAULT_VERSIONS)
            .map_err(setup)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match pair {
            None => builder.with_no_client_auth(),
            Some(Pair { cert, key }) => {
                let chain = CertificateDer::pem_file_iter(cert).and_then(Iterator::collect);
                let chain = chain.map_err(|error| TlsError::file("certificate", cert, error))?;
                let secret = PrivateKeyDer::from_pem_file(key)
                    .map_err(|_| TlsError::file("key", key, "no PEM private key found"))?;
                builder.with_client_auth_cert(chain, secret).map_err(setup)?
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(UnverifiedDialer { config: Arc::new(config) })
    }

    /// Connects to `host:port` for HTTP/2.
    pub async fn dial(&self, address: &str, limit: Duration) -> Result<Socket, DialError> {
        let connect = async {
            let name = ServerName::try_from(host_of(address).to_owned()).map_err(|_| {
                DialError::Url { url: address.to_owned(), why: "invalid host name" }
            })?;
            let refused =
                |error: &std::io::Error| DialError::Refused(handshake_error::describe(error));
            let stream = TcpStream::connect(address).await.map_err(|error| refused(&error))?;
            let connector = TlsConnector::from(self.config.clone());
            let stream = connector.connect(name, stream).await.map_err(|error| refused(&error))?;
            Ok(Box::new(stream) as Socket)
        };
        tokio::time::timeout(limit, connect).await.unwrap_or(Err(DialError::Timeout(limit)))
    }
}
