//! TLS without server verification, for `--discovery-insecure-skip-tls-verify`. Never used for peers.

use super::accept::Socket;
use super::dial::{DialError, host_of};
use super::error::TlsError;
use super::material::{Files, read_files};
use super::options::Pair;
use quorate_host::{ServerTrust, describe_handshake_error};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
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
        let load =
            |pair: &Pair| Files(&read_files(&[pair.cert.clone(), pair.key.clone()])).pair(pair);
        let config = ServerTrust::insecure().client_config(pair.map(load).transpose()?);
        let mut config = config.map_err(|error| TlsError::Setup(error.to_string()))?;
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
                |error: &std::io::Error| DialError::Refused(describe_handshake_error(error));
            let stream = TcpStream::connect(address).await.map_err(|error| refused(&error))?;
            let connector = TlsConnector::from(self.config.clone());
            let stream = connector.connect(name, stream).await.map_err(|error| refused(&error))?;
            Ok(Box::new(stream) as Socket)
        };
        tokio::time::timeout(limit, connect).await.unwrap_or(Err(DialError::Timeout(limit)))
    }
}
