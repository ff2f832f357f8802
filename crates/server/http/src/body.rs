//! Request and response bodies, with message metrics and memory accounting. A partly received request holds a
//! [`Reservation`] in the request budget, and an unsent response holds a [`Share`] of the response budget.
//!
//! A response with a share is sent in pieces: by [`Budgeted`] for the gateway's JSON, and by [`Paced`] for gRPC.

use super::call_counters::{CallCounters, CountedCall, MessageMeter};
use super::leaderless::Leaderless;
use super::request_budget::{CALL_BYTES, RequestBudget, Reservation};
use super::request_drain::{AfterRequest, TrackedBody, UnreadBody};
use super::response_budget::{Share, Shares};
use super::service::IncomingBody;
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tonic::{Code, Status};

#[derive(Debug)]
enum Source {
    Incoming(IncomingBody),
    Tracked(TrackedBody),
    Generated(tonic::body::Body),
}

/// A request body. Its messages are counted once the method is known.
#[derive(Debug)]
pub struct RequestBody {
    source: Source,
    meter: Option<(MessageMeter, Arc<CallCounters>)>,
    /// The memory reserved for a partly received request. Nothing is reserved until the body has to wait for more data.
    reservation: Option<Reservation>,
    /// Bytes that the reader has buffered, for a body without a meter.
    buffered: usize,
}

impl RequestBody {
    pub fn incoming(body: IncomingBody) -> RequestBody {
        RequestBody { source: Source::Incoming(body), meter: None, reservation: None, buffered: 0 }
    }

    /// Like [`RequestBody::incoming`], but also returns a handle through which the response can drain any unread part.
    pub fn tracked(body: IncomingBody) -> (RequestBody, UnreadBody) {
        let (body, rest) = TrackedBody::new(body);
        (
            RequestBody {
                source: Source::Tracked(body),
                meter: None,
                reservation: None,
                buffered: 0,
            },
            rest,
        )
    }

    pub fn full(bytes: Bytes) -> RequestBody {
        RequestBody::from_body(Full::new(bytes))
    }

