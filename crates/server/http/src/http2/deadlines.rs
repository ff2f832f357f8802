//! Ends RPCs whose `grpc-timeout` has expired. This is the connection's job because only it sees every phase: a request that is
//! still arriving, a running handler, and a response that is blocked by flow control.

use super::connection::Connection;
use super::frame::ErrorCode;
use super::hpack::block;
use super::responses::status_headers;
use super::streams::{ResponseState, Slot, Source, Stream};
use crate::grpc_headers::Deadline;
use crate::service::ClientService;
use crate::status::deadline_exceeded;
use std::task::Context;
use tokio::io::{AsyncRead, AsyncWrite};

impl Stream {
    /// Whether the deadline passed before the stream was first polled. Its handler must not start then.
    pub(super) fn is_expired_on_arrival(&self) -> bool {
        self.timer.is_none() && self.deadline.is_some_and(Deadline::has_passed)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    /// Ends the stream if its deadline has passed, and otherwise arranges a wakeup for it.
    ///
    /// Call this after polling the handler: a finished result, such as an acquired lock, must reach the client, and an RPC that
    /// completes at once needs no timer.
    pub(super) fn enforce_deadline(&mut self, slot: usize) {
        let Some(Slot { stream: Some(stream), waker, .. }) = self.streams.slots.get_mut(slot)
        else {
            return;
        };
        let Some(deadline) = stream.deadline else { return };
        // Check the clock instead of relying on the timer alone. tokio lets a task complete only 128 timers per poll,
        // and reports further expired timers as pending.
        if !deadline.has_passed() {
            let sleep = || Box::pin(tokio::time::sleep_until(deadline.0.into()));
            let timer = stream.timer.get_or_insert_with(sleep);
            if timer.as_mut().poll(&mut Context::from_waker(waker)).is_pending() {
                return;
            }
        }
        let id = stream.id;
        let ResponseState::Sending(sending) = &stream.response else {
            return self.begin_unary_response(slot, Err(deadline_exceeded()));
        };
        let is_between_messages = sending.rest.is_empty()
            && !stream.is_waiting
            && matches!(sending.source, Source::Body(..));
        if is_between_messages {
            let trailers = block(None, &status_headers(&deadline_exceeded(), false));
            self.output.headers(id, &trailers, true);
            self.close_stream(slot);
        } else {
            // Reset the stream instead of sending trailers. If trailers arrive in the middle of a message, clients
            // report an internal error.
            self.reset(id, ErrorCode::Cancel);
        }
    }
}
