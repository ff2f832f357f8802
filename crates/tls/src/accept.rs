//! Connections that come in: plain or TLS by their first byte, the handshake within its time, who is let in.
//!
//! Handshakes that do not end hold nobody up: each has ten seconds, and when too many are unfinished the oldest gives way
//! to the newest, so that a flood of half-open ones cannot keep others out (GHSA-6vch-q96h-7gc3).

use super::keeper::TlsKeeper;
use super::peer_address::AddressCheck;
use super::refusal;
use super::verify::Why;
use parking_lot::Mutex;
use quorate_host::Facts;
use rustix::net::RecvFlags;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

/// Time for a handshake, as etcd's.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);
/// Time for the first byte where it tells TLS from plain text: that of etcd's HTTP servers for a request's head.
const FIRST_BYTE_TIME: Duration = Duration::from_secs(300);
/// Unfinished handshakes of a listener.
const UNFINISHED_MAX: usize = 1024;
/// What every TLS connection begins with: the kind "handshake" of its first record.
const TLS_FIRST_BYTE: u8 = 0x16;

/// Both directions of a connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

/// A connection of any kind.
pub type Socket = Box<dyn Duplex>;

/// A connection whose first byte can be looked at without taking it.
pub trait Peek: Duplex {
    /// The first byte; `None` when the other end has closed.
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

/// Handshakes of a listener that are not finished.
#[derive(Clone, Debug, Default)]
pub struct Handshakes {
    unfinished: Arc<Mutex<Unfinished>>,
}

#[derive(Debug, Default)]
struct Unfinished {
    next: u64,
    waiting: BTreeMap<u64, CancellationToken>,
}

struct Handshake {
    number: u64,
    gave_way: CancellationToken,
    handshakes: Handshakes,
}

impl Handshakes {
    fn begin(&self) -> Handshake {
        let mut unfinished = self.unfinished.lock();
        if unfinished.waiting.len() >= UNFINISHED_MAX
            && let Some((_, oldest)) = unfinished.waiting.pop_first()
        {
            oldest.cancel();
        }
        let (number, gave_way) = (unfinished.next, CancellationToken::new());
        unfinished.next += 1;
        unfinished.waiting.insert(number, gave_way.clone());
        Handshake { number, gave_way, handshakes: self.clone() }
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.handshakes.unfinished.lock().waiting.remove(&self.number);
    }
}

/// What a listener makes of connections.
#[derive(Clone, Debug, Default)]
pub struct Acceptor {
    tls: Option<Arc<TlsKeeper>>,
    takes_plain: bool,
    handshakes: Handshakes,
    address_check: Arc<AddressCheck>,
}

/// A connection that was let in.
pub enum Admitted<S> {
    /// Without TLS.
    Plain(S),
    /// With TLS, and the CommonName of a certificate that was demanded and verified.
    Tls(Box<TlsStream<S>>, Option<Arc<str>>),
}

impl Acceptor {
    /// Takes whatever comes, without TLS.
    pub fn plain() -> Acceptor {
        Acceptor { takes_plain: true, ..Acceptor::default() }
    }

    /// Demands TLS, or takes both on one port.
    pub fn with_tls(keeper: Arc<TlsKeeper>, takes_plain: bool) -> Acceptor {
        Acceptor { tls: Some(keeper), takes_plain, ..Acceptor::default() }
    }

    /// True where TLS is spoken.
    pub fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    /// True where connections without TLS are let in.
    pub fn takes_plain(&self) -> bool {
        self.takes_plain
    }

    /// Does what is to be done before the first request. `None` is a refusal, which is logged and counted.
    pub async fn admit<S: Peek>(
        &self,
        stream: S,
        remote: Option<SocketAddr>,
    ) -> Option<Admitted<S>> {
        let Some(keeper) = &self.tls else { return Some(Admitted::Plain(stream)) };
        let handshake = self.handshakes.begin();
        let outcome = tokio::select! {
            outcome = self.sort(keeper, stream, remote) => outcome,
            () = handshake.gave_way.cancelled() => {
                Err(Refused::new("too many handshakes are unfinished, and this was the oldest"))
            }
        };
        match outcome {
            Ok(admitted) => admitted,
            Err(refused) => {
                refused.log(keeper, remote);
                None
            }
        }
    }

    async fn sort<S: Peek>(
        &self,
        keeper: &TlsKeeper,
        stream: S,
        remote: Option<SocketAddr>,
    ) -> Result<Option<Admitted<S>>, Refused> {
        if self.takes_plain {
            let first = tokio::time::timeout(FIRST_BYTE_TIME, stream.first_byte()).await;
            match first.map_err(|_| Refused::new("nothing was sent"))? {
                Ok(Some(TLS_FIRST_BYTE)) => {}
                Ok(Some(_)) => return Ok(Some(Admitted::Plain(stream))),
                // Somebody who only looks whether the port is open is no event.
                Ok(None) | Err(_) => return Ok(None),
            }
        }
        let stream = tokio::time::timeout(HANDSHAKE_TIME, shake_hands(keeper, stream)).await;
        let stream = Box::new(stream.map_err(|_| Refused::new("TLS handshake timed out"))??);
        let (options, connection) = (keeper.options(), stream.get_ref().1);
        let shown = connection.peer_certificates().and_then(|chain| chain.first());
        let Some(shown) = shown else { return Ok(Some(Admitted::Tls(stream, None))) };
        let server_name = connection.server_name().unwrap_or_default();
        let refused = |error| Refused { server_name: server_name.to_owned(), error };
        let facts = Facts::read(shown).map_err(refused)?;
        if let (true, Some(remote)) = (options.checks_address, remote) {
            self.address_check.check(&facts, remote.ip()).await.map_err(refused)?;
        }
        let name = (options.client_cert_auth && !facts.common_name.is_empty())
            .then(|| Arc::from(facts.common_name));
        Ok(Some(Admitted::Tls(stream, name)))
    }
}

/// A handshake that came to nothing.
struct Refused {
    server_name: String,
    error: String,
}

impl Refused {
    fn new(error: &str) -> Refused {
        Refused { server_name: String::new(), error: error.to_owned() }
    }

    fn log(self, keeper: &TlsKeeper, remote: Option<SocketAddr>) {
        let listener = keeper.options().listener;
        keeper.metrics().tls.handshakes_failed.with_label_values(&[listener]).inc();
        let remote_addr = remote.map(|remote| remote.to_string()).unwrap_or_default();
        let Refused { server_name, error } = self;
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

async fn shake_hands<S: Duplex>(keeper: &TlsKeeper, stream: S) -> Result<TlsStream<S>, Refused> {
    let hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await;
    let hello = hello.map_err(|error| Refused::new(&refusal::describe(&error)))?;
    let server_name = hello.client_hello().server_name().unwrap_or_default().to_owned();
    let refused = |error: String| Refused { server_name: server_name.clone(), error };
    let why = Why::default();
    let material = keeper.material().await;
    let config = material.server(&why).map_err(|error| refused(error.to_string()))?;
    let stream = hello.into_stream(config).await;
    stream.map_err(|error| refused(why.lock().take().unwrap_or_else(|| refusal::describe(&error))))
}
