//! What a refused request had not sent yet: read for a while before its answer goes on, since a client that still sends
//! takes an early answer for a broken stream. Not for gRPC, whose clients know early answers.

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

/// Longest time in which the rest of a request is read. What comes later is its client's own affair.
const READ_TIME: Duration = Duration::from_secs(1);

/// Longest time in which an answer waits whole, its head too. curl 7.88 that is told an error while it still sends shows
/// no body; a client that waits for the head before it sends loses no more than this.
const HEAD_TIME: Duration = Duration::from_millis(250);

/// Where the rest of a request is left by whoever stops reading it.
type Place = Arc<Mutex<Option<IncomingBody>>>;

/// The body of a request, which comes to the answer when it is dropped before its end.
#[derive(Debug)]
pub struct TrackedBody {
    /// None only while it is dropped.
    body: Option<IncomingBody>,
    rest: Place,
}

/// Where the answer finds what was not read.
#[derive(Debug)]
pub struct RequestRest(Place);

/// An answer that waits until its request has been read, or for as long as [`READ_TIME`].
#[derive(Debug)]
pub struct AfterRequest {
    answer: ResponseBody,
    rest: RequestRest,
    ends: Option<Pin<Box<Sleep>>>,
}

impl TrackedBody {
    /// A body, and the place of what will not be read of it.
    pub fn new(body: IncomingBody) -> (TrackedBody, RequestRest) {
        let place = Place::default();
        (TrackedBody { body: Some(body), rest: place.clone() }, RequestRest(place))
    }

    fn is_over(&self) -> bool {
        self.body.as_ref().is_none_or(IncomingBody::is_end_stream)
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        if !self.is_over() {
            *self.rest.lock() = self.body.take();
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
        self.is_over()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), IncomingBody::size_hint)
    }
}

impl RequestRest {
    /// Waits for the end of the request, but not for long.
    pub async fn settled(&self) {
        let _ = timeout(HEAD_TIME, poll_fn(|cx| self.poll_read(cx))).await;
    }

    /// The answer to the request, which is read before it goes on.
    pub fn before(self, answer: ResponseBody) -> ResponseBody {
        ResponseBody::AfterRequest(Box::new(AfterRequest { answer, rest: self, ends: None }))
    }

    fn is_none(&self) -> bool {
        self.0.lock().is_none()
    }

    /// Reads on and keeps nothing of it, up to the end or an error.
    fn poll_read(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut rest = self.0.lock();
        while let Some(body) = &mut *rest {
            if !matches!(ready!(Pin::new(body).poll_frame(cx)), Some(Ok(_))) {
                *rest = None;
            }
        }
        Poll::Ready(())
    }
}

impl AfterRequest {
    fn poll_rest(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.rest.poll_read(cx).is_ready() {
            return Poll::Ready(());
        }
        let ends = self.ends.get_or_insert_with(|| Box::pin(sleep(READ_TIME)));
        ready!(ends.as_mut().poll(cx));
        *self.rest.0.lock() = None;
        Poll::Ready(())
    }

    /// What comes next of the answer.
    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<bytes::Bytes>, Status>>> {
        ready!(self.poll_rest(cx));
        Pin::new(&mut self.answer).poll_frame(cx)
    }

    /// Whether nothing comes any more.
    pub(super) fn is_end(&self) -> bool {
        self.rest.is_none() && self.answer.is_end_stream()
    }

    /// Bytes that will come.
    pub(super) fn size(&self) -> SizeHint {
        self.answer.size_hint()
    }

    /// The answer itself.
    pub(super) fn answer(&self) -> &ResponseBody {
        &self.answer
    }
}
