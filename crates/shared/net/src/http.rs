//! The HTTP/1.1 client of all programs: hyper's connection pool, over the connections that the caller opens.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::TryFutureExt;
use http_body_util::Full;
use hyper::Uri;
use hyper::body::{Body, Bytes};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tower::util::BoxCloneSyncService;

pub type BoxError = Box<dyn Error + Send + Sync>;

/// Requests need an absolute URI. It follows no redirect, and repeats only a request that it has not begun to send.
pub type HttpClient<B = Full<Bytes>> =
    Client<BoxCloneSyncService<Uri, TokioIo<HttpConnection>, BoxError>, B>;

/// Both directions of a connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// `dial` gets a request's scheme and authority. [`find_cause`] finds its error in that of the request.
pub fn http_client<B, F, E>(
    dial: impl Fn(Uri) -> F + Clone + Send + Sync + 'static,
) -> HttpClient<B>
where
    B: Body<Data: Send> + Send,
    F: Future<Output = Result<HttpConnection, E>> + Send + 'static,
    E: Into<BoxError> + 'static,
{
    let connector = tower::service_fn(move |uri| dial(uri).map_ok(TokioIo::new).map_err(E::into));
    Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .build(BoxCloneSyncService::new(connector))
}

/// An error, followed by its sources.
pub fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

pub fn find_cause<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

pub struct HttpConnection {
    stream: Box<dyn Duplex>,
    metadata: Box<dyn Fn() -> Connected + Send>,
}

impl HttpConnection {
    pub fn new(stream: Box<dyn Duplex>) -> Self {
        Self { stream, metadata: Box::new(Connected::new) }
    }

    /// Its requests carry their whole URL.
    pub fn to_proxy(stream: Box<dyn Duplex>) -> Self {
        Self { stream, metadata: Box::new(|| Connected::new().proxy(true)) }
    }

    /// Its responses have `value` among their extensions.
    pub fn with_extension(
        stream: Box<dyn Duplex>,
        value: impl Copy + Send + Sync + 'static,
    ) -> Self {
        Self { stream, metadata: Box::new(move || Connected::new().extra(value)) }
    }
}

impl Connection for HttpConnection {
    fn connected(&self) -> Connected {
        (self.metadata)()
    }
}

impl AsyncRead for HttpConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for HttpConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    // Without it, hyper would copy each part of an upload into its own buffer.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
