//! Answers on their way out, within what the client allows.

use super::connection::{Connection, SENDING_MAX};
use super::frame::{PAYLOAD_MAX, Reason};
use super::hpack::{CALL_HEAD, GOOD_END, block};
use super::streams::{Answer, Place, Sending, Source};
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

/// What a look for more of an answer finds.
enum More {
    /// Nothing yet.
    Pending,
    /// Bytes, or what comes after them.
    Some,
    /// The answer cannot be finished.
    Broken,
}

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    /// Whether the connection takes more of an answer.
    pub(super) fn has_room(&self) -> bool {
        self.output.len() < SENDING_MAX && self.outbound > 0
    }

    /// Begins to send the answer of a call of one message. One that fits is sent at once.
    pub(super) fn begin_reply(&mut self, place: usize, reply: Result<Reply, Status>) {
        let Some(stream) = self.streams.get(place) else { return };
        let id = stream.id;
        self.activity.answered();
        let reply = match reply {
            Ok(reply) => reply,
            Err(status) => {
                let head = block(Some(StatusCode::OK), &status_headers(&status, true));
                self.output.headers(id, &head, true);
                return self.close(place);
            }
        };
        self.output.headers(id, CALL_HEAD, false);
        let length = reply.message.len();
        let room = self.outbound.min(stream.outbound + self.stream_window);
        if reply.share.is_none() && length <= PAYLOAD_MAX && length as i64 <= room {
            self.outbound -= length as i64;
            self.output.data(id, reply.message, false);
            self.output.headers(id, GOOD_END, true);
            return self.close(place);
        }
        let end = || Source::End(Some(GOOD_END.to_vec()));
        let (rest, source) = match reply.share {
            None => (reply.message, end()),
            Some(share) => {
                share.keep_bytes(reply.message);
                (Bytes::new(), Source::Share(share))
            }
        };
        stream.answer = Answer::Sending(Box::new(Sending { rest, source }));
        self.send(place);
    }

    /// Begins to send any other answer.
    pub(super) fn begin_answer(&mut self, place: usize, answer: Response<ResponseBody>) {
        let Some(stream) = self.streams.get(place) else { return };
        let id = stream.id;
        let (mut head, body) = answer.into_parts();
        let headers = &mut head.headers;
        for name in [CONNECTION, TRANSFER_ENCODING, UPGRADE] {
            headers.remove(name);
        }
        let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let is_call = content_type.is_some_and(|value| value.starts_with(b"application/grpc"));
        if !is_call {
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
            let sending = Sending { rest: Bytes::new(), source: Source::Body(body, is_call) };
            stream.answer = Answer::Sending(Box::new(sending));
        }
        self.activity.answered();
        self.output.headers(id, &block(Some(head.status), &head.headers), is_end);
        if is_end { self.close(place) } else { self.send(place) }
    }

    /// Sends as much of an answer as there is room for.
    pub(super) fn send(&mut self, place: usize) {
        loop {
            let Some(Place { stream: Some(stream), waker, .. }) =
                self.streams.places.get_mut(place)
            else {
                return;
            };
            let Answer::Sending(sending) = &mut stream.answer else { return };
            if self.output.len() >= SENDING_MAX {
                return self.wait(place);
            }
            if sending.rest.is_empty()
                && let Source::End(end) = &sending.source
            {
                match end {
                    Some(end) => self.output.headers(stream.id, end, true),
                    None => self.output.data(stream.id, Bytes::new(), true),
                }
                return self.close(place);
            }
            let room = stream.outbound + self.stream_window;
            let has_room = room > 0 && self.outbound > 0;
            // A body is asked for one piece ahead: a watch begins though its client has no room for events yet. What has a share
            // of the budget stays where it can give way to others.
            let is_shared = matches!(sending.source, Source::Share(_));
            if sending.rest.is_empty() && (has_room || !is_shared) {
                match sending.more(&mut Context::from_waker(waker)) {
                    More::Pending => return,
                    More::Some => continue,
                    More::Broken => {
                        let id = stream.id;
                        return self.reset(id, Reason::Internal);
                    }
                }
            }
            if room <= 0 {
                return;
            }
            if !has_room {
                return self.wait(place);
            }
            let length = sending.rest.len().min(PAYLOAD_MAX);
            let length = room.min(self.outbound).min(length as i64);
            let piece = sending.rest.split_to(length as usize);
            stream.outbound -= length;
            self.outbound -= length;
            self.activity.answered();
            let is_end = sending.rest.is_empty() && matches!(sending.source, Source::End(None));
            self.output.data(stream.id, piece, is_end);
            if is_end {
                return self.close(place);
            }
        }
    }

    /// Has an answer wait until the connection takes more.
    fn wait(&mut self, place: usize) {
        if let Some(stream) = self.streams.get(place).filter(|stream| !stream.is_waiting) {
            stream.is_waiting = true;
            self.waiting.push_back(place);
        }
    }

    /// Ends a stream whose answer has been sent. What the client still wants to say of it, nobody reads.
    pub(super) fn close(&mut self, place: usize) {
        let Some(stream) = self.streams.remove(place) else { return };
        if !matches!(stream.request, super::streams::Request::Over) {
            self.reset(stream.id, Reason::None);
        }
    }
}

impl Sending {
    /// Asks for more where it comes from.
    fn more(&mut self, cx: &mut Context<'_>) -> More {
        let end_of = |status: &Status| Some(block(None, &status_headers(status, false)));
        let end = match &mut self.source {
            Source::End(_) => return More::Some,
            Source::Share(share) => match share.take_bytes(PIECE_BYTES) {
                Ok(Some(piece)) => {
                    self.rest = piece;
                    return More::Some;
                }
                Ok(None) => Some(GOOD_END.to_vec()),
                Err(status) => end_of(&status),
            },
            Source::Body(body, is_call) => {
                let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) else {
                    return More::Pending;
                };
                match frame.map(|frame| frame.map(Frame::into_data)) {
                    None => None,
                    Some(Ok(Ok(piece))) => {
                        self.rest = piece;
                        if !body.is_end_stream() {
                            return More::Some;
                        }
                        None
                    }
                    Some(Ok(Err(end))) => end.trailers_ref().map(|end| block(None, end)),
                    Some(Err(status)) if *is_call => end_of(&status),
                    Some(Err(_)) => return More::Broken,
                }
            }
        };
        self.source = Source::End(end);
        More::Some
    }
}

/// A status as headers: of an answer that is nothing else, or behind one.
pub(super) fn status_headers(status: &Status, is_alone: bool) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if is_alone {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    }
    // A status of ours has nothing that a header cannot carry.
    let _ = status.add_header(&mut headers);
    headers
}
