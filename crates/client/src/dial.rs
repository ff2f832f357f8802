//! Opens TCP and Unix socket connections, with or without TLS, within the dial timeout. As with etcd's client, a slow name lookup
//! may use all of a request's time.
//!
//! A [`DialError`] tells the retry logic that a request was never sent.

use crate::config::Config;
use crate::endpoint::{Endpoint, Target};
use crate::error::Result;
use crate::lookup::Lookup;
use crate::obstacle::{self, Obstacle};
use crate::preface::{self, Opened};
use crate::relay::{self, Duplex};
use crate::tls::Reloader;
use hyper_util::rt::TokioIo;
use quorate_net::{SocketOptions, connect_any_with, describe_handshake_error, lookup_host_within};
use rustls::pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

/// An open connection of any kind.
pub(crate) type Connection = Box<dyn Duplex>;

/// A failed connection attempt.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{cause}")]
pub(crate) struct DialError {
    pub(crate) cause: String,
    pub(crate) obstacle: Obstacle,
}

impl DialError {
    pub(crate) fn at(self, endpoint: &str) -> crate::ClientError {
        let DialError { cause, obstacle } = self;
        crate::ClientError::Connect { endpoint: endpoint.to_owned(), cause, obstacle }
    }

    pub(crate) fn of_handshake(error: &io::Error) -> DialError {
        let cause = format!("TLS handshake failed: {}", describe_handshake_error(error));
        DialError { cause, obstacle: obstacle::of_io(error) }
    }
}

/// Finds a dial failure among the sources of `error`. A rejected client certificate counts too: the
/// server reports it after the handshake, but before reading any request.
pub(crate) fn dial_cause(error: &(dyn std::error::Error + 'static)) -> Option<DialError> {
    for error in quorate_net::causes(error) {
        if let Some(dial) = error.downcast_ref::<DialError>() {
            return Some(dial.clone());
        }
        if let Some(error) = error.downcast_ref::<io::Error>()
            && obstacle::tls_error(error).is_some_and(|it| obstacle::of_tls(it) != Obstacle::Other)
        {
            return Some(DialError::of_handshake(error));
        }
    }
    None
}

/// Opens connections to one endpoint.
#[derive(Clone)]
pub(crate) struct Dialer {
    endpoint: Arc<Endpoint>,
    timeout: Duration,
    options: SocketOptions,
    pub(crate) lookup: Lookup,
    /// Whether `timeout` includes the name lookup.
    is_lookup_timed: bool,
    tls: Option<(Arc<Reloader>, ServerName<'static>)>,
    /// Shared by all clones.
    is_reconnect_forbidden: Arc<AtomicBool>,
}

impl Dialer {
    /// Loads the TLS configuration if the endpoint needs it. `alpn` is the protocol to negotiate.
    pub(crate) fn new(endpoint: &Endpoint, config: &Config, alpn: &[u8]) -> Result<Self> {
        let tls = if endpoint.secure {
            let files = config.tls.clone().unwrap_or_default();
            let name = files.server_name.clone().unwrap_or_else(|| endpoint.host().to_owned());
            let name = ServerName::try_from(name.clone()).map_err(|_| {
                crate::ClientError::Config(format!("invalid TLS server name {name:?}"))
            })?;
            Some((Arc::new(Reloader::new(files, alpn)?), name))
        } else {
            None
        };
        let options = match alpn {
            b"h2" => SocketOptions::GrpcClient { ping_timeout: config.keepalive_timeout },
            _ => SocketOptions::Standard,
        };
        Ok(Dialer {
            endpoint: Arc::new(endpoint.clone()),
            timeout: config.dial_timeout,
            options,
            lookup: Lookup::default(),
            is_lookup_timed: false,
            tls,
            is_reconnect_forbidden: Arc::default(),
        })
    }

    /// Counts the name lookup towards the dial timeout, for a caller that has no other limit.
    pub(crate) fn with_timed_lookup(self) -> Self {
        Dialer { is_lookup_timed: true, ..self }
    }

    /// Makes every later [`Dialer::dial`] fail, so that the current connection is the last one.
    pub(crate) fn forbid_reconnecting(&self) {
        self.is_reconnect_forbidden.store(true, Ordering::SeqCst);
    }

    pub(crate) async fn dial(&self) -> std::result::Result<Connection, DialError> {
        if self.is_reconnect_forbidden.load(Ordering::SeqCst) {
            let cause =
                "the connection was lost, and a new one might lead to another member".into();
            return Err(DialError { cause, obstacle: Obstacle::Other });
        }
        Ok(self.dial_with_expiry().await?.0)
    }

    /// Opens a connection, and returns the server certificate's expiry in Unix seconds.
    pub(crate) async fn dial_with_expiry(
        &self,
    ) -> std::result::Result<(Connection, Option<i64>), DialError> {
        let timed_out = |obstacle| DialError {
            cause: format!("connection timed out after {:?}", self.timeout),
            obstacle,
        };
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::TimedOut => timed_out(Obstacle::NoConnection),
            _ => DialError { cause: error.to_string(), obstacle: obstacle::of_io(&error) },
        };
        let before_lookup = Instant::now();
        let addresses = Box::pin(self.addresses()).await.map_err(failed)?;
        let start = if self.is_lookup_timed { before_lookup } else { Instant::now() };
        let rest = || self.timeout.saturating_sub(start.elapsed());
        let opened = timeout(rest(), Box::pin(self.open(&addresses))).await;
        let connection = opened.map_err(|_| timed_out(Obstacle::NoConnection))?.map_err(failed)?;
        let Some((tls, name)) = &self.tls else { return Ok((connection, None)) };
        let handshake = TlsConnector::from(tls.current()).connect(name.clone(), connection);
        let stream = timeout(rest(), handshake)
            .await
            .map_err(|_| timed_out(Obstacle::NoAnswer))?
            .map_err(|error| DialError::of_handshake(&error))?;
        let leaf = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let expiry = leaf.and_then(crate::tls::expiry_of);
        Ok((Box::new(stream), expiry))
    }

    /// Empty if the connection needs no lookup.
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        match self.endpoint.name_to_resolve() {
            Some((host, port)) if self.is_lookup_timed => {
                lookup_host_within(host, port, self.timeout).await
            }
            Some((host, port)) => self.lookup.run(host, port).await,
            None => Ok(Vec::new()),
        }
    }

    async fn open(&self, addresses: &[SocketAddr]) -> io::Result<Connection> {
        match &self.endpoint.target {
            Target::Tcp { host, port } if relay::is_in_use() => relay::connect(host, *port).await,
            Target::Tcp { .. } => {
                Ok(Box::new(connect_any_with(addresses, None, self.timeout, self.options).await?))
            }
            Target::Unix(path) => Ok(Box::new(tokio::net::UnixStream::connect(path).await?)),
        }
    }
}

impl tower::Service<http::Uri> for Dialer {
    type Response = TokioIo<Opened>;
    type Error = DialError;
    type Future =
        Pin<Box<dyn Future<Output = std::result::Result<Self::Response, DialError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    /// Ignores the URI, because a dialer serves one endpoint.
    fn call(&mut self, _: http::Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move {
            let connection = dialer.dial().await?;
            Ok(TokioIo::new(match dialer.tls {
                Some(_) => preface::exchange(connection).await?,
                None => Opened::new(connection),
            }))
        })
    }
}