    /// A body generated in this process.
    pub fn from_body<B>(body: B) -> RequestBody
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let source = Source::Generated(tonic::body::Body::new(body));
        RequestBody { source, meter: None, reservation: None, buffered: 0 }
    }

    /// Counts the body's messages in `counters`.
    pub fn metered(self, counters: Arc<CallCounters>) -> RequestBody {
        RequestBody { meter: Some((MessageMeter::default(), counters)), ..self }
    }

    /// Counts the bytes that the body's reader buffers against `request_budget`. See [`RequestBody::keep`].
    pub fn with_budget(self, request_budget: Arc<RequestBudget>) -> RequestBody {
        RequestBody { reservation: Some(Reservation::new(request_budget)), ..self }
    }

    /// Records how many bytes the reader has buffered while it waits for more. The bytes stay with the reader.
    pub fn keep(&mut self, bytes: usize) {
        self.buffered = bytes;
    }

    /// Reserves memory for the bytes received so far. Ready with a status if the request must be rejected.
    fn poll_budget(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        let bytes = match (&self.meter, &self.source) {
            (None, _) => self.buffered,
            (Some((meter, counters)), Source::Incoming(_) | Source::Tracked(_)) => {
                let bytes = if counters.has_single_request() {
                    CALL_BYTES + meter.latest_message_bytes()
                } else {
                    meter.incomplete_bytes()
                };
                if bytes > 0 && self.reservation.is_none() {
                    self.reservation = Some(Reservation::new(counters.request_budget()));
                }
                bytes
            }
            // This body is generated from another input, such as a JSON body, whose memory is already reserved.
            (Some(_), Source::Generated(_)) => return Poll::Pending,
        };
        match &mut self.reservation {
            Some(reservation) => reservation.poll_wait(bytes, cx),
            None => Poll::Pending,
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let polled = match &mut this.source {
            Source::Incoming(body) => Pin::new(body).poll_frame(cx),
            Source::Tracked(body) => Pin::new(body).poll_frame(cx),
            Source::Generated(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
        };
        if let (Some((meter, counters)), Poll::Ready(Some(Ok(frame)))) = (&mut this.meter, &polled)
            && let Some(data) = frame.data_ref()
        {
            counters.receive(meter.scan(data));
        }
        if polled.is_pending()
            && let Poll::Ready(status) = this.poll_budget(cx)
        {
            return Poll::Ready(Some(Err(status.into())));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Incoming(body) => body.is_end_stream(),
            Source::Tracked(body) => body.is_end_stream(),
            Source::Generated(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Incoming(body) => body.size_hint(),
            Source::Tracked(body) => body.size_hint(),
            Source::Generated(body) => body.size_hint(),
        }
    }
}

#[derive(Debug)]
pub enum ResponseBody {
    /// A complete body in memory.
    Full(Full<Bytes>),
    /// A complete body, sent in pieces. The unsent bytes count against the response budget.
    Budgeted(Budgeted),
    /// A gRPC response that needs no counting.
    Plain(tonic::body::Body),
    /// A gRPC response that is counted when it ends, or as cancelled if it is dropped early.
    Counted(Counted),
    /// Another body, sent after the rest of the request has been drained.
    AfterRequest(Box<AfterRequest>),
}

type Polled = Option<Result<Frame<Bytes>, Status>>;

/// A gRPC response body that updates the RPC's metrics.
#[derive(Debug)]
pub struct Counted {
    body: tonic::body::Body,
    call: CountedCall,
    meter: MessageMeter,
    /// Ends the stream if the client requires a leader and there is none.
    leaderless: Option<Leaderless>,
    paced: Option<Box<Paced>>,
    /// A frame that was polled before the client asked for it.
    prefetched: Option<Box<Polled>>,
}

/// Sends large responses in pieces. The part that the client has not read stays in the response's [`Share`], where it
/// counts against the response budget and can be dropped if the client stalls.
#[derive(Debug)]
pub struct Paced {
    /// A streaming handler queues a share just before it yields a large message. For a single-message response,
    /// [`ResponseBody::with_share`] queues it.
    queued_shares: Shares,
    /// The first share holds the bytes. The others belong to further messages in the same frame.
    current: Vec<Share>,
}

/// The payload of one HTTP/2 frame. A connection buffers one or two pieces.
pub(crate) const PIECE_BYTES: usize = 16 * 1024;

impl Paced {
    pub fn new(queued_shares: Shares) -> Paced {
        Paced { queued_shares, current: Vec::new() }
    }

    /// Moves a frame's bytes into the share that is queued for it. Returns the frame unchanged if no share is queued.
    fn buffer_frame(&mut self, frame: Frame<Bytes>) -> Option<Frame<Bytes>> {
        self.current = self.queued_shares.take();
        let Some(share) = self.current.first() else { return Some(frame) };
        share.keep_bytes(frame.into_data().unwrap_or_default());
        None
    }

    /// The next piece of the buffered frame. `None` once all of it is sent, and an error if it was dropped to free
    /// memory.
    fn next_piece(&mut self) -> Polled {
        let piece = self.current.first()?.take_bytes(PIECE_BYTES).transpose();
        let piece = piece.map(|piece| piece.map_err(|_| self.queued_shares.end()));
        if piece.is_none() {
            self.current.clear();
        }
        piece.map(|piece| piece.map(Frame::data))
    }
}

/// A complete body that is held in a share of the response budget, with the number of bytes left to send.
#[derive(Debug)]
pub struct Budgeted {
    share: Share,
    left: u64,
}

impl ResponseBody {
    /// A [`ResponseBody::Full`], such as an HTTP page or an error. It does not count against the response budget.
    pub fn page(bytes: Bytes) -> ResponseBody {
        ResponseBody::Full(Full::new(bytes))
    }

    pub fn budgeted(bytes: Bytes, share: Option<Share>) -> ResponseBody {
        let Some(share) = share else { return ResponseBody::page(bytes) };
        let left = bytes.len() as u64;
        share.keep_bytes(bytes);
        ResponseBody::Budgeted(Budgeted { share, left })
    }

    /// The share that holds the bytes currently being sent.
    pub(super) fn share(&self) -> Option<Share> {
        match self {
            ResponseBody::Counted(Counted { paced: Some(paced), .. }) => {
                paced.current.first().cloned()
            }
            ResponseBody::AfterRequest(response) => response.response().share(),
            _ => None,
        }
    }

    pub fn plain(body: tonic::body::Body) -> ResponseBody {
        ResponseBody::Plain(body)
    }

    pub fn counted(
        body: tonic::body::Body,
        call: CountedCall,
        leaderless: Option<Leaderless>,
        paced: Option<Paced>,
    ) -> ResponseBody {
        let paced = paced.map(Box::new);
        let (meter, prefetched) = (MessageMeter::default(), None);
        ResponseBody::Counted(Counted { body, call, meter, leaderless, paced, prefetched })
    }

    /// Encodes a single-message response into `share` right away. Only bytes in a share can be dropped under memory
    /// pressure. If encoding were deferred until the client reads, a client that never reads could keep the response in
    /// memory.
    pub fn with_share(self, share: Share) -> ResponseBody {
        let ResponseBody::Counted(mut counted) = self else { return self };
        let queued_shares = Shares::default();
        queued_shares.push(share);
        let mut paced = Paced::new(queued_shares);
        counted.prefetched = match counted.poll_inner(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => None,
            Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                paced.buffer_frame(frame).map(|frame| Box::new(Some(Ok(frame))))
            }
            Poll::Ready(other) => Some(Box::new(other)),
        };
        counted.paced = Some(Box::new(paced));
        ResponseBody::Counted(counted)
    }
}

/// The trailers that end a stream with a status.
fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // The server's statuses are always valid header values.
    let _ = status.add_header(&mut trailers);
    trailers
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        match self.get_mut() {
            ResponseBody::Full(body) => {
                Pin::new(body).poll_frame(cx).map_err(|never| match never {})
            }
            ResponseBody::Budgeted(budgeted) => Poll::Ready(budgeted.next_piece()),
            ResponseBody::Plain(body) => Pin::new(body).poll_frame(cx),
            ResponseBody::Counted(counted) => counted.poll_frame(cx),
            ResponseBody::AfterRequest(response) => response.poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Full(body) => body.is_end_stream(),
            ResponseBody::Budgeted(budgeted) => budgeted.left == 0,
            ResponseBody::Plain(body) => body.is_end_stream(),
            ResponseBody::Counted(counted) => counted.is_end(),
            ResponseBody::AfterRequest(response) => response.is_end(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Full(body) => body.size_hint(),
            ResponseBody::Budgeted(budgeted) => SizeHint::with_exact(budgeted.left),
            ResponseBody::Plain(body) => body.size_hint(),
            ResponseBody::Counted(counted) => counted.body.size_hint(),
            ResponseBody::AfterRequest(response) => response.size(),
        }
    }
}

