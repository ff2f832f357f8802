//! Sends responses, subject to flow control.

use super::connection::{Connection, PAUSE_SENDING_BYTES};
use super::frame::{ErrorCode, PAYLOAD_MAX};
use super::hpack::{GRPC_HEADERS, OK_TRAILERS, block};
use super::streams::{ResponseState, Sending, Slot, Source};
use crate::body::{PIECE_BYTES, ResponseBody};
use crate::service::{ClientService, Reply};
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, DATE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use hyper::body::{Body, Frame};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;

/// The result of polling a response for more data.
enum NextPiece {
    Pending,
    /// There is more data, or the response has ended.
    Ready,
    Failed,
}

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    /// Whether the output buffer and the connection's send window both have room.
    pub(super) fn has_room(&self) -> bool {
        self.output.len() < PAUSE_SENDING_BYTES && self.send_window > 0
    }

    /// Starts sending a unary response. A small one is written out completely.
    pub(super) fn begin_unary_response(&mut self, slot: usize, reply: Result<Reply, Status>) {
        let Some(stream) = self.streams.get(slot) else { return };
        let id = stream.id;
        self.rate_limits.record_response();
        let reply = match reply {
            Ok(reply) => reply,
            Err(status) => {
                let head = block(Some(StatusCode::OK), &status_headers(&status, true));
                self.output.headers(id, &head, true);
                return self.close_stream(slot);
            }
        };
        self.output.headers(id, GRPC_HEADERS, false);
        let length = reply.message.len();
        let room = self.send_window.min(self.initial_send_window + stream.send_window_delta);
        if reply.share.is_none() && length <= PAYLOAD_MAX && length as i64 <= room {
            self.send_window -= length as i64;
            self.output.data(id, reply.message, false);
            self.output.headers(id, OK_TRAILERS, true);
            return self.close_stream(slot);
        }
        let end = || Source::End(Some(OK_TRAILERS.to_vec()));
        let (rest, source) = match reply.share {
            None => (reply.message, end()),
            Some(share) => {
                share.keep_bytes(reply.message);
                (Bytes::new(), Source::Share(share))
            }
        };
        stream.response = ResponseState::Sending(Box::new(Sending { rest, source }));
        self.send(slot);
    }

    /// Starts sending any other response.
    pub(super) fn begin_response(&mut self, slot: usize, response: Response<ResponseBody>) {
        let Some(stream) = self.streams.get(slot) else { return };
        let id = stream.id;
        let (mut head, body) = response.into_parts();
        let headers = &mut head.headers;
        for name in [CONNECTION, TRANSFER_ENCODING, UPGRADE] {
            headers.remove(name);
        }
        let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let is_grpc = content_type.is_some_and(|value| value.starts_with(b"application/grpc"));
        if !is_grpc {
            let now = httpdate::fmt_http_date(SystemTime::now());
            if let Ok(now) = HeaderValue::try_from(now) {
                headers.entry(DATE).or_insert(now);
            }
            if let Some(length) = body.size_hint().exact().filter(|_| !body.is_end_stream()) {
                headers.entry(CONTENT_LENGTH).or_insert(length.into());
            }
        }
        let is_end = body.is_end_stream() || stream.wants_no_body;
        if !is_end {
            let sending = Sending { rest: Bytes::new(), source: Source::Body(body, is_grpc) };
            stream.response = ResponseState::Sending(Box::new(sending));
        }
        self.rate_limits.record_response();
        self.output.headers(id, &block(Some(head.status), &head.headers), is_end);
        if is_end { self.close_stream(slot) } else { self.send(slot) }
    }

    /// Sends as much of a response as flow control allows.
    pub(super) fn send(&mut self, slot: usize) {
        loop {
            let Some(Slot { stream: Some(stream), waker, .. }) = self.streams.slots.get_mut(slot)
            else {
                return;
            };
            let ResponseState::Sending(sending) = &mut stream.response else { return };
            if self.output.len() >= PAUSE_SENDING_BYTES {
                return self.wait_for_room(slot);
            }
            if sending.rest.is_empty()
                && let Source::End(trailers) = &sending.source
            {
                match trailers {
                    Some(trailers) => self.output.headers(stream.id, trailers, true),
                    None => self.output.data(stream.id, Bytes::new(), true),
                }
                return self.close_stream(slot);
            }
            let stream_send_window = self.initial_send_window + stream.send_window_delta;
            let are_windows_open = stream_send_window > 0 && self.send_window > 0;
            // Poll a body for its next piece even if the client's window is closed, so that a watch still starts. Data
            // held in the response budget is taken only when it can be sent, because once taken it can no longer be
            // dropped under memory pressure.
            let is_in_budget = matches!(sending.source, Source::Share(_));
            if sending.rest.is_empty() && (are_windows_open || !is_in_budget) {
                match sending.poll_next(&mut Context::from_waker(waker)) {
                    NextPiece::Pending => return,
                    NextPiece::Ready => continue,
                    NextPiece::Failed => {
                        let id = stream.id;
                        return self.reset(id, ErrorCode::Internal);
                    }
                }
            }
            if stream_send_window <= 0 {
                return;
            }
            if !are_windows_open {
                return self.wait_for_room(slot);
            }
            let length = sending.rest.len().min(PAYLOAD_MAX);
            let length = stream_send_window.min(self.send_window).min(length as i64);
            let piece = sending.rest.split_to(length as usize);
            stream.send_window_delta -= length;
            self.send_window -= length;
            self.rate_limits.record_response();
            let is_end = sending.rest.is_empty() && matches!(sending.source, Source::End(None));
            self.output.data(stream.id, piece, is_end);
            if is_end {
                return self.close_stream(slot);
            }
        }
    }

    /// Queues the stream until the connection has room.
    fn wait_for_room(&mut self, slot: usize) {
        if let Some(stream) = self.streams.get(slot).filter(|stream| !stream.is_waiting) {
            stream.is_waiting = true;
            self.waiting.push_back(slot);
        }
    }

    /// Closes a stream whose response is complete. If the client is still sending, resets it with NO_ERROR.
    pub(super) fn close_stream(&mut self, slot: usize) {
        let Some(stream) = self.streams.remove(slot) else { return };
        if !matches!(stream.request, super::streams::Request::Complete) {
            self.reset(stream.id, ErrorCode::None);
        }
    }
}

