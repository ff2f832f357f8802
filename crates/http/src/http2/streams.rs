//! The calls of a connection, each in a place of its own until it is over.

use super::body::Inbox;
use super::connection::STREAM_WINDOW;
use super::head::RequestHead;
use super::wakes::{CallWaker, Wakes};
use crate::answer_budget::Share;
use crate::body::ResponseBody;
use crate::grpc_headers::Deadline;
use crate::request_budget::Reservation;
use crate::service::{Answering, Replying};
use bytes::Bytes;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;
use tokio::time::Sleep;

/// One call.
pub(super) struct Stream {
    pub id: u32,
    pub request: Request,
    pub answer: Answer,
    /// What may be sent on it, but for the first size of the client's windows, which may change.
    pub outbound: i64,
    /// What the client may still send.
    pub inbound: i64,
    /// Bytes of padding that have not been returned to `inbound` yet.
    pub padding: usize,
    /// Bytes that are missing of a body whose length was told.
    pub missing: Option<u64>,
    /// It asks for the head alone.
    pub wants_no_body: bool,
    /// It stands among those that wait for room on the connection.
    pub is_waiting: bool,
    /// When its headers were read.
    pub opened: Instant,
    pub deadline: Option<Deadline>,
    /// Wakes the stream at its deadline. Created when the stream first has to wait.
    pub timer: Option<Pin<Box<Sleep>>>,
}

/// What comes from the client.
pub(super) enum Request {
    /// A call's one message, which is put together here.
    Message(Message),
    /// Anything else, for whoever reads it.
    Body(Arc<Inbox>),
    /// The rest of something that nobody wants.
    Unwanted,
    /// Nothing any more.
    Over,
}

/// A message that is not whole yet.
pub(super) struct Message {
    pub head: Arc<RequestHead>,
    /// What has come, with the prefix.
    pub bytes: Vec<u8>,
    pub bytes_max: usize,
    /// Once it has had to be waited for.
    pub held: Option<Reservation>,
    /// Taken since the client was last told that it may send more.
    pub taken: usize,
}

/// What goes to the client.
pub(super) enum Answer {
    /// There is no whole request.
    Awaited,
    Reply(Replying),
    Call(Answering),
    /// Its head has been sent.
    Sending(Box<Sending>),
}

/// The rest of an answer.
pub(super) struct Sending {
    /// What is there and has found no room.
    pub rest: Bytes,
    pub source: Source,
}

/// Where more of an answer comes from.
pub(super) enum Source {
    /// A body; true for that of a call, whose errors are told in its last headers.
    Body(ResponseBody, bool),
    /// The one message of a call, in its share of the budget.
    Share(Share),
    /// Nowhere: the stream ends with this header block, or without one.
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
            answer: Answer::Awaited,
            outbound: 0,
            inbound: i64::from(STREAM_WINDOW),
            padding: 0,
            missing: None,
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
        // Who reads it may be anywhere, and must not wait for ever.
        if let Request::Body(inbox) = &self.request {
            inbox.cut();
        }
    }
}

/// Where a call is, and how it is woken.
pub(super) struct Place {
    pub stream: Option<Stream>,
    pub waker: Waker,
    pub call: Arc<CallWaker>,
}

/// All calls of a connection.
#[derive(Default)]
pub(super) struct Streams {
    pub places: Vec<Place>,
    free: Vec<usize>,
    by_id: HashMap<u32, usize>,
}

impl Streams {
    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn find(&self, id: u32) -> Option<usize> {
        self.by_id.get(&id).copied()
    }

    pub(super) fn get(&mut self, place: usize) -> Option<&mut Stream> {
        self.places.get_mut(place)?.stream.as_mut()
    }

    /// A place for one more call, and how it will be woken.
    pub(super) fn reserve(&mut self, wakes: &Arc<Wakes>) -> (usize, Arc<CallWaker>) {
        let place = self.free.pop().unwrap_or_else(|| {
            let call = wakes.of(self.places.len());
            self.places.push(Place { stream: None, waker: Waker::from(call.clone()), call });
            self.places.len() - 1
        });
        (place, self.places[place].call.clone())
    }

    /// Begins a call in a place that was reserved.
    pub(super) fn begin(&mut self, place: usize, stream: Stream) {
        self.by_id.insert(stream.id, place);
        self.places[place].stream = Some(stream);
    }

    /// Ends a call.
    pub(super) fn remove(&mut self, place: usize) -> Option<Stream> {
        let stream = self.places.get_mut(place)?.stream.take()?;
        self.by_id.remove(&stream.id);
        self.free.push(place);
        Some(stream)
    }

    /// The places of all calls.
    pub(super) fn all(&self) -> impl Iterator<Item = usize> + '_ {
        self.by_id.values().copied()
    }
}
