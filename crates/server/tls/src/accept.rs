//! Accepts connections: distinguishes TLS from plain text by the first byte, performs the handshake and checks the client.
//!
//! Stalled handshakes cannot lock out other clients (GHSA-6vch-q96h-7gc3). Each times out after ten seconds, and when too many
//! are pending, the oldest is dropped.

use super::peer_address::AddressCheck;
use super::reload::TlsReloader;
use super::verify::RejectionReason;
use parking_lot::Mutex;
use quorate_net::{CertificateInfo, Duplex, describe_handshake_error};
use rustix::net::RecvFlags;
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

/// The handshake timeout, which is the same as etcd's.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a port that accepts both TLS and plain text waits for the first byte. It equals the header timeout of etcd's
/// HTTP servers.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(300);
/// Bounds the memory of a listener's pending handshakes. When a member fails, all its clients arrive here at once.
const PENDING_MAX: u64 = 16_384;
/// The record type "handshake", with which every TLS connection starts.
const TLS_FIRST_BYTE: u8 = 0x16;

/// A TCP or Unix connection, with or without TLS.
pub type Socket = Box<dyn Duplex>;

pub trait Peek: Duplex {
    /// Returns the first byte without consuming it, or `None` at EOF.
    fn first_byte(&self) -> impl Future<Output = io::Result<Option<u8>>> + Send;
}

fn peek(fd: impl std::os::fd::AsFd) -> io::Result<Option<u8>> {
    let mut byte = [0_u8];
    let (read, _) = rustix::net::recv(fd, &mut byte[..], RecvFlags::PEEK)?;
    Ok((read > 0).then_some(byte[0]))
}

impl Peek for TcpStream {
    async fn first_byte(&self) -> io::Result<Option<u8>> {
        self.async_io(Interest::READABLE, || peek(self)).await
    }
}

impl Peek for UnixStream {
    async fn first_byte(&self) -> io::Result<Option<u8>> {
        self.async_io(Interest::READABLE, || peek(self)).await
    }
}

/// A listener's pending handshakes.
#[derive(Clone, Debug, Default)]
pub struct Handshakes {
    pending: Arc<Mutex<Pending>>,
}

#[derive(Debug, Default)]
struct Pending {
    next_number: u64,
    eviction_tokens: BTreeMap<u64, CancellationToken>,
}

/// Counts as pending until it is dropped.
struct Handshake {
    number: u64,
    evicted: CancellationToken,
    handshakes: Handshakes,
}

impl Handshakes {
    /// `n_files` is the open file limit, of which stalled handshakes must leave a part to other clients.
    fn begin(&self, n_files: u64) -> Handshake {
        let mut pending = self.pending.lock();
        if pending.eviction_tokens.len() as u64 >= PENDING_MAX.min(n_files - n_files / 8)
            && let Some((_, oldest)) = pending.eviction_tokens.pop_first()
        {
            oldest.cancel();
        }
        let (number, evicted) = (pending.next_number, CancellationToken::new());
        pending.next_number += 1;
        pending.eviction_tokens.insert(number, evicted.clone());
        Handshake { number, evicted, handshakes: self.clone() }
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.handshakes.pending.lock().eviction_tokens.remove(&self.number);
    }
}

/// A listener's policy for new connections.
#[derive(Clone, Debug, Default)]
pub struct Acceptor {
    tls: Option<Arc<TlsReloader>>,
    accepts_plaintext: bool,
    handshakes: Handshakes,
    address_check: Arc<AddressCheck>,
}

/// An accepted connection.
pub enum Admitted<S> {
    Plain(S),
    /// Includes the client's CommonName if client certificate authentication is enabled.
    Tls(Box<TlsStream<S>>, Option<Arc<str>>),
}

impl Acceptor {
    pub fn plain() -> Acceptor {
        Acceptor { accepts_plaintext: true, ..Acceptor::default() }
    }

    /// Requires TLS, unless `accepts_plaintext` also allows plain text on the same port.
    pub fn with_tls(reloader: Arc<TlsReloader>, accepts_plaintext: bool) -> Acceptor {
        Acceptor { tls: Some(reloader), accepts_plaintext, ..Acceptor::default() }
    }

    pub fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    pub fn accepts_plaintext(&self) -> bool {
        self.accepts_plaintext
    }

