//! Connects to a discovery service, which has its own TLS flags. Never used for peers.

use super::accept::Socket;
use super::error::TlsError;
use super::material::{Files, read_files};
use super::options::Pair;
use quorate_net::{
    LOOKUP_TIMEOUT, MemberUrl, ServerTrust, SocketOptions, connect_any_with,
    describe_handshake_error, lookup_host_within,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

#[derive(Clone, Debug)]
pub struct DiscoveryDialer {
    config: Arc<ClientConfig>,
}

impl DiscoveryDialer {
    /// `pair` is the client certificate, if any.
    pub fn new(trust: ServerTrust, pair: Option<&Pair>) -> Result<DiscoveryDialer, TlsError> {
        let load =
            |pair: &Pair| Files(&read_files(&[pair.cert.clone(), pair.key.clone()])).pair(pair);
        let config = trust.client_config(pair.map(load).transpose()?);
        let mut config = config.map_err(|error| TlsError::Setup(error.to_string()))?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(DiscoveryDialer { config: Arc::new(config) })
    }

    /// Connects for HTTP/2, with TLS if the scheme is `https`. `limit` does not include the name lookup.
    pub async fn dial(
        &self,
        url: &str,
        limit: Duration,
        ping_timeout: Duration,
    ) -> io::Result<Socket> {
        let MemberUrl { scheme, host, port, .. } = MemberUrl::new(url);
        let is_tls = scheme == Some("https");
        let port = port.unwrap_or(if is_tls { 443 } else { 80 });
        let addresses = lookup_host_within(host, port, LOOKUP_TIMEOUT).await?;
        let options = SocketOptions::GrpcClient { ping_timeout };
        let stream = connect_any_with(&addresses, None, limit, options).await?;
        if !is_tls {
            return Ok(Box::new(stream));
        }
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(io::Error::other)?;
        let handshake = TlsConnector::from(self.config.clone()).connect(name, stream);
        let stream = timeout(limit, handshake).await?;
        Ok(Box::new(stream.map_err(|error| io::Error::other(describe_handshake_error(&error)))?))
    }
}
