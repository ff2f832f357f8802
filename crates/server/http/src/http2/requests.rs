//! Assembles requests from HEADERS and DATA frames, and polls their handlers.

use super::body::Inbox;
use super::connection::{CONNECTION_WINDOW, Connection, PartialBlock, STREAM_WINDOW, Shutdown};
use super::frame::{
    self, ConnectionError, END_HEADERS, END_STREAM, ErrorCode, FrameHeader, WITH_PRIORITY, read_u31,
};
use super::headers::{HEADERS_BYTES_MAX, InvalidHeaders, RequestHead};
use super::hpack;
use super::streams::{Message, Request, ResponseState, Slot, Stream};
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

/// CONTINUATION frames per header block.
const CONTINUATIONS_MAX: usize = 32;
/// The initial capacity for a message that arrives in pieces.
const INITIAL_BYTES: usize = 16 * 1024;
/// Spare capacity after a message, so that the header of its log entry can be appended without copying.
const SPARE_BYTES: usize = 64;
/// A stream's WINDOW_UPDATE is sent after this many bytes of padding. Credit for consumed data can be withheld for up
/// to half the window, so this must be well below the other half. Otherwise the client could run out of window.
const PADDING_CREDIT_BYTES: usize = STREAM_WINDOW as usize / 8;

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    pub(super) fn on_headers(
        &mut self,
        header: &FrameHeader,
        payload: &[u8],
    ) -> Result<(), ConnectionError> {
        let mut rest = header.unpadded(payload)?;
        if header.has(WITH_PRIORITY) {
            if read_u31(rest) == Some(header.stream) {
                return Err(ConnectionError(ErrorCode::Protocol, "stream depends on itself"));
            }
            rest =
                rest.get(5..).ok_or(ConnectionError(ErrorCode::FrameSize, "HEADERS too short"))?;
        }
        if header.stream.is_multiple_of(2) {
            return Err(ConnectionError(ErrorCode::Protocol, "even stream ID from client"));
        }
        let is_end = header.has(END_STREAM);
        if header.has(END_HEADERS) {
            return self.on_header_block(header.stream, is_end, rest);
        }
        let (stream, bytes) = (header.stream, rest.to_vec());
        self.partial_block = Some(PartialBlock { stream, is_end, bytes, continuations: 0 });
        Ok(())
    }

    pub(super) fn on_continuation(
        &mut self,
        header: &FrameHeader,
        payload: &[u8],
    ) -> Result<(), ConnectionError> {
        let Some(mut block) = self.partial_block.take() else { return Ok(()) };
        block.continuations += 1;
        block.bytes.extend_from_slice(payload);
        if block.bytes.len() > HEADERS_BYTES_MAX || block.continuations > CONTINUATIONS_MAX {
            return Err(ConnectionError(ErrorCode::EnhanceYourCalm, "headers_without_end"));
        }
        if header.has(END_HEADERS) {
            return self.on_header_block(block.stream, block.is_end, &block.bytes);
        }
        self.partial_block = Some(block);
        Ok(())
    }

    /// Handles a complete header block: a new request, or trailers.
    fn on_header_block(
        &mut self,
        id: u32,
        is_end: bool,
        block: &[u8],
    ) -> Result<(), ConnectionError> {
        // Not a new stream, so the block is valid only as the trailers of a request that is still arriving.
        if id <= self.last_stream_id {
            self.header_decoder.skip(block)?;
            let slot = self.streams.find(id);
            let is_complete = |stream: &mut Stream| matches!(stream.request, Request::Complete);
            return match slot {
                Some(slot) if self.streams.get(slot).is_some_and(is_complete) => {
                    self.reject(id, ErrorCode::StreamClosed)
                }
                Some(slot) if is_end => {
                    self.finish_request(slot);
                    Ok(())
                }
                Some(_) => self.reject(id, ErrorCode::Protocol),
                None if id <= self.discard_up_to => {
                    self.rate_limits.charge_frames(1, self.last_read)
                }
                None => self.reject(id, ErrorCode::StreamClosed),
            };
        }
        let head = self.header_decoder.read(block)?;
        self.last_stream_id = id;
        self.rate_limits.opened();
        if matches!(self.shutdown, Shutdown::After(last) if id > last) {
            // The final GOAWAY has told the client that this stream is not processed.
            self.discard_up_to = id;
            return Ok(());
        }
        if self.streams.len() >= self.limits.streams_max as usize {
            self.reset(id, ErrorCode::Refused);
            return Ok(());
        }
        match head {
            Ok(head) => self.open(id, &head, is_end),
            Err(InvalidHeaders::Malformed) => self.reject(id, ErrorCode::Protocol)?,
            Err(InvalidHeaders::TooLarge) => {
                let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
                let response = hpack::block(Some(status), &HeaderMap::new());
                self.output.headers(id, &response, true);
                if !is_end {
                    self.reset(id, ErrorCode::None);
                }
            }
        }
        Ok(())
    }

    /// Starts a stream. A unary RPC's message is buffered for the fast path. Any other request goes to the service at
    /// once, with a streaming body.
    fn open(&mut self, id: u32, head: &Arc<RequestHead>, is_end: bool) {
        http2_debug::show(head);
        let (slot, waker) = self.streams.reserve(&self.wakes);
        let opened = self.last_read;
        let deadline = head.timeout.and_then(|timeout| Deadline::after(opened, timeout));
        if let Some(bytes_max) = self.service.message_max(head).filter(|_| !is_end) {
            let (head, bytes) = (head.clone(), Vec::new());
            let message =
                Message { head, bytes, bytes_max, reservation: None, received_since_update: 0 };
            self.streams.begin(slot, Stream::new(id, Request::Message(message), opened, deadline));
            // Poll the stream after all available input has been read. Most messages are complete by then.
            self.due.push(slot);
            return;
        }
        let (inbox, body) = Inbox::open(waker, head.body_bytes);
        if is_end {
            inbox.finish();
        }
        let request = head.request(deadline).map(|()| IncomingBody::Http2(body));
        let wants_no_body = request.method() == Method::HEAD;
        let state = if is_end { Request::Complete } else { Request::Body(inbox) };
        let mut stream = Stream::new(id, state, opened, deadline);
        stream.response = ResponseState::GeneralPath(self.service.call(request));
        stream.body_bytes_left = head.body_bytes.filter(|_| !is_end);
        stream.wants_no_body = wants_no_body;
        self.streams.begin(slot, stream);
        self.due.push(slot);
    }

    pub(super) fn on_data(
        &mut self,
        header: &FrameHeader,
        payload: &[u8],
    ) -> Result<(), ConnectionError> {
        let data = header.unpadded(payload)?;
        let is_end = header.has(END_STREAM);
        if data.is_empty() && !is_end {
            self.rate_limits.charge_frames(1, self.last_read)?;
        }
        self.receive_window -= payload.len() as i64;
        if self.receive_window < 0 {
            return Err(ConnectionError(ErrorCode::FlowControl, "connection window exceeded"));
        }
        let Some(slot) = self.streams.find(header.stream) else {
            self.check_not_idle(header.stream)?;
            // The data was in flight when the stream closed.
            self.record_consumed(payload.len());
            if header.stream > self.discard_up_to {
                self.reject(header.stream, ErrorCode::StreamClosed)?;
            }
            return Ok(());
        };
        let Some(stream) = self.streams.get(slot) else { return Ok(()) };
        stream.receive_window -= payload.len() as i64;
        // `Some(None)` means that the body is longer than its `content-length`.
        let left = stream.body_bytes_left.map(|left| left.checked_sub(data.len() as u64));
        let violation = match (&stream.request, left) {
            (Request::Complete, _) => Some(ErrorCode::StreamClosed),
            _ if stream.receive_window < 0 => Some(ErrorCode::FlowControl),
            (_, Some(None)) => Some(ErrorCode::Protocol),
            (_, Some(Some(1..))) if is_end => Some(ErrorCode::Protocol),
            _ => None,
        };
        stream.body_bytes_left = left.flatten();
        if let Some(reason) = violation {
            self.record_consumed(payload.len());
            return self.reject(header.stream, reason);
        }
        // Padding counts against both windows, but no reader consumes it (RFC 9113, section 6.1).
        let padding = payload.len() - data.len();
        stream.padding_since_update += padding;
        if stream.padding_since_update >= PADDING_CREDIT_BYTES && !is_end {
            let bytes = std::mem::take(&mut stream.padding_since_update);
            self.grant_window(slot, bytes);
        }
        let consumed = self.deliver_data(slot, data, is_end) + padding;
        self.record_consumed(consumed);
        if is_end {
            self.finish_request(slot);
        }
        Ok(())
    }

    /// Delivers body data. Returns how many bytes were consumed immediately.
    fn deliver_data(&mut self, slot: usize, data: &[u8], is_end: bool) -> usize {
        let Some(stream) = self.streams.get(slot) else { return data.len() };
        let message = match &mut stream.request {
            Request::Message(message) => message,
            Request::Body(inbox) => return if inbox.put(data) { 0 } else { data.len() },
            Request::Discarding | Request::Complete => return data.len(),
        };
        append_piece(&mut message.bytes, data);
        message.received_since_update += data.len();
        let increment = if message.received_since_update >= STREAM_WINDOW as usize / 2 {
            std::mem::take(&mut message.received_since_update)
        } else {
            0
        };
        let is_too_long =
            message.declared_length().is_some_and(|length| length > message.bytes_max);
        if increment > 0 && !is_end {
            self.grant_window(slot, increment);
        }
        // Poll the stream after all available input has been read. If the message is still incomplete then, it is
        // charged to the request budget or rejected.
        self.due.push(slot);
        if is_too_long && !is_end {
            self.dispatch(slot, Request::Discarding);
        }
        data.len()
    }

    /// Sends a WINDOW_UPDATE for a stream.
    pub(super) fn grant_window(&mut self, slot: usize, bytes: usize) {
        if let Some(stream) = self.streams.get(slot) {
            stream.receive_window += bytes as i64;
            let id = stream.id;
            frame::put_window_update(self.output.tail(), id, bytes as u32);
        }
    }

    /// Records consumed bytes, and sends the connection's WINDOW_UPDATE once they add up to a quarter of the window.
    pub(super) fn record_consumed(&mut self, bytes: usize) {
        self.consumed_since_update += bytes;
        if self.consumed_since_update >= CONNECTION_WINDOW as usize / 4 {
            let increment = std::mem::take(&mut self.consumed_since_update);
            self.receive_window += increment as i64;
            frame::put_window_update(self.output.tail(), 0, increment as u32);
        }
    }

    fn finish_request(&mut self, slot: usize) {
        let Some(stream) = self.streams.get(slot) else { return };
        match &stream.request {
            Request::Message(_) => self.dispatch(slot, Request::Complete),
            Request::Body(inbox) => {
                inbox.finish();
                stream.request = Request::Complete;
            }
            Request::Discarding => stream.request = Request::Complete,
            Request::Complete => {}
        }
    }

    /// Dispatches the buffered message, and sets the request's state to `next`.
    fn dispatch(&mut self, slot: usize, next: Request) {
        let Some(stream) = self.streams.get(slot) else { return };
        let Request::Message(message) = std::mem::replace(&mut stream.request, next) else {
            return;
        };
        let (head, bytes, deadline) = (message.head, Bytes::from(message.bytes), stream.deadline);
        let response = if is_complete_message(&bytes) {
            ResponseState::FastPath(self.service.reply(&head, bytes, deadline))
        } else {
            // The message is incomplete, compressed or too large. The general path decodes it or returns the right error.
            let (inbox, body) = Inbox::open(self.streams.slots[slot].call_waker.clone(), None);
            inbox.put(&bytes);
            inbox.finish();
            let request = head.request(deadline).map(|()| IncomingBody::Http2(body));
            ResponseState::GeneralPath(self.service.call(request))
        };
        if let Some(stream) = self.streams.get(slot) {
            stream.response = response;
            self.due.push(slot);
        }
    }

    /// Resets a stream on which the client has violated the protocol. This is rate-limited, because provoking resets would
    /// otherwise evade the limit on rapid resets (CVE-2025-8671).
    pub(super) fn reject(&mut self, id: u32, reason: ErrorCode) -> Result<(), ConnectionError> {
        self.reset(id, reason);
        self.rate_limits.charge_frames(1, self.last_read)
    }

    /// Aborts a stream with RST_STREAM.
    pub(super) fn reset(&mut self, id: u32, reason: ErrorCode) {
        self.discard_up_to = self.discard_up_to.max(id);
        frame::put_reset(self.output.tail(), id, reason);
        if let Some(slot) = self.streams.find(id) {
            self.streams.remove(slot);
        }
    }

    /// Polls all woken streams. Returns false if there were none.
    pub(super) fn poll_streams(&mut self) -> bool {
        let consumed = self.wakes.take_consumed_bytes();
        self.record_consumed(consumed);
        let mut due = std::mem::take(&mut self.due);
        self.wakes.swap_woken(&mut due);
        let has_polled = !due.is_empty();
        for slot in due.drain(..) {
            self.poll_stream(slot);
        }
        // Reuses the allocation.
        self.due = due;
        while self.has_room()
            && let Some(slot) = self.waiting.pop_front()
        {
            if let Some(stream) = self.streams.get(slot) {
                stream.is_waiting = false;
            }
            self.send(slot);
        }
        has_polled
    }

    fn poll_stream(&mut self, slot: usize) {
        let Some(Slot { stream, waker, call_waker }) = self.streams.slots.get_mut(slot) else {
            return;
        };
        // Clear the flag even if the stream has closed, so that the slot's next stream can be woken.
        call_waker.clear_woken();
        let Some(stream) = stream else { return };
        if stream.is_expired_on_arrival() {
            return self.enforce_deadline(slot);
        }
        let mut cx = Context::from_waker(waker);
        match &mut stream.response {
            ResponseState::AwaitingRequest => {
                if let Request::Message(message) = &mut stream.request
                    && let Poll::Ready(status) = message.poll_budget(&self.service, &mut cx)
                {
                    stream.request = Request::Discarding;
                    self.begin_unary_response(slot, Err(status));
                }
            }
            ResponseState::FastPath(reply) => {
                if let Poll::Ready(reply) = reply.as_mut().poll(&mut cx) {
                    self.begin_unary_response(slot, reply);
                }
            }
            ResponseState::GeneralPath(response) => {
                if let Poll::Ready(response) = response.as_mut().poll(&mut cx) {
                    self.begin_response(slot, response);
                }
            }
            ResponseState::Sending(_) => self.send(slot),
        }
        // The handler may have consumed body data, whatever the reason for the wakeup.
        if let Some(Stream { request: Request::Body(inbox), .. }) = self.streams.get(slot) {
            let increment = inbox.take_window_increment();
            if increment > 0 {
                self.grant_window(slot, increment);
            }
        }
        self.enforce_deadline(slot);
    }
}

