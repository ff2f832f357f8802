//! The interface between connections and the server's request handlers.

use crate::body::ResponseBody;
use crate::grpc_headers::Deadline;
use crate::http2::{RequestHead, StreamBody};
use crate::identity::CertificateName;
use crate::request_budget::RequestBudget;
use crate::response_budget::Share;
use bytes::{BufMut, Bytes};
use http::{Request, Response};
use hyper::body::{Body, Frame, SizeHint};
use prost::Message;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;

/// The length of a gRPC message's prefix: a compression flag and the message length.
pub const PREFIX_BYTES: usize = 5;

pub type ResponseFuture = Pin<Box<dyn Future<Output = Response<ResponseBody>> + Send>>;

/// The future of a unary RPC on the fast path.
pub type ReplyFuture = Pin<Box<dyn Future<Output = Result<Reply, Status>> + Send>>;

/// The kinds of traffic that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serves {
    /// gRPC and HTTP: `--listen-client-urls`.
    All,
    /// Only gRPC: `--listen-client-urls` when `--listen-client-http-urls` is also set.
    Grpc,
    /// Only HTTP: `--listen-client-http-urls`.
    Http,
    /// Only metrics and health: `--listen-metrics-urls`.
    Metrics,
}

impl Serves {
    /// The value of `traffic` in etcd's log line.
    pub fn traffic(self) -> &'static str {
        match self {
            Serves::All => "grpc+http",
            Serves::Grpc => "grpc",
            Serves::Http => "http",
            Serves::Metrics => "metrics",
        }
    }

    /// Whether gRPC is served.
    pub fn accepts_rpcs(self) -> bool {
        matches!(self, Serves::All | Serves::Grpc)
    }
}

/// Handles requests. Each connection gets a clone.
pub trait ClientService: Clone + Send + 'static {
    /// Binds the service to a connection and its client identity.
    fn on_connection(
        self,
        serves: Serves,
        is_tls: bool,
        certificate_name: Option<CertificateName>,
    ) -> Self;

    /// Sets the client's address, which is `None` on a Unix socket.
    fn with_remote(self, _remote: Option<std::net::SocketAddr>) -> Self {
        self
    }

    /// The general path, which handles any request.
    fn call(&self, request: Request<IncomingBody>) -> ResponseFuture;

    /// The maximum message size, if this is a unary RPC that [`ClientService::reply`] handles.
    fn message_max(&self, head: &RequestHead) -> Option<usize>;

    /// The fast path for unary RPCs. `message` includes its prefix, and is the only reference to its buffer.
    fn reply(&self, head: &RequestHead, message: Bytes, deadline: Option<Deadline>) -> ReplyFuture;

    fn request_budget(&self) -> &Arc<RequestBudget>;
}

/// The encoded response of a unary RPC.
#[derive(Debug)]
pub struct Reply {
    /// Includes the prefix.
    pub(crate) message: Bytes,
    /// Its share of the response budget, if it needs one.
    pub(crate) share: Option<Share>,
}

impl Reply {
    pub fn new(message: &impl Message, share: Option<Share>) -> Reply {
        let length = message.encoded_len();
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
        bytes.put_u8(0);
        bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
        message.encode_raw(&mut bytes);
        Reply { message: bytes.into(), share }
    }

    /// The size without the prefix.
    pub fn message_bytes(&self) -> usize {
        self.message.len() - PREFIX_BYTES
    }
}

/// The body of a request as it comes from a socket.
#[derive(Debug)]
pub enum IncomingBody {
    Http1(hyper::body::Incoming),
    Http2(StreamBody),
}

impl Body for IncomingBody {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        match self.get_mut() {
            IncomingBody::Http1(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            IncomingBody::Http2(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            IncomingBody::Http1(body) => body.is_end_stream(),
            IncomingBody::Http2(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            IncomingBody::Http1(body) => body.size_hint(),
            IncomingBody::Http2(body) => body.size_hint(),
        }
    }
}
