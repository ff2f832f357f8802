//! One request over HTTP/1.1: connect, TLS, send, read. Which member is asked, and what an answer means, is decided above.

use super::endpoint::Endpoint;
use super::error::CallError;
use super::tls::Tls;
use crate::go::io_text;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response, body::Incoming};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

/// How connections are made.
pub struct Wire {
    tls: Tls,
    /// The name that a certificate has to bear, where it is not the host's.
    server_name: Option<String>,
    dial_timeout: Duration,
    /// The last connection, for the next request to the same endpoint.
    kept: Option<Open>,
}

struct Open {
    endpoint: Endpoint,
    sender: SendRequest<Full<Bytes>>,
    // Moves the bytes; ends with this value.
    _driver: JoinSet<()>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Wire {
    /// Opens no connection yet.
    pub fn new(tls: Tls, server_name: Option<String>, dial_timeout: Duration) -> Wire {
        Wire { tls, server_name, dial_timeout, kept: None }
    }

    /// Sends a request and gives the head of its answer, with the body still to come.
    ///
    /// # Errors
    /// No connection, or a broken one.
    pub async fn send(
        &mut self,
        endpoint: &Endpoint,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, CallError> {
        let mut kept = self.kept.take().filter(|open| open.endpoint == *endpoint);
        // The server may have closed it, which shows only when it is used.
        if let Some(open) = &mut kept
            && open.sender.ready().await.is_err()
        {
            kept = None;
        }
        let mut open = match kept {
            Some(open) => open,
            None => self.open(endpoint).await?,
        };
        let answer = open.sender.send_request(request).await.map_err(broken)?;
        self.kept = Some(open);
        Ok(answer)
    }

    async fn open(&self, endpoint: &Endpoint) -> Result<Open, CallError> {
        let stream = self.dial(endpoint).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            // A broken connection is told to whoever waits for an answer on it.
            let _ = driver.await;
        });
        Ok(Open { endpoint: endpoint.clone(), sender, _driver: tasks })
    }

    async fn dial(&self, endpoint: &Endpoint) -> Result<Box<dyn Stream>, CallError> {
        let (host, port) = endpoint.address();
        let stream: Box<dyn Stream> = match &endpoint.socket {
            Some(path) => {
                let refused = |error: io::Error| {
                    CallError::Unreached(format!("dial unix {path}: connect: {}", io_text(&error)))
                };
                socket_file(path).await.map_err(refused)?
            }
            None => {
                let attempt = connect(&host, port);
                let late = |_| CallError::Unreached(format!("dial tcp {host}:{port}: i/o timeout"));
                Box::new(tokio::time::timeout(self.dial_timeout, attempt).await.map_err(late)??)
            }
        };
        if !endpoint.is_secure() {
            return Ok(stream);
        }
        let name = self.server_name.clone().unwrap_or(host);
        let name = ServerName::try_from(name)
            .map_err(|error| CallError::Handshake(format!("TLS needs a name: {error}")))?;
        let config = self.tls.config().map_err(|ending| CallError::Handshake(ending.text))?;
        let connector = TlsConnector::from(config);
        let secured = connector.connect(name, stream).await;
        let refused =
            |error: io::Error| CallError::Handshake(format!("TLS handshake failed: {error}"));
        Ok(Box::new(secured.map_err(refused)?))
    }
}

/// Connects to the first address of a host that answers; the error is that of the first.
async fn connect(host: &str, port: u16) -> Result<TcpStream, CallError> {
    let nowhere = || CallError::Unreached(format!("dial tcp: lookup {host}: no such host"));
    let addresses = tokio::net::lookup_host((host, port)).await.map_err(|_| nowhere())?;
    let mut first = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => {
                let text = format!("dial tcp {address}: connect: {}", io_text(&error));
                first.get_or_insert(CallError::Unreached(text));
            }
        }
    }
    Err(first.unwrap_or_else(nowhere))
}

#[cfg(unix)]
async fn socket_file(path: &str) -> io::Result<Box<dyn Stream>> {
    Ok(Box::new(tokio::net::UnixStream::connect(path).await?))
}

#[cfg(windows)]
async fn socket_file(_path: &str) -> io::Result<Box<dyn Stream>> {
    Err(io::Error::other("socket files are not for Windows: use http://"))
}

/// The whole body.
///
/// # Errors
/// The connection broke before its end.
pub async fn read(body: Incoming) -> Result<Bytes, CallError> {
    Ok(body.collect().await.map_err(broken)?.to_bytes())
}

fn broken(error: hyper::Error) -> CallError {
    // Go's word for a server that closes instead of answering.
    let text = if error.is_incomplete_message() { "EOF".to_owned() } else { error.to_string() };
    CallError::Broken(text)
}
