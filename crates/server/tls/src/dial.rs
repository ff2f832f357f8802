//! Connects to peers over TCP or a Unix socket, with or without TLS.

use super::accept::Socket;
use super::reload::TlsReloader;
use quorate_net::{LOOKUP_TIMEOUT, connect_any, describe_handshake_error, lookup_host_within};
use rustls::pki_types::ServerName;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("peer URL {url}: {why}")]
    Url { url: String, why: &'static str },
    /// An error from the OS or from TLS.
    #[error("{0}")]
    Refused(String),
    #[error("connection timed out after {0:?}")]
    Timeout(Duration),
}

/// Opens connections to peer URLs. Clones share the TLS configuration.
#[derive(Clone, Debug, Default)]
pub struct TlsDialer {
    tls: Option<Arc<TlsReloader>>,
    /// The local address to bind. With `None`, the OS chooses.
    source: Option<IpAddr>,
}

enum Target<'a> {
    Tcp(&'a str),
    /// As in etcd, `unix://name:port` is a socket of that name in the working directory.
    Unix(&'a str),
}

impl TlsDialer {
    /// Without `tls`, `https` and `unixs` URLs are rejected.
    pub fn new(tls: Option<Arc<TlsReloader>>) -> TlsDialer {
        TlsDialer { tls, source: None }
    }

    /// Sets the local address, which peers may check against the certificate.
    pub fn with_source_address(self, source: Option<IpAddr>) -> TlsDialer {
        TlsDialer { source, ..self }
    }

    /// Opens a connection over which `protocol` (`h2` or `http/1.1`) will be spoken. `limit` applies separately to each
    /// address of the host and to the TLS handshake, and does not include the name lookup.
    pub async fn dial(
        &self,
        url: &str,
        protocol: &'static [u8],
        limit: Duration,
    ) -> Result<Socket, DialError> {
        let (target, tls) = self.target(url)?;
        let socket: Socket = match target {
            Target::Tcp(address) => Box::new(self.connect_tcp(address, limit).await?),
            Target::Unix(path) => {
                let stream = timeout(limit, UnixStream::connect(path)).await;
                let stream = stream.map_err(|_| DialError::Timeout(limit))?;
                let failed = |error| DialError::Refused(format!("dial unix {path}: {error}"));
                Box::new(stream.map_err(failed)?)
            }
        };
        let Some(reloader) = tls else { return Ok(socket) };
        let host = match (&reloader.options().server_name, target) {
            (Some(name), _) => name.as_str(),
            (None, Target::Tcp(address)) => host_of(address),
            (None, Target::Unix(_)) => "localhost",
        };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| DialError::Url {
            url: url.to_owned(),
            why: "invalid host name for TLS",
        })?;
        let why = super::verify::RejectionReason::default();
        let config = reloader.material().await.client_config(&why, protocol);
        let config = config.map_err(|error| DialError::Refused(error.to_string()))?;
        let connected = timeout(limit, TlsConnector::from(config).connect(name, socket)).await;
        let connected =
            connected.map_err(|_| DialError::Refused("TLS handshake timed out".to_owned()))?;
        let stream = connected.map_err(|error| {
            let text = why.lock().take().unwrap_or_else(|| describe_handshake_error(&error));
            DialError::Refused(text)
        })?;
        Ok(Box::new(stream))
    }

    /// Checks, without connecting, that the URL's scheme is known and that TLS is configured if the URL needs it.
    pub fn check(&self, url: &str) -> Result<(), DialError> {
        self.target(url).map(drop)
    }

    fn target<'a>(
        &self,
        url: &'a str,
    ) -> Result<(Target<'a>, Option<&Arc<TlsReloader>>), DialError> {
        let wrong = |why| DialError::Url { url: url.to_owned(), why };
        let secure = || {
            self.tls.as_ref().map(Some).ok_or_else(|| {
                wrong(
                    "TLS between peers is not configured on this member; see --peer-cert-file and --peer-key-file",
                )
            })
        };
        match url.split_once("://") {
            Some(("http", address)) => Ok((Target::Tcp(address), None)),
            Some(("https", address)) => Ok((Target::Tcp(address), secure()?)),
            Some(("unix", path)) => Ok((Target::Unix(path), None)),
            Some(("unixs", path)) => Ok((Target::Unix(path), secure()?)),
            _ => Err(wrong("unknown scheme")),
        }
    }

    async fn connect_tcp(&self, address: &str, limit: Duration) -> Result<TcpStream, DialError> {
        let failed = |reason: String| DialError::Refused(format!("dial tcp {address}: {reason}"));
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let port = port.ok_or_else(|| failed("invalid port".to_owned()))?;
        let found = lookup_host_within(host_of(address), port, LOOKUP_TIMEOUT).await;
        let found = found.map_err(|error| failed(error.to_string()))?;
        connect_any(&found, self.source, limit).await.map_err(|error| failed(error.to_string()))
    }
}

/// The host of `host:port`, without the brackets of an IPv6 address.
fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn connections_use_the_source_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let source: IpAddr = "127.0.0.2".parse().unwrap();
        let dialer = TlsDialer::default().with_source_address(Some(source));
        let limit = Duration::from_secs(30);
        let (accepted, dialled) = tokio::join!(listener.accept(), dialer.dial(&url, b"h2", limit));
        assert_eq!(accepted.unwrap().1.ip(), source);
        dialled.unwrap();
        let other = TlsDialer::default().with_source_address(Some("::1".parse().unwrap()));
        assert!(other.dial(&url, b"h2", limit).await.is_err(), "no address in that family");
    }
}
