//! Bodies of calls, from a socket or made here, and of answers: a page, or a stream whose end is counted by its code.

use super::answer_budget::{Share, Shares};
use super::call_counters::{CallCounters, CountedCall, MessageMeter};
use super::leaderless::Leaderless;
use super::request_budget::{CALL_BYTES, RequestBudget, Reservation};
use super::request_rest::{AfterRequest, RequestRest, TrackedBody};
use super::service::IncomingBody;
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tonic::{Code, Status};

/// Where the bytes of a call come from.
#[derive(Debug)]
enum Source {
    Incoming(IncomingBody),
    Tracked(TrackedBody),
    Made(tonic::body::Body),
}

/// The body of a call, whose messages are counted once it is known which call it is.
#[derive(Debug)]
pub struct RequestBody {
    source: Source,
    meter: Option<(MessageMeter, Arc<CallCounters>)>,
    /// What has come and is not a whole request yet, once it has to wait for the rest.
    held: Option<Reservation>,
    /// Bytes that the reader keeps of a body that has no meter.
    kept: usize,
}

impl RequestBody {
    /// A body as it comes from the client.
    pub fn incoming(body: IncomingBody) -> RequestBody {
        RequestBody { source: Source::Incoming(body), meter: None, held: None, kept: 0 }
    }

    /// A body as it comes, whose rest is for the answer.
    pub fn tracked(body: IncomingBody) -> (RequestBody, RequestRest) {
        let (body, rest) = TrackedBody::new(body);
        (RequestBody { source: Source::Tracked(body), meter: None, held: None, kept: 0 }, rest)
    }

    /// A body that is all there.
    pub fn full(bytes: Bytes) -> RequestBody {
        RequestBody::made(Full::new(bytes))
    }

