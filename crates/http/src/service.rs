//! What a connection asks of those who know what requests mean.

use crate::answer_budget::Share;
use crate::body::ResponseBody;
use crate::grpc_headers::Deadline;
use crate::http2::{RequestHead, StreamBody};
use crate::identity::CertificateName;
use crate::request_budget::RequestBudget;
use bytes::{BufMut, Bytes};
use http::{Request, Response};
use hyper::body::{Body, Frame, SizeHint};
use prost::Message;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;

/// Bytes before a message of gRPC: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;

/// An answer that is being made.
pub type Answering = Pin<Box<dyn Future<Output = Response<ResponseBody>> + Send>>;

/// The one message of an answer that is being made.
pub type Replying = Pin<Box<dyn Future<Output = Result<Reply, Status>> + Send>>;

/// What a listener answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serves {
    /// gRPC and pages: a client URL.
    All,
    /// gRPC alone: a client URL beside `--listen-client-http-urls`.
    Grpc,
    /// Pages alone: `--listen-client-http-urls`.
    Http,
    /// Metrics and health alone: `--listen-metrics-urls`.
    Metrics,
}

impl Serves {
    /// The word in etcd's log line.
    pub fn traffic(self) -> &'static str {
        match self {
            Serves::All => "grpc+http",
            Serves::Grpc => "grpc",
            Serves::Http => "http",
            Serves::Metrics => "metrics",
        }
    }

    /// Whether gRPC calls are answered.
    pub fn takes_calls(self) -> bool {
        matches!(self, Serves::All | Serves::Grpc)
    }
}

/// What answers the requests of all connections: each gets a clone that knows its connection.
pub trait ClientService: Clone + Send + 'static {
    /// The same as one connection sees it, with what TLS proved of the client.
    fn on_connection(
        self,
        serves: Serves,
        is_tls: bool,
        certificate_name: Option<CertificateName>,
    ) -> Self;

    /// The same for a client at this address; `None` on a Unix socket.
    fn with_remote(self, _remote: Option<std::net::SocketAddr>) -> Self {
        self
    }

    /// Answers any request.
    fn call(&self, request: Request<IncomingBody>) -> Answering;

    /// How long the message of this request may be, if it is a call of one message that [`ClientService::reply`] answers.
    fn message_max(&self, head: &RequestHead) -> Option<usize>;

    /// Answers a call of one message by one message. It comes with its prefix, in a buffer that nobody else has a part of.
    fn reply(&self, head: &RequestHead, message: Bytes, deadline: Option<Deadline>) -> Replying;

    /// Where messages that are not whole yet are counted.
    fn request_budget(&self) -> &Arc<RequestBudget>;
}

/// The answer of a call of one message.
#[derive(Debug)]
pub struct Reply {
    /// The message with its prefix, as it goes onto the wire.
    pub(crate) message: Bytes,
    /// Its share of the budget, where it needs one.
    pub(crate) share: Option<Share>,
}

impl Reply {
    /// Encodes an answer.
    pub fn new(message: &impl Message, share: Option<Share>) -> Reply {
        let length = message.encoded_len();
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
        bytes.put_u8(0);
        bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
        message.encode_raw(&mut bytes);
        Reply { message: bytes.into(), share }
    }

    /// Bytes of the message alone.
    pub fn message_bytes(&self) -> usize {
        self.message.len() - PREFIX_BYTES
    }
}

/// The body of a request as it comes from a socket.
#[derive(Debug)]
pub enum IncomingBody {
    /// Over HTTP/1.1.
    Http1(hyper::body::Incoming),
    /// Over HTTP/2.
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
