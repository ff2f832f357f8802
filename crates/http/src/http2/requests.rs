//! Requests as they come in: header blocks and bodies, up to where somebody answers them.

use super::body::Inbox;
use super::connection::{Block, CONNECTION_WINDOW, Connection, Leaving, STREAM_WINDOW};
use super::frame::{self, END_HEADERS, END_STREAM, Fault, Head, Reason, WITH_PRIORITY, number};
use super::head::{BadHead, HEADERS_BYTES_MAX, RequestHead};
use super::hpack;
use super::streams::{Answer, Message, Place, Request, Stream};
use crate::grpc_headers::Deadline;
use crate::http2_debug;
use crate::request_budget::{CALL_BYTES, Reservation};
use crate::service::{ClientService, IncomingBody, PREFIX_BYTES};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;

/// Frames that may continue one header block.
const CONTINUATIONS_MAX: usize = 32;
/// What a message that comes in pieces is given room for at first; more as it comes.
const PIECES_BYTES: usize = 16 * 1024;
/// Room behind a message, for the header of the log entry that it may become.
const SPARE_BYTES: usize = 64;
/// Padding that is worth a WINDOW_UPDATE. Consumed data can hold back another half of the window, so this must be well below half.
const PADDING_CREDIT_BYTES: usize = STREAM_WINDOW as usize / 8;

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    pub(super) fn take_headers(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        let mut rest = head.unpadded(payload)?;
        if head.has(WITH_PRIORITY) {
            if number(rest) == Some(head.stream) {
                return Err(Fault(Reason::Protocol, "a stream that waits for itself"));
            }
            rest = rest.get(5..).ok_or(Fault(Reason::FrameSize, "headers that are too short"))?;
        }
        if head.stream.is_multiple_of(2) {
            return Err(Fault(Reason::Protocol, "a client's stream with a server's number"));
        }
        let is_end = head.has(END_STREAM);
        if head.has(END_HEADERS) {
            return self.take_block(head.stream, is_end, rest);
        }
        let (stream, bytes) = (head.stream, rest.to_vec());
        self.block = Some(Block { stream, is_end, bytes, continuations: 0 });
        Ok(())
    }

    pub(super) fn take_continuation(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        let Some(mut block) = self.block.take() else { return Ok(()) };
        block.continuations += 1;
        block.bytes.extend_from_slice(payload);
        if block.bytes.len() > HEADERS_BYTES_MAX || block.continuations > CONTINUATIONS_MAX {
            return Err(Fault(Reason::Calm, "headers_without_end"));
        }
        if head.has(END_HEADERS) {
            return self.take_block(block.stream, block.is_end, &block.bytes);
        }
        self.block = Some(block);
        Ok(())
    }

    /// A whole header block: a request begins, or its body ends.
    fn take_block(&mut self, id: u32, is_end: bool, block: &[u8]) -> Result<(), Fault> {
        if id <= self.newest {
            self.heads.skip(block)?;
            let place = self.streams.find(id);
            let is_over = |stream: &mut Stream| matches!(stream.request, Request::Over);
            return match place {
                Some(place) if self.streams.get(place).is_some_and(is_over) => {
                    self.reject(id, Reason::StreamClosed)
                }
                Some(place) if is_end => {
                    self.finish_request(place);
                    Ok(())
                }
                Some(_) => self.reject(id, Reason::Protocol),
                None if id <= self.discard_up_to => self.activity.spend(1, self.last_read),
                None => self.reject(id, Reason::StreamClosed),
            };
        }
        let head = self.heads.read(block)?;
        self.newest = id;
        self.activity.opened();
        if matches!(self.leaving, Leaving::After(last) if id > last) {
            // The client knows by now that nobody has seen this one.
            self.discard_up_to = id;
            return Ok(());
        }
        if self.streams.len() >= self.limits.streams_max as usize {
            self.reset(id, Reason::Refused);
            return Ok(());
        }
        match head {
            Ok(head) => self.open(id, &head, is_end),
            Err(BadHead::Malformed) => self.reject(id, Reason::Protocol)?,
            Err(BadHead::TooLarge) => {
                let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
                let answer = hpack::block(Some(status), &HeaderMap::new());
                self.output.headers(id, &answer, true);
                if !is_end {
                    self.reset(id, Reason::None);
                }
            }
        }
        Ok(())
    }

    fn open(&mut self, id: u32, head: &Arc<RequestHead>, is_end: bool) {
        http2_debug::show(head);
        let (place, call) = self.streams.reserve(&self.wakes);
        let opened = self.last_read;
        let deadline = head.timeout.and_then(|timeout| Deadline::after(opened, timeout));
        if let Some(bytes_max) = self.service.message_max(head).filter(|_| !is_end) {
            let (head, bytes) = (head.clone(), Vec::new());
            let message = Message { head, bytes, bytes_max, held: None, taken: 0 };
            self.streams.begin(place, Stream::new(id, Request::Message(message), opened, deadline));
            // It is looked at once all that is there has been read: most messages are whole by then.
            self.due.push(place);
            return;
        }
        let (inbox, body) = Inbox::open(call, head.body_bytes);
        if is_end {
            inbox.finish();
        }
        let request = head.request(deadline).map(|()| IncomingBody::Http2(body));
        let wants_no_body = request.method() == Method::HEAD;
        let rest = if is_end { Request::Over } else { Request::Body(inbox) };
        let mut stream = Stream::new(id, rest, opened, deadline);
        stream.answer = Answer::Call(self.service.call(request));
        stream.missing = head.body_bytes.filter(|_| !is_end);
        stream.wants_no_body = wants_no_body;
        self.streams.begin(place, stream);
        self.due.push(place);
    }

    pub(super) fn take_data(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        let data = head.unpadded(payload)?;
        let is_end = head.has(END_STREAM);
        if data.is_empty() && !is_end {
            self.activity.spend(1, self.last_read)?;
        }
        self.inbound -= payload.len() as i64;
        if self.inbound < 0 {
            return Err(Fault(Reason::FlowControl, "more than the connection's window"));
        }
        let Some(place) = self.streams.find(head.stream) else {
            self.stray(head.stream)?;
            // What was on its way when the stream ended.
            self.credit(payload.len());
            if head.stream > self.discard_up_to {
                self.reject(head.stream, Reason::StreamClosed)?;
            }
            return Ok(());
        };
        let Some(stream) = self.streams.get(place) else { return Ok(()) };
        stream.inbound -= payload.len() as i64;
        let missing = stream.missing.map(|missing| missing.checked_sub(data.len() as u64));
        let wrong = match (&stream.request, missing) {
            (Request::Over, _) => Some(Reason::StreamClosed),
            _ if stream.inbound < 0 => Some(Reason::FlowControl),
            (_, Some(None)) => Some(Reason::Protocol),
            (_, Some(Some(1..))) if is_end => Some(Reason::Protocol),
            _ => None,
        };
        stream.missing = missing.flatten();
        if let Some(reason) = wrong {
            self.credit(payload.len());
            return self.reject(head.stream, reason);
        }
        // Padding counts against both windows, but no reader consumes it (RFC 9113, section 6.1).
        let padding = payload.len() - data.len();
        stream.padding += padding;
        if stream.padding >= PADDING_CREDIT_BYTES && !is_end {
            let bytes = std::mem::take(&mut stream.padding);
            self.allow(place, bytes);
        }
        let read = self.put(place, data, is_end) + padding;
        self.credit(read);
        if is_end {
            self.finish_request(place);
        }
        Ok(())
    }

    /// Leaves bytes of a body where they belong, and says how many of them nobody has to read any more.
    fn put(&mut self, place: usize, data: &[u8], is_end: bool) -> usize {
        let Some(stream) = self.streams.get(place) else { return data.len() };
        let message = match &mut stream.request {
            Request::Message(message) => message,
            Request::Body(inbox) => return if inbox.put(data) { 0 } else { data.len() },
            Request::Unwanted | Request::Over => return data.len(),
        };
        gather(&mut message.bytes, data);
        message.taken += data.len();
        let more = if message.taken >= STREAM_WINDOW as usize / 2 {
            std::mem::take(&mut message.taken)
        } else {
            0
        };
        let is_too_long = message.length().is_some_and(|length| length > message.bytes_max);
        if more > 0 && !is_end {
            self.allow(place, more);
        }
        // It is counted, or turned away, as soon as all that is there has been read.
        self.due.push(place);
        if is_too_long && !is_end {
            self.ask(place, Request::Unwanted);
        }
        data.len()
    }

    /// Lets the client send so many bytes more on a stream.
    pub(super) fn allow(&mut self, place: usize, bytes: usize) {
        if let Some(stream) = self.streams.get(place) {
            stream.inbound += bytes as i64;
            let id = stream.id;
            frame::put_window_update(self.output.tail(), id, bytes as u32);
        }
    }

    /// Notes that bytes of the connection's window have been read, and tells the client now and then.
    pub(super) fn credit(&mut self, bytes: usize) {
        self.taken += bytes;
        if self.taken >= CONNECTION_WINDOW as usize / 4 {
            let taken = std::mem::take(&mut self.taken);
            self.inbound += taken as i64;
            frame::put_window_update(self.output.tail(), 0, taken as u32);
        }
    }

    fn finish_request(&mut self, place: usize) {
        let Some(stream) = self.streams.get(place) else { return };
        match &stream.request {
            Request::Message(_) => self.ask(place, Request::Over),
            Request::Body(inbox) => {
                inbox.finish();
                stream.request = Request::Over;
            }
            Request::Unwanted => stream.request = Request::Over,
            Request::Over => {}
        }
    }

    /// Has a message answered; what comes after it is `next`.
    fn ask(&mut self, place: usize, next: Request) {
        let Some(stream) = self.streams.get(place) else { return };
        let Request::Message(message) = std::mem::replace(&mut stream.request, next) else {
            return;
        };
        let (head, bytes, deadline) = (message.head, Bytes::from(message.bytes), stream.deadline);
        let answer = if is_whole(&bytes) {
            Answer::Reply(self.service.reply(&head, bytes, deadline))
        } else {
            // Who reads the messages of all other calls says what is wrong with this one.
            let (inbox, body) = Inbox::open(self.streams.places[place].call.clone(), None);
            inbox.put(&bytes);
            inbox.finish();
            let request = head.request(deadline).map(|()| IncomingBody::Http2(body));
            Answer::Call(self.service.call(request))
        };
        if let Some(stream) = self.streams.get(place) {
            stream.answer = answer;
            self.due.push(place);
        }
    }

    /// Resets a stream on which the client has violated the protocol. This is rate-limited, because provoking resets would
    /// otherwise evade the limit on rapid resets (CVE-2025-8671).
    pub(super) fn reject(&mut self, id: u32, reason: Reason) -> Result<(), Fault> {
        self.reset(id, reason);
        self.activity.spend(1, self.last_read)
    }

    /// Ends a stream before its time.
    pub(super) fn reset(&mut self, id: u32, reason: Reason) {
        self.discard_up_to = self.discard_up_to.max(id);
        frame::put_reset(self.output.tail(), id, reason);
        if let Some(place) = self.streams.find(id) {
            self.streams.remove(place);
        }
    }

    /// Goes on with whatever has something to do. False when there was nothing.
    pub(super) fn run(&mut self) -> bool {
        let taken = self.wakes.credit();
        self.credit(taken);
        let mut due = std::mem::take(&mut self.due);
        self.wakes.take(&mut due);
        let has_run = !due.is_empty();
        for place in due.drain(..) {
            self.run_one(place);
        }
        // Its room serves the next time.
        self.due = due;
        while self.has_room()
            && let Some(place) = self.waiting.pop_front()
        {
            if let Some(stream) = self.streams.get(place) {
                stream.is_waiting = false;
            }
            self.send(place);
        }
        has_run
    }

    fn run_one(&mut self, place: usize) {
        let Some(Place { stream, waker, call }) = self.streams.places.get_mut(place) else {
            return;
        };
        // Also where the call has ended meanwhile: the next one in this place must be woken again.
        call.looked_at();
        let Some(stream) = stream else { return };
        if stream.is_expired_on_arrival() {
            return self.enforce_deadline(place);
        }
        let mut cx = Context::from_waker(waker);
        match &mut stream.answer {
            Answer::Awaited => {
                if let Request::Message(message) = &mut stream.request
                    && let Poll::Ready(status) = message.wait(&self.service, &mut cx)
                {
                    stream.request = Request::Unwanted;
                    self.begin_reply(place, Err(status));
                }
            }
            Answer::Reply(reply) => {
                if let Poll::Ready(reply) = reply.as_mut().poll(&mut cx) {
                    self.begin_reply(place, reply);
                }
            }
            Answer::Call(answer) => {
                if let Poll::Ready(answer) = answer.as_mut().poll(&mut cx) {
                    self.begin_answer(place, answer);
                }
            }
            Answer::Sending(_) => self.send(place),
        }
        // Its reader may have taken something, whatever woke it.
        if let Some(Stream { request: Request::Body(inbox), .. }) = self.streams.get(place) {
            let taken = inbox.credit();
            if taken > 0 {
                self.allow(place, taken);
            }
        }
        self.enforce_deadline(place);
    }
}