impl Sending {
    /// Refills `rest` from the source, or sets the source to `End`.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> NextPiece {
        let trailers_of = |status: &Status| Some(block(None, &status_headers(status, false)));
        let trailers = match &mut self.source {
            Source::End(_) => return NextPiece::Ready,
            Source::Share(share) => match share.take_bytes(PIECE_BYTES) {
                Ok(Some(piece)) => {
                    self.rest = piece;
                    return NextPiece::Ready;
                }
                Ok(None) => Some(OK_TRAILERS.to_vec()),
                Err(status) => trailers_of(&status),
            },
            Source::Body(body, is_grpc) => {
                let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) else {
                    return NextPiece::Pending;
                };
                match frame.map(|frame| frame.map(Frame::into_data)) {
                    None => None,
                    Some(Ok(Ok(piece))) => {
                        self.rest = piece;
                        if !body.is_end_stream() {
                            return NextPiece::Ready;
                        }
                        None
                    }
                    Some(Ok(Err(frame))) => frame.trailers_ref().map(|map| block(None, map)),
                    Some(Err(status)) if *is_grpc => trailers_of(&status),
                    Some(Err(_)) => return NextPiece::Failed,
                }
            }
        };
        self.source = Source::End(trailers);
        NextPiece::Ready
    }
}

/// Encodes a status as trailers, or as a complete trailers-only response.
pub(super) fn status_headers(status: &Status, is_trailers_only: bool) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if is_trailers_only {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    }
    // The server's statuses are always valid header values.
    let _ = status.add_header(&mut headers);
    headers
}
