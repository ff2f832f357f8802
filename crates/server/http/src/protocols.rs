//! Detects a connection's protocol. HTTP/2 is served by [`http2`](super::http2), and HTTP/1.1 by `hyper`.

use super::http2::{Connection, Limits, PREFACE};
use super::serve::{ServeOptions, stopped};
use super::service::{ClientService, IncomingBody, Serves};
use http::Request;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::timeout;

/// Caps `--max-concurrent-streams`, whose default of 2^32 - 1 is effectively unlimited.
const STREAMS_MAX: u32 = 100_000;
/// How long running RPCs get to finish at shutdown. This exceeds the time that the member waits for pending proposals.
const DRAIN_TIME: Duration = Duration::from_millis(1500);
/// grpc-go raises a shorter keepalive interval to this.
const KEEPALIVE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long a closing connection gets to flush its final frames.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct Protocols {
    http1: http1::Builder,
    http2: Limits,
}

impl Protocols {
    pub(super) fn new(options: &ServeOptions) -> Protocols {
        let mut http1 = http1::Builder::new();
        http1.timer(TokioTimer::new()).header_read_timeout(options.header_timeout);
        // As in etcd, both settings must be positive: no client can acknowledge a ping in zero time.
        let interval = options.keepalive_interval.filter(|_| !options.keepalive_timeout.is_zero());
        let keepalive =
            interval.map(|time| (time.max(KEEPALIVE_INTERVAL_MIN), options.keepalive_timeout));
        let streams_max = options.concurrent_streams_max.min(STREAMS_MAX);
        let http2 = Limits { streams_max, ping_min: Some(options.ping_min), keepalive };
        Protocols { http1, http2 }
    }

    /// Serves a connection until it closes. A gRPC-only listener drops HTTP/1.1 connections.
    pub(super) async fn serve<T, S>(
        &self,
        mut socket: T,
        service: S,
        serves: Serves,
        is_tls: bool,
        mut stop: watch::Receiver<bool>,
    ) where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        S: ClientService,
    {
        let mut first_bytes = [0; PREFACE.len()];
        let read = tokio::select! {
            read = read_preface(&mut socket, &mut first_bytes) => read,
            () = stopped(&mut stop) => return,
        };
        match read {
            Ok(read) if read == PREFACE.len() && first_bytes == *PREFACE => {
                // etcd enforces `--grpc-keepalive-min-time` only where grpc-go owns the connection. A TLS port that also serves
                // HTTP belongs to Go's net/http, which answers every ping.
                let has_ping_policy = serves == Serves::Grpc || (serves == Serves::All && !is_tls);
                self.serve_http2(socket, service, has_ping_policy, stop).await;
            }
            Ok(read) if serves != Serves::Grpc && read > 0 => {
                let socket = Rewound { first_bytes, replayed: 0, len: read, socket };
                // Boxed, so that this rare case does not enlarge every connection's future.
                Box::pin(self.serve_http1(socket, service, stop)).await;
            }
            _ => {}
        }
    }

    async fn serve_http2<T, S>(
        &self,
        socket: T,
        service: S,
        has_ping_policy: bool,
        mut stop: watch::Receiver<bool>,
    ) where
        T: AsyncRead + AsyncWrite + Unpin,
        S: ClientService,
    {
        let ping_min = self.http2.ping_min.filter(|_| has_ping_policy);
        let mut connection = Connection::new(socket, service, &Limits { ping_min, ..self.http2 });
        let is_stopped = tokio::select! {
            biased;
            () = poll_fn(|cx| connection.poll(cx)) => false,
            () = stopped(&mut stop) => true,
        };
        if is_stopped {
            connection.begin_shutdown();
            // Open streams must not delay shutdown indefinitely.
            let _ = timeout(DRAIN_TIME, poll_fn(|cx| connection.poll(cx))).await;
        }
        // The client may have stopped reading.
        let _ = timeout(CLOSE_TIMEOUT, connection.close()).await;
    }

    async fn serve_http1<T, S>(&self, socket: T, service: S, mut stop: watch::Receiver<bool>)
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        S: ClientService,
    {
        let service = service_fn(move |request: Request<hyper::body::Incoming>| {
            let response = service.call(request.map(IncomingBody::Http1));
            async move { Ok::<_, Infallible>(response.await) }
        });
        let connection = self.http1.serve_connection(TokioIo::new(socket), service);
        let connection = connection.with_upgrades();
        tokio::pin!(connection);
        let result = tokio::select! {
            result = connection.as_mut() => result,
            () = stopped(&mut stop) => {
                connection.as_mut().graceful_shutdown();
                timeout(DRAIN_TIME, connection).await.unwrap_or(Ok(()))
            }
        };
        if let Err(error) = result {
            tracing::debug!(%error, "client connection ended");
        }
    }
}

/// Reads until the HTTP/2 preface is complete or a byte differs from it.
async fn read_preface<T: AsyncRead + Unpin>(
    socket: &mut T,
    first_bytes: &mut [u8; PREFACE.len()],
) -> io::Result<usize> {
    let mut read = 0;
    while read < first_bytes.len() && first_bytes[..read] == PREFACE[..read] {
        match socket.read(&mut first_bytes[read..]).await? {
            0 => break,
            more => read += more,
        }
    }
    Ok(read)
}

/// Replays the bytes consumed by protocol detection, then reads from the socket.
#[derive(Debug)]
struct Rewound<T> {
    first_bytes: [u8; PREFACE.len()],
    replayed: usize,
    len: usize,
    socket: T,
}

impl<T: AsyncRead + Unpin> AsyncRead for Rewound<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.replayed == this.len {
            return Pin::new(&mut this.socket).poll_read(cx, buffer);
        }
        let rest = &this.first_bytes[this.replayed..this.len];
        let taken = rest.len().min(buffer.remaining());
        buffer.put_slice(&rest[..taken]);
        this.replayed += taken;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Rewound<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::echo::Echo;
    use tokio::io::AsyncWriteExt;

    /// The header timeout also applies to later requests on a keep-alive connection.
    #[tokio::test]
    async fn slow_request_headers_time_out() {
        let options = ServeOptions {
            threads: 1,
            concurrent_streams_max: 1,
            ping_min: Duration::ZERO,
            keepalive_interval: None,
            keepalive_timeout: Duration::from_secs(20),
            reuse_port: false,
            connections_max: 1,
            header_timeout: Duration::from_millis(50),
        };
        for served in ["", "GET /served HTTP/1.1\r\nHost: a\r\n\r\n"] {
            let (mut client, server) = tokio::io::duplex(4096);
            let (_stop, stopped) = watch::channel(false);
            let protocols = Protocols::new(&options);
            tokio::spawn(async move {
                protocols.serve(server, Echo::new(1 << 20), Serves::All, false, stopped).await;
            });
            client.write_all(served.as_bytes()).await.unwrap();
            client.write_all(b"GET / HTTP/1.1\r\nHost: a\r\nX-Slow: ").await.unwrap();
            let mut received_output = String::new();
            let end = client.read_to_string(&mut received_output);
            tokio::time::timeout(Duration::from_secs(60), end).await.unwrap().unwrap();
            assert_eq!(
                received_output.matches("/served").count(),
                usize::from(!served.is_empty()),
                "{received_output}"
            );
        }
    }
}
