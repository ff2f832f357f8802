//! Drains the unread body of a rejected request before responding, because an HTTP client that is still sending treats an early
//! response as a broken stream. gRPC clients handle early responses and do not need this.

use super::body::ResponseBody;
use super::service::IncomingBody;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep, timeout};
use tonic::Status;

/// How long the response body waits for the request to be drained.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the response headers wait for the request to be drained. They wait because curl 7.88 does not show the
/// response body if it receives an error status while it is still sending. A client that waits for the headers before
/// it sends its body is delayed by at most this time.
const HEADERS_DELAY: Duration = Duration::from_millis(250);

/// Receives the unread body when its reader drops it.
type BodySlot = Arc<Mutex<Option<IncomingBody>>>;

/// A request body that passes its unread part to [`UnreadBody`] when dropped.
#[derive(Debug)]
pub struct TrackedBody {
    /// `None` only during drop.
    body: Option<IncomingBody>,
    unread: BodySlot,
}

/// The unread part of a request body.
#[derive(Debug)]
pub struct UnreadBody(BodySlot);

/// A response body that waits up to [`DRAIN_TIMEOUT`] for the request to be drained.
#[derive(Debug)]
pub struct AfterRequest {
    response: ResponseBody,
    unread: UnreadBody,
    timer: Option<Pin<Box<Sleep>>>,
}

impl TrackedBody {
    pub fn new(body: IncomingBody) -> (TrackedBody, UnreadBody) {
        let slot = BodySlot::default();
        (TrackedBody { body: Some(body), unread: slot.clone() }, UnreadBody(slot))
    }

    fn is_fully_read(&self) -> bool {
        self.body.as_ref().is_none_or(IncomingBody::is_end_stream)
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        if !self.is_fully_read() {
            *self.unread.lock() = self.body.take();
        }
    }
}

impl Body for TrackedBody {
    type Data = bytes::Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<bytes::Bytes>, Self::Error>>> {
        match &mut self.get_mut().body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.is_fully_read()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), IncomingBody::size_hint)
    }
}

impl UnreadBody {
    /// Drains the request for at most [`HEADERS_DELAY`].
    pub async fn settled(&self) {
        let _ = timeout(HEADERS_DELAY, poll_fn(|cx| self.poll_drain(cx))).await;
    }

    /// Wraps the response body, so that it drains the request first.
    pub fn before(self, response: ResponseBody) -> ResponseBody {
        ResponseBody::AfterRequest(Box::new(AfterRequest { response, unread: self, timer: None }))
    }

    fn is_drained(&self) -> bool {
        self.0.lock().is_none()
    }

    /// Discards the rest of the body, up to its end or an error.
    fn poll_drain(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut unread = self.0.lock();
        while let Some(body) = &mut *unread {
            if !matches!(ready!(Pin::new(body).poll_frame(cx)), Some(Ok(_))) {
                *unread = None;
            }
        }
        Poll::Ready(())
    }
}

impl AfterRequest {
    fn poll_drain_or_timeout(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.unread.poll_drain(cx).is_ready() {
            return Poll::Ready(());
        }
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(DRAIN_TIMEOUT)));
        ready!(timer.as_mut().poll(cx));
        *self.unread.0.lock() = None;
        Poll::Ready(())
    }

    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<bytes::Bytes>, Status>>> {
        ready!(self.poll_drain_or_timeout(cx));
        Pin::new(&mut self.response).poll_frame(cx)
    }

    pub(super) fn is_end(&self) -> bool {
        self.unread.is_drained() && self.response.is_end_stream()
    }

    pub(super) fn size(&self) -> SizeHint {
        self.response.size_hint()
    }

    pub(super) fn response(&self) -> &ResponseBody {
        &self.response
    }
}
