//! Connects to v2 endpoints, and reports failures in the words of etcdctl.

use super::endpoint::Endpoint;
use super::error::RequestError;
use crate::go::io_text;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response, body::Incoming};
use quorate_net::{
    Duplex, HttpClient, HttpConnection, connect_any, describe_handshake_error, find_cause,
    http_client, lookup_host_within,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsConnector;

pub struct Transport {
    dialer: Arc<Dialer>,
    /// One for each endpoint, because all Unix sockets have the same URL.
    clients: HashMap<String, HttpClient>,
}

struct Dialer {
    tls: Arc<ClientConfig>,
    /// The name that the server certificate must have, if not the host name.
    server_name: Option<String>,
    timeout: Duration,
}

impl Transport {
    /// Does not connect yet.
    pub fn new(
        tls: Arc<ClientConfig>,
        server_name: Option<String>,
        dial_timeout: Duration,
    ) -> Transport {
        let dialer = Arc::new(Dialer { tls, server_name, timeout: dial_timeout });
        Transport { dialer, clients: HashMap::new() }
    }

    /// Sends a request and returns once the response headers arrive.
    pub async fn send(
        &mut self,
        endpoint: &Endpoint,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, RequestError> {
        let client = self.clients.entry(endpoint.text.clone()).or_insert_with(|| {
            let (dialer, endpoint) = (self.dialer.clone(), endpoint.clone());
            http_client(move |_| dialer.clone().dial(endpoint.clone()))
        });
        let response = client.request(request).await;
        response.map_err(|error| find_cause(&error).cloned().unwrap_or_else(|| broken(&error)))
    }
}

impl Dialer {
    async fn dial(self: Arc<Self>, endpoint: Endpoint) -> Result<HttpConnection, RequestError> {
        let (host, port) = endpoint.address();
        let stream = match &endpoint.socket {
            Some(path) => connect_unix(path)
                .await
                .map_err(|error| format!("dial unix {path}: connect: {}", io_text(&error))),
            None => self.connect_tcp(&host, port).await,
        };
        let stream = stream.map_err(RequestError::Unreachable)?;
        if !endpoint.is_secure() {
            return Ok(HttpConnection::new(stream));
        }
        let name = self.server_name.clone().unwrap_or(host);
        let name = ServerName::try_from(name).map_err(|error| {
            RequestError::Handshake(format!("invalid TLS server name: {error}"))
        })?;
        let secured = TlsConnector::from(self.tls.clone()).connect(name, stream).await;
        let secured = secured.map_err(|error| {
            let cause = describe_handshake_error(&error);
            RequestError::Handshake(format!("TLS handshake failed: {cause}"))
        })?;
        Ok(HttpConnection::new(Box::new(secured)))
    }

    async fn connect_tcp(&self, host: &str, port: u16) -> Result<Box<dyn Duplex>, String> {
        let addresses = lookup_host_within(host, port, self.timeout).await;
        let addresses = addresses.map_err(|error| format!("dial tcp: {error}"))?;
        let cause = match connect_any(&addresses, None, self.timeout).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
            Err(error) => format!("connect: {}", io_text(&error)),
        };
        let first = addresses.first().map(ToString::to_string).unwrap_or_default();
        Err(format!("dial tcp {first}: {cause}"))
    }
}

async fn connect_unix(path: &str) -> io::Result<Box<dyn Duplex>> {
    Ok(Box::new(tokio::net::UnixStream::connect(path).await?))
}

pub async fn read_body(body: Incoming) -> Result<Bytes, RequestError> {
    Ok(body.collect().await.map_err(|error| broken(&error))?.to_bytes())
}

fn broken(error: &(dyn std::error::Error + 'static)) -> RequestError {
    RequestError::Broken(match find_cause::<hyper::Error>(error) {
        // Go reports "EOF" when the server closes the connection without responding.
        Some(cause) if cause.is_incomplete_message() => "EOF".to_owned(),
        Some(cause) => cause.to_string(),
        None => error.to_string(),
    })
}
