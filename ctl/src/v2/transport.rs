//! The HTTP/1.1 transport: connects, negotiates TLS and sends one request at a time.

use super::endpoint::Endpoint;
use super::error::RequestError;
use super::tls::Tls;
use crate::go::io_text;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response, body::Incoming};
use hyper_util::rt::TokioIo;
use quorate_host::describe_handshake_error;
use rustls::pki_types::ServerName;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

pub struct Transport {
    tls: Tls,
    /// The name that the server certificate must have, if not the host name.
    server_name: Option<String>,
    dial_timeout: Duration,
    /// The last connection, reused for the next request to the same endpoint.
    idle: Option<Connection>,
}

struct Connection {
    endpoint: Endpoint,
    sender: SendRequest<Full<Bytes>>,
    // Drives the connection, and is aborted on drop.
    _driver: JoinSet<()>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Transport {
    /// Does not connect yet.
    pub fn new(tls: Tls, server_name: Option<String>, dial_timeout: Duration) -> Transport {
        Transport { tls, server_name, dial_timeout, idle: None }
    }

    /// Sends a request and returns once the response headers arrive.
    pub async fn send(
        &mut self,
        endpoint: &Endpoint,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, RequestError> {
        let mut idle = self.idle.take().filter(|connection| connection.endpoint == *endpoint);
        // The server may have closed the idle connection, which is detected only on use.
        if let Some(connection) = &mut idle
            && connection.sender.ready().await.is_err()
        {
            idle = None;
        }
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.open(endpoint).await?,
        };
        let response = connection.sender.send_request(request).await.map_err(broken)?;
        self.idle = Some(connection);
        Ok(response)
    }

    async fn open(&self, endpoint: &Endpoint) -> Result<Connection, RequestError> {
        let stream = self.dial(endpoint).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            // The pending request reports any connection error.
            let _ = driver.await;
        });
        Ok(Connection { endpoint: endpoint.clone(), sender, _driver: tasks })
    }

    async fn dial(&self, endpoint: &Endpoint) -> Result<Box<dyn Stream>, RequestError> {
        let (host, port) = endpoint.address();
        let stream: Box<dyn Stream> = match &endpoint.socket {
            Some(path) => {
                let refused = |error: io::Error| {
                    RequestError::Unreachable(format!(
                        "dial unix {path}: connect: {}",
                        io_text(&error)
                    ))
                };
                connect_unix(path).await.map_err(refused)?
            }
            None => {
                let attempt = connect_tcp(&host, port);
                let timeout =
                    |_| RequestError::Unreachable(format!("dial tcp {host}:{port}: i/o timeout"));
                Box::new(tokio::time::timeout(self.dial_timeout, attempt).await.map_err(timeout)??)
            }
        };
        if !endpoint.is_secure() {
            return Ok(stream);
        }
        let name = self.server_name.clone().unwrap_or(host);
        let name = ServerName::try_from(name).map_err(|error| {
            RequestError::Handshake(format!("invalid TLS server name: {error}"))
        })?;
        let connector = TlsConnector::from(self.tls.config());
        let secured = connector.connect(name, stream).await;
        let refused = |error: io::Error| {
            RequestError::Handshake(format!(
                "TLS handshake failed: {}",
                describe_handshake_error(&error)
            ))
        };
        Ok(Box::new(secured.map_err(refused)?))
    }
}

/// Tries each address of the host. If all fail, returns the first error.
async fn connect_tcp(host: &str, port: u16) -> Result<TcpStream, RequestError> {
    let no_such_host =
        || RequestError::Unreachable(format!("dial tcp: lookup {host}: no such host"));
    let addresses = tokio::net::lookup_host((host, port)).await.map_err(|_| no_such_host())?;
    let mut first_error = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => {
                let text = format!("dial tcp {address}: connect: {}", io_text(&error));
                first_error.get_or_insert(RequestError::Unreachable(text));
            }
        }
    }
    Err(first_error.unwrap_or_else(no_such_host))
}

#[cfg(unix)]
async fn connect_unix(path: &str) -> io::Result<Box<dyn Stream>> {
    Ok(Box::new(tokio::net::UnixStream::connect(path).await?))
}

#[cfg(windows)]
async fn connect_unix(_path: &str) -> io::Result<Box<dyn Stream>> {
    Err(io::Error::other("Unix sockets are not supported on Windows: use http://"))
}

pub async fn read_body(body: Incoming) -> Result<Bytes, RequestError> {
    Ok(body.collect().await.map_err(broken)?.to_bytes())
}

fn broken(error: hyper::Error) -> RequestError {
    // Go reports "EOF" when the server closes the connection without responding.
    let text = if error.is_incomplete_message() { "EOF".to_owned() } else { error.to_string() };
    RequestError::Broken(text)
}
