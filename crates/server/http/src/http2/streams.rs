//! Per-stream state, kept in reusable slots.

use super::body::Inbox;
use super::connection::STREAM_WINDOW;
use super::headers::RequestHead;
use super::wakers::{CallWaker, Wakes};
use crate::body::ResponseBody;
use crate::grpc_headers::Deadline;
use crate::request_budget::Reservation;
use crate::response_budget::Share;
use crate::service::{ReplyFuture, ResponseFuture};
use bytes::Bytes;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;
use tokio::time::Sleep;

pub(super) struct Stream {
    pub id: u32,
    pub request: Request,
    pub response: ResponseState,
    /// WINDOW_UPDATE increments minus bytes sent. The send window is this plus the connection's `initial_send_window`,
    /// which the client may change at any time.
    pub send_window_delta: i64,
    pub receive_window: i64,
    /// Bytes of padding that no WINDOW_UPDATE has returned to the client yet.
    pub padding_since_update: usize,
    /// The bytes still expected according to `content-length`.
    pub body_bytes_left: Option<u64>,
    /// The method is HEAD.
    pub wants_no_body: bool,
    /// The stream is in the connection's `waiting` queue.
    pub is_waiting: bool,
    /// When its headers were read.
    pub opened: Instant,
    pub deadline: Option<Deadline>,
    /// Wakes the stream at its deadline. Created when the stream first has to wait.
    pub timer: Option<Pin<Box<Sleep>>>,
}

/// The state of the request.
pub(super) enum Request {
    /// A unary RPC's message, which is buffered here.
    Message(Message),
    /// A body that is streamed to its handler.
    Body(Arc<Inbox>),
    /// Further data is discarded.
    Discarding,
    Complete,
}

/// A partly received message.
pub(super) struct Message {
    pub head: Arc<RequestHead>,
    /// Includes the prefix.
    pub bytes: Vec<u8>,
    pub bytes_max: usize,
    /// The message's part of the request budget. Nothing is reserved until the stream has to wait for more data.
    pub reservation: Option<Reservation>,
    /// Bytes received since the last WINDOW_UPDATE.
    pub received_since_update: usize,
}

/// The state of the response.
pub(super) enum ResponseState {
    AwaitingRequest,
    /// `ClientService::reply` is handling a unary RPC.
    FastPath(ReplyFuture),
    /// `ClientService::call` is handling the request.
    GeneralPath(ResponseFuture),
    /// The headers have been sent.
    Sending(Box<Sending>),
}

/// The unsent part of a response.
pub(super) struct Sending {
    /// Data that is blocked by flow control.
    pub rest: Bytes,
    pub source: Source,
}

/// Where the rest of a response comes from.
pub(super) enum Source {
    /// A response body. The flag is true for a gRPC response, whose errors are sent as trailers.
    Body(ResponseBody, bool),
    /// A unary response held in the response budget.
    Share(Share),
    /// There is no more data. The stream ends with these trailers, if any.
    End(Option<Vec<u8>>),
}

impl Stream {
    pub(super) fn new(
        id: u32,
        request: Request,
        opened: Instant,
        deadline: Option<Deadline>,
    ) -> Stream {
        Stream {
            id,
            request,
            response: ResponseState::AwaitingRequest,
            send_window_delta: 0,
            receive_window: i64::from(STREAM_WINDOW),
            padding_since_update: 0,
            body_bytes_left: None,
            wants_no_body: false,
            is_waiting: false,
            opened,
            deadline,
            timer: None,
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // The reader may be in another task, and must not wait forever.
        if let Request::Body(inbox) = &self.request {
            inbox.abort();
        }
    }
}

/// Holds one stream at a time, and its waker.
pub(super) struct Slot {
    pub stream: Option<Stream>,
    pub waker: Waker,
    /// The same waker as `waker`, with its concrete type.
    pub call_waker: Arc<CallWaker>,
}

#[derive(Default)]
pub(super) struct Streams {
    pub slots: Vec<Slot>,
    free: Vec<usize>,
    by_id: HashMap<u32, usize>,
}

impl Streams {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn find(&self, id: u32) -> Option<usize> {
        self.by_id.get(&id).copied()
    }

    pub(super) fn get(&mut self, slot: usize) -> Option<&mut Stream> {
        self.slots.get_mut(slot)?.stream.as_mut()
    }

    /// Reserves a slot, and returns it with its waker.
    pub(super) fn reserve(&mut self, wakes: &Arc<Wakes>) -> (usize, Arc<CallWaker>) {
        let slot = self.free.pop().unwrap_or_else(|| {
            let call_waker = wakes.new_waker(self.slots.len());
            let waker = Waker::from(call_waker.clone());
            self.slots.push(Slot { stream: None, waker, call_waker });
            self.slots.len() - 1
        });
        (slot, self.slots[slot].call_waker.clone())
    }

    /// Puts a stream into a reserved slot.
    pub(super) fn begin(&mut self, slot: usize, stream: Stream) {
        self.by_id.insert(stream.id, slot);
        self.slots[slot].stream = Some(stream);
    }

    pub(super) fn remove(&mut self, slot: usize) -> Option<Stream> {
        let stream = self.slots.get_mut(slot)?.stream.take()?;
        self.by_id.remove(&stream.id);
        self.free.push(slot);
        Some(stream)
    }

    /// The slots of all open streams.
    pub(super) fn all(&self) -> impl Iterator<Item = usize> + '_ {
        self.by_id.values().copied()
    }
}