    /// Any other body.
    pub fn made<B>(body: B) -> RequestBody
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let source = Source::Made(tonic::body::Body::new(body));
        RequestBody { source, meter: None, held: None, kept: 0 }
    }

    /// The same body, its messages counted.
    pub fn metered(self, counters: Arc<CallCounters>) -> RequestBody {
        RequestBody { meter: Some((MessageMeter::default(), counters)), ..self }
    }

    /// The same body, what its reader keeps of it counted.
    pub fn kept_in(self, request_budget: Arc<RequestBudget>) -> RequestBody {
        RequestBody { held: Some(Reservation::new(request_budget)), ..self }
    }

    /// Says how many bytes the reader keeps while it waits for more.
    pub fn keep(&mut self, bytes: usize) {
        self.kept = bytes;
    }

    /// Waits for more of a request, as long as there is room for what has come of it.
    fn wait(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        let bytes = match (&self.meter, &self.source) {
            (None, _) => self.kept,
            (Some((meter, counters)), Source::Incoming(_) | Source::Tracked(_)) => {
                let bytes = if counters.takes_one() {
                    CALL_BYTES + meter.last()
                } else {
                    meter.unfinished()
                };
                if bytes > 0 && self.held.is_none() {
                    self.held = Some(Reservation::new(counters.request_budget()));
                }
                bytes
            }
            // What it is made of is counted where it is made.
            (Some(_), Source::Made(_)) => return Poll::Pending,
        };
        match &mut self.held {
            Some(held) => held.poll_wait(bytes, cx),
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
            Source::Made(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
        };
        if let (Some((meter, counters)), Poll::Ready(Some(Ok(frame)))) = (&mut this.meter, &polled)
            && let Some(data) = frame.data_ref()
        {
            counters.receive(meter.see(data));
        }
        if polled.is_pending()
            && let Poll::Ready(status) = this.wait(cx)
        {
            return Poll::Ready(Some(Err(status.into())));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Incoming(body) => body.is_end_stream(),
            Source::Tracked(body) => body.is_end_stream(),
            Source::Made(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Incoming(body) => body.size_hint(),
            Source::Tracked(body) => body.size_hint(),
            Source::Made(body) => body.size_hint(),
        }
    }
}

/// The body of any answer of the client port.
#[derive(Debug)]
pub enum ResponseBody {
    /// All at once.
    Page(Full<Bytes>),
    /// In pieces, from its part of the budget.
    Kept(Kept),
    /// A gRPC answer that was counted already.
    Plain(tonic::body::Body),
    /// A gRPC answer that is counted when it ends, or as cancelled when nobody reads it to its end.
    Counted(Counted),
    /// Any of these, once its request has been read.
    AfterRequest(Box<AfterRequest>),
}

/// What a body says when it is asked for more.
type Polled = Option<Result<Frame<Bytes>, Status>>;

/// A gRPC answer and where it is counted.
#[derive(Debug)]
pub struct Counted {
    body: tonic::body::Body,
    call: CountedCall,
    meter: MessageMeter,
    /// Ends a stream whose caller wants a leader.
    leaderless: Option<Leaderless>,
    /// Hands large answers out in pieces, from their parts of the budget.
    paced: Option<Box<Paced>>,
    /// What came when the answer was asked for before its client wanted it.
    ahead: Option<Box<Polled>>,
}

/// Large answers on their way: in pieces, so that what the client has not taken yet is still known to wait here, and can
/// be dropped.
#[derive(Debug)]
pub struct Paced {
    coming: Shares,
    /// The first holds the bytes; the others are those of messages that came in the same frame.
    current: Vec<Share>,
}

/// Bytes of a piece: what a frame takes. A connection buffers one or two of them.
pub(crate) const PIECE_BYTES: usize = 16 * 1024;

impl Paced {
    /// Answers whose shares come by this way.
    pub fn new(coming: Shares) -> Paced {
        Paced { coming, current: Vec::new() }
    }

    /// Keeps the bytes of a frame, where they have a share.
    fn stow(&mut self, frame: Frame<Bytes>) -> Option<Frame<Bytes>> {
        self.current = self.coming.take();
        let Some(share) = self.current.first() else { return Some(frame) };
        share.keep_bytes(frame.into_data().unwrap_or_default());
        None
    }

    fn piece(&mut self) -> Polled {
        let piece = self.current.first()?.take_bytes(PIECE_BYTES).transpose();
        let piece = piece.map(|piece| piece.map_err(|_| self.coming.end()));
        if piece.is_none() {
            self.current.clear();
        }
        piece.map(|piece| piece.map(Frame::data))
    }
}

/// A page whose bytes are counted.
#[derive(Debug)]
pub struct Kept {
    share: Share,
    left: u64,
}

impl ResponseBody {
    /// A page.
    pub fn page(bytes: Bytes) -> ResponseBody {
        ResponseBody::Page(Full::new(bytes))
    }

    /// A page that may be large and has this share of the budget.
    pub fn kept(bytes: Bytes, share: Option<Share>) -> ResponseBody {
        let Some(share) = share else { return ResponseBody::page(bytes) };
        let left = bytes.len() as u64;
        share.keep_bytes(bytes);
        ResponseBody::Kept(Kept { share, left })
    }

    /// The share that the bytes of this answer have.
    pub(super) fn share(&self) -> Option<Share> {
        match self {
            ResponseBody::Counted(Counted { paced: Some(paced), .. }) => {
                paced.current.first().cloned()
            }
            ResponseBody::AfterRequest(answer) => answer.answer().share(),
            _ => None,
        }
    }

    /// A gRPC answer as it is.
    pub fn plain(body: tonic::body::Body) -> ResponseBody {
        ResponseBody::Plain(body)
    }

    /// The answer of a call whose end is to be counted.
    pub fn counted(
        body: tonic::body::Body,
        call: CountedCall,
        leaderless: Option<Leaderless>,
        paced: Option<Paced>,
    ) -> ResponseBody {
        let paced = paced.map(Box::new);
        let (meter, ahead) = (MessageMeter::default(), None);
        ResponseBody::Counted(Counted { body, call, meter, leaderless, paced, ahead })
    }

    /// An answer of one message that has this share, which keeps it from now on: encoded here and not where the client
    /// wants it, because a client that wants nothing must not keep it from giving way.
    pub fn with_share(self, share: Share) -> ResponseBody {
        let ResponseBody::Counted(mut counted) = self else { return self };
        let coming = Shares::default();
        coming.push(share);
        let mut paced = Paced::new(coming);
        counted.ahead = match counted.answer(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => None,
            Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                paced.stow(frame).map(|frame| Box::new(Some(Ok(frame))))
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
    // A status of ours has nothing that a header cannot carry.
    let _ = status.add_header(&mut trailers);
    trailers
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        match self.get_mut() {
            ResponseBody::Page(page) => {
                Pin::new(page).poll_frame(cx).map_err(|never| match never {})
            }
            ResponseBody::Kept(kept) => Poll::Ready(kept.piece()),
            ResponseBody::Plain(body) => Pin::new(body).poll_frame(cx),
            ResponseBody::Counted(counted) => counted.poll_frame(cx),
            ResponseBody::AfterRequest(answer) => answer.poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Page(page) => page.is_end_stream(),
            ResponseBody::Kept(kept) => kept.left == 0,
            ResponseBody::Plain(body) => body.is_end_stream(),
            ResponseBody::Counted(counted) => counted.is_end(),
            ResponseBody::AfterRequest(answer) => answer.is_end(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Page(page) => page.size_hint(),
            ResponseBody::Kept(kept) => SizeHint::with_exact(kept.left),
            ResponseBody::Plain(body) => body.size_hint(),
            ResponseBody::Counted(counted) => counted.body.size_hint(),
            ResponseBody::AfterRequest(answer) => answer.size(),
        }
    }
}

impl Kept {
    fn piece(&mut self) -> Polled {
        let piece = self.share.take_bytes(PIECE_BYTES).transpose()?;
        if let Ok(bytes) = &piece {
            self.left = self.left.saturating_sub(bytes.len() as u64);
        }
        Some(piece.map(Frame::data))
    }
}

impl Counted {
    fn is_end(&self) -> bool {
        let waits = self.paced.as_ref().is_some_and(|paced| !paced.current.is_empty());
        !waits && self.ahead.is_none() && self.body.is_end_stream()
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        if let Some(piece) = self.paced.as_mut().and_then(|paced| paced.piece()) {
            if let Err(status) = &piece {
                self.call.finish(status.code());
            }
            return Poll::Ready(Some(piece));
        }
        if let Some(ahead) = self.ahead.take() {
            return Poll::Ready(*ahead);
        }
        if self.call.is_finished() {
            return Poll::Ready(None);
        }
        match (self.answer(cx), &mut self.paced) {
            (Poll::Ready(Some(Ok(frame))), Some(paced)) if frame.is_data() => {
                let whole = paced.stow(frame).map(Ok);
                Poll::Ready(whole.or_else(|| paced.piece()))
            }
            (polled, _) => polled,
        }
    }

    /// What comes next of the answer, counted.
    fn answer(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        let mut polled = Pin::new(&mut self.body).poll_frame(cx);
        if polled.is_pending()
            && let Some(leaderless) = &mut self.leaderless
            && let Poll::Ready(status) = leaderless.poll(cx)
        {
            polled = Poll::Ready(Some(Ok(Frame::trailers(trailers(&status)))));
        }
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            if let Some(data) = frame.data_ref() {
                self.call.counters().send(self.meter.see(data));
            } else if let Some(trailers) = frame.trailers_ref() {
                let status = Status::from_header_map(trailers);
                self.call.finish(status.map_or(Code::Ok, |status| status.code()));
            }
        }
        polled
    }
}