impl Budgeted {
    fn next_piece(&mut self) -> Polled {
        let piece = self.share.take_bytes(PIECE_BYTES).transpose()?;
        if let Ok(bytes) = &piece {
            self.left = self.left.saturating_sub(bytes.len() as u64);
        }
        Some(piece.map(Frame::data))
    }
}

impl Counted {
    fn is_end(&self) -> bool {
        let has_pieces = self.paced.as_ref().is_some_and(|paced| !paced.current.is_empty());
        !has_pieces && self.prefetched.is_none() && self.body.is_end_stream()
    }

    /// Finishes sending a buffered frame before it polls the inner body for the next one.
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        if let Some(piece) = self.paced.as_mut().and_then(|paced| paced.next_piece()) {
            if let Err(status) = &piece {
                self.call.finish(status.code());
            }
            return Poll::Ready(Some(piece));
        }
        if let Some(prefetched) = self.prefetched.take() {
            return Poll::Ready(*prefetched);
        }
        if self.call.is_finished() {
            return Poll::Ready(None);
        }
        match (self.poll_inner(cx), &mut self.paced) {
            (Poll::Ready(Some(Ok(frame))), Some(paced)) if frame.is_data() => {
                let unpaced = paced.buffer_frame(frame).map(Ok);
                Poll::Ready(unpaced.or_else(|| paced.next_piece()))
            }
            (polled, _) => polled,
        }
    }

    /// Polls the inner body and updates the metrics.
    fn poll_inner(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        let mut polled = Pin::new(&mut self.body).poll_frame(cx);
        if polled.is_pending()
            && let Some(leaderless) = &mut self.leaderless
            && let Poll::Ready(status) = leaderless.poll(cx)
        {
            polled = Poll::Ready(Some(Ok(Frame::trailers(trailers(&status)))));
        }
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            if let Some(data) = frame.data_ref() {
                self.call.counters().send(self.meter.scan(data));
            } else if let Some(trailers) = frame.trailers_ref() {
                let status = Status::from_header_map(trailers);
                self.call.finish(status.map_or(Code::Ok, |status| status.code()));
            }
        }
        polled
    }
}
