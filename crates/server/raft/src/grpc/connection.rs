//! One HTTP/2 connection to a peer, over a socket or a tunnel. It never reconnects, and no timeout closes it.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::http::{Request, Response, Uri};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use quorate_proto::quoratepb::peer_client::PeerClient;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::Service;

use super::wire::MESSAGE_MAX;
use crate::peer::transport::PeerError;
use quorate_tls::Socket;

/// HTTP/2 flow-control window of one stream, in bytes.
const STREAM_WINDOW: u32 = 4 << 20;
/// HTTP/2 flow-control window of a whole connection, in bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;
const FRAME_MAX: u32 = 256 << 10;
/// Streams per connection. Each lease request that a follower forwards takes one for two round trips, and at the limit
/// its votes and other clients' renewals wait.
const STREAMS_MAX: u32 = 4096;

/// A server with the peer protocol's HTTP/2 settings.
pub fn http_server<E>(executor: E) -> auto::Builder<E> {
    let mut builder = auto::Builder::new(executor);
    builder
        .http2()
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS_MAX)
        .max_frame_size(FRAME_MAX)
        // After an outage, all requests that timed out during it arrive at once, with their cancellations. By default,
        // the 21st would close the connection.
        .max_pending_accept_reset_streams(4 * STREAMS_MAX as usize);
    builder
}

/// Spawns the tasks of a connection, and drops them all once it is closed. hyper would close the connection gracefully,
/// which keeps the socket for as long as the network is silent.
#[derive(Clone, Default)]
pub(super) struct Tasks(CancellationToken);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Tasks {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task));
    }
}

impl Tasks {
    pub(super) fn abort(&self) {
        self.0.cancel();
    }
}

/// Closed when it is dropped.
pub(super) struct Connection {
    channel: Channel,
    pub(super) origin: Uri,
    pub(super) tasks: Tasks,
    /// The peer's process at the other end. Known from the first ping on.
    pub(super) incarnation: OnceLock<u64>,
    /// Grows while bulk data crosses the connection, in either direction. Only a change is meaningful.
    pub(super) progress: Arc<AtomicU64>,
}

impl Connection {
    /// Starts HTTP/2 on `socket`, without waiting for the peer.
    pub(super) async fn open(socket: Socket, origin: Uri) -> Result<Arc<Connection>, PeerError> {
        let tasks = Tasks::default();
        let handshake = http2::Builder::new(tasks.clone())
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .handshake(TokioIo::new(socket));
        let (sender, dispatcher) =
            handshake.await.map_err(|error| PeerError::Unreachable(error.to_string()))?;
        let own_tasks = tasks.clone();
        // The RPCs in flight report the error.
        tasks.execute(dispatcher.map(move |_| own_tasks.abort()));
        Ok(Arc::new(Connection {
            channel: Channel(sender),
            origin,
            tasks,
            incarnation: OnceLock::new(),
            progress: Arc::default(),
        }))
    }

    pub(super) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    pub(super) fn client(&self) -> PeerClient<Channel> {
        PeerClient::with_origin(self.channel(), self.origin.clone())
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX)
    }

    /// Completes once either end has closed the connection, or the kernel has given up on it.
    pub(super) async fn closed(&self) {
        self.tasks.0.cancelled().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.tasks.abort();
    }
}

/// Sends requests on a [`Connection`].
#[derive(Clone)]
pub(super) struct Channel(http2::SendRequest<Body>);

impl Service<Request<Body>> for Channel {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Response<Incoming>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.0.send_request(request).boxed()
    }
}