impl Message {
    fn declared_length(&self) -> Option<usize> {
        length_in_prefix(&self.bytes)
    }

    /// Charges the partial message to the request budget. Ready with a status if the request must be rejected.
    fn poll_budget(&mut self, service: &impl ClientService, cx: &mut Context<'_>) -> Poll<Status> {
        let budget = || Reservation::new(service.request_budget().clone());
        let reservation = self.reservation.get_or_insert_with(budget);
        reservation.poll_wait(CALL_BYTES + self.bytes.len(), cx)
    }
}

/// Appends a piece to a message. The capacity grows with the bytes received, not with the declared length. The final
/// capacity is only slightly above the declared length, because the Raft log may keep the buffer in memory.
fn append_piece(message: &mut Vec<u8>, piece: &[u8]) {
    let received = message.len() + piece.len();
    if message.capacity() < received + SPARE_BYTES
        && let Some(length) = length_in_prefix(if message.is_empty() { piece } else { message })
        && received <= PREFIX_BYTES + length
    {
        let room = (PREFIX_BYTES + length).min(INITIAL_BYTES.max(2 * received));
        message.reserve_exact(room + SPARE_BYTES - message.len());
    }
    message.extend_from_slice(piece);
}

fn length_in_prefix(bytes: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *bytes.first_chunk::<PREFIX_BYTES>()?;
    Some(u32::from_be_bytes(length) as usize)
}

/// Whether `bytes` is exactly one complete, uncompressed message.
fn is_complete_message(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0)
        && length_in_prefix(bytes).is_some_and(|n| n == bytes.len() - PREFIX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_capacity_follows_the_received_bytes() {
        for (length, piece_bytes) in [(300_u32, 400), (300, 1), (300, 5), (1 << 20, 16_384)] {
            let sent = [&[0][..], &length.to_be_bytes(), &vec![7; length as usize]].concat();
            let mut message = Vec::new();
            for piece in sent.chunks(piece_bytes) {
                append_piece(&mut message, piece);
                assert!(message.capacity() <= INITIAL_BYTES.max(2 * message.len()) + SPARE_BYTES);
            }
            assert!(message == sent);
            assert_eq!(message.capacity(), sent.len() + SPARE_BYTES);
        }
    }
}