    /// Performs the handshake, if any. Returns `None` if the connection is rejected, which is logged and counted.
    pub async fn admit<S: Peek>(
        &self,
        stream: S,
        remote: Option<SocketAddr>,
    ) -> Option<Admitted<S>> {
        let Some(reloader) = &self.tls else { return Some(Admitted::Plain(stream)) };
        let handshake =
            self.handshakes.begin(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX));
        let outcome = tokio::select! {
            outcome = self.negotiate(reloader, stream, remote) => outcome,
            () = handshake.evicted.cancelled() => {
                Err(RejectedConnection::new("too many pending TLS handshakes; dropped the oldest"))
            }
        };
        match outcome {
            Ok(admitted) => admitted,
            Err(rejected) => {
                rejected.log(reloader, remote);
                None
            }
        }
    }

    async fn negotiate<S: Peek>(
        &self,
        reloader: &TlsReloader,
        stream: S,
        remote: Option<SocketAddr>,
    ) -> Result<Option<Admitted<S>>, RejectedConnection> {
        if self.accepts_plaintext {
            let first = tokio::time::timeout(FIRST_BYTE_TIMEOUT, stream.first_byte()).await;
            match first
                .map_err(|_| RejectedConnection::new("timed out waiting for the first byte"))?
            {
                Ok(Some(TLS_FIRST_BYTE)) => {}
                Ok(Some(_)) => return Ok(Some(Admitted::Plain(stream))),
                // Port probes are not worth a log line.
                Ok(None) | Err(_) => return Ok(None),
            }
        }
        let stream =
            tokio::time::timeout(HANDSHAKE_TIMEOUT, perform_handshake(reloader, stream)).await;
        let stream =
            Box::new(stream.map_err(|_| RejectedConnection::new("TLS handshake timed out"))??);
        let (options, connection) = (reloader.options(), stream.get_ref().1);
        let peer_cert = connection.peer_certificates().and_then(|chain| chain.first());
        let Some(peer_cert) = peer_cert else { return Ok(Some(Admitted::Tls(stream, None))) };
        let server_name = connection.server_name().unwrap_or_default();
        let rejected = |error| RejectedConnection { server_name: server_name.to_owned(), error };
        let cert_info = CertificateInfo::read(peer_cert).map_err(rejected)?;
        if let (true, Some(remote)) = (options.checks_address, remote) {
            self.address_check.check(&cert_info, remote.ip()).await.map_err(rejected)?;
        }
        let name = (options.client_cert_auth && !cert_info.common_name.is_empty())
            .then(|| Arc::from(cert_info.common_name));
        Ok(Some(Admitted::Tls(stream, name)))
    }
}

/// A failed handshake.
struct RejectedConnection {
    server_name: String,
    error: String,
}

impl RejectedConnection {
    fn new(error: &str) -> RejectedConnection {
        RejectedConnection { server_name: String::new(), error: error.to_owned() }
    }

    fn log(self, reloader: &TlsReloader, remote: Option<SocketAddr>) {
        let listener = reloader.options().listener;
        reloader.metrics().tls.handshakes_failed.with_label_values(&[listener]).inc();
        let remote_addr = remote.map(|remote| remote.to_string()).unwrap_or_default();
        let RejectedConnection { server_name, error } = self;
        if listener == "peer" {
            tracing::warn!(remote_addr, server_name, error, "rejected connection on peer endpoint");
        } else {
            tracing::warn!(
                remote_addr,
                server_name,
                error,
                "rejected connection on client endpoint"
            );
        }
    }
}

async fn perform_handshake<S: Duplex>(
    reloader: &TlsReloader,
    stream: S,
) -> Result<TlsStream<S>, RejectedConnection> {
    let hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await;
    let hello =
        hello.map_err(|error| RejectedConnection::new(&describe_handshake_error(&error)))?;
    let server_name = hello.client_hello().server_name().unwrap_or_default().to_owned();
    let rejected = |error: String| RejectedConnection { server_name: server_name.clone(), error };
    let why = RejectionReason::default();
    let material = reloader.material().await;
    let config = material.server_config(&why).map_err(|error| rejected(error.to_string()))?;
    let stream = hello.into_stream(config).await;
    stream.map_err(|error| {
        rejected(why.lock().take().unwrap_or_else(|| describe_handshake_error(&error)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_are_dropped_only_for_lack_of_memory_or_descriptors() {
        for (n_files, n_kept) in [(u64::MAX, 16_384), (4096, 3584)] {
            let handshakes = Handshakes::default();
            let crowd = Vec::from_iter((0..=n_kept).map(|_| handshakes.begin(n_files)));
            let dropped = crowd.iter().filter(|handshake| handshake.evicted.is_cancelled());
            assert_eq!(Vec::from_iter(dropped.map(|handshake| handshake.number)), [0]);
        }
    }
}