impl Message {
    /// The length that the prefix tells.
    fn length(&self) -> Option<usize> {
        length(&self.bytes)
    }

    /// Waits for the rest, as long as there is room for what has come. Ready with a refusal.
    fn wait(&mut self, service: &impl ClientService, cx: &mut Context<'_>) -> Poll<Status> {
        let budget = || Reservation::new(service.request_budget().clone());
        let held = self.held.get_or_insert_with(budget);
        held.poll_wait(CALL_BYTES + self.bytes.len(), cx)
    }
}

/// Adds a piece to a message. Its room grows with what has come, whatever length it tells, and ends just behind that length:
/// the log may keep the buffer.
fn gather(message: &mut Vec<u8>, piece: &[u8]) {
    let come = message.len() + piece.len();
    if message.capacity() < come + SPARE_BYTES
        && let Some(length) = length(if message.is_empty() { piece } else { message })
        && come <= PREFIX_BYTES + length
    {
        let room = (PREFIX_BYTES + length).min(PIECES_BYTES.max(2 * come));
        message.reserve_exact(room + SPARE_BYTES - message.len());
    }
    message.extend_from_slice(piece);
}

fn length(bytes: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *bytes.first_chunk::<PREFIX_BYTES>()?;
    Some(u32::from_be_bytes(length) as usize)
}

/// Whether this is one message, all of it, and not compressed.
fn is_whole(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0) && length(bytes).is_some_and(|n| n == bytes.len() - PREFIX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_the_room_that_it_needs() {
        for (length, piece_bytes) in [(300_u32, 400), (300, 1), (300, 5), (1 << 20, 16_384)] {
            let sent = [&[0][..], &length.to_be_bytes(), &vec![7; length as usize]].concat();
            let mut message = Vec::new();
            for piece in sent.chunks(piece_bytes) {
                gather(&mut message, piece);
                assert!(message.capacity() <= PIECES_BYTES.max(2 * message.len()) + SPARE_BYTES);
            }
            assert!(message == sent);
            assert_eq!(message.capacity(), sent.len() + SPARE_BYTES);
        }
    }
}
