//! One connection: its socket, its frames, and those of them that are about the connection itself. What makes up requests is
//! `requests`' part, sending answers is that of `answers`.

use super::activity::Activity;
use super::frame::{
    self, ACK, CONTINUATION, DATA, FIRST_WINDOW, Fault, GOAWAY, HEAD_BYTES, HEADERS, Head,
    PAYLOAD_MAX, PING, PRIORITY, PUSH_PROMISE, RST_STREAM, Reason, SETTINGS, WINDOW_MAX,
    WINDOW_UPDATE, number,
};
use super::head::{HEADERS_BYTES_MAX, Heads};
use super::hpack::Broken;
use super::keepalive::{Due, Keepalive};
use super::output::Output;
use super::streams::{Answer, Streams};
use super::wakes::Wakes;
use crate::service::ClientService;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes a client may send on one stream, and on one connection, before it must wait.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;
pub(super) const CONNECTION_WINDOW: u32 = 4 << 20;
/// Bytes on their way to a client beyond which nothing more is read from it: answers that it does not take must not pile up.
const UNSENT_MAX: usize = 1 << 20;
/// Bytes on their way to a client beyond which answers wait where they are.
pub(super) const SENDING_MAX: usize = 128 * 1024;
/// Bytes that are read at a time.
const READ_BYTES: usize = 64 * 1024;
/// Times that a connection goes on by itself before others have their turn.
const ROUNDS_MAX: usize = 16;
/// What our last ping says: its answer tells that the client knows that we are going.
const LEAVING: [u8; 8] = *b"leaving!";

thread_local! {
    /// Where all connections of a thread read to, one at a time: an idle one has no buffer.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// What a connection may do.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Calls at a time.
    pub streams_max: u32,
    /// Shortest time between a client's pings; `None` where grpc-go's ping policy does not apply.
    pub ping_min: Option<Duration>,
    /// Time of silence after which the client is asked whether it is there, and time for its answer.
    pub keepalive: Option<(Duration, Duration)>,
}

/// Why a connection is over.
#[derive(Debug)]
pub(super) enum End {
    /// All is done, or the client has gone.
    Gone,
    Broken(io::Error),
    Fault(Fault),
}

impl From<Fault> for End {
    fn from(fault: Fault) -> End {
        End::Fault(fault)
    }
}

impl From<Broken> for Fault {
    fn from(_: Broken) -> Fault {
        Fault(Reason::Compression, "a header block that cannot be read")
    }
}

/// A header block whose end has not come.
pub(super) struct Block {
    pub stream: u32,
    pub is_end: bool,
    pub bytes: Vec<u8>,
    pub continuations: usize,
}

/// How far a connection is with its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leaving {
    No,
    /// The client has been told, and may not know it.
    Told,
    /// Calls after this one are not taken.
    After(u32),
}

/// A client's connection.
pub(crate) struct Connection<T, S> {
    pub(super) socket: T,
    pub(super) service: S,
    pub(super) limits: Limits,
    /// The beginning of a frame.
    unread: Vec<u8>,
    pub(super) block: Option<Block>,
    pub(super) heads: Heads,
    has_settings: bool,
    pub(super) newest: u32,
    /// The highest stream that the server has reset or ignored. Frames for closed streams up to this one may have been in flight
    /// at the time and are discarded (RFC 9113, section 5.1).
    pub(super) discard_up_to: u32,
    pub(super) leaving: Leaving,
    pub(super) activity: Activity,
    keepalive: Option<Keepalive>,
    pub(super) last_read: Instant,
    /// What the client may still send, and what was taken since it was last told.
    pub(super) inbound: i64,
    pub(super) taken: usize,
    /// What may be sent: on the connection, and on a new stream.
    pub(super) outbound: i64,
    pub(super) stream_window: i64,
    pub(super) output: Output,
    pub(super) streams: Streams,
    pub(super) wakes: Arc<Wakes>,
    /// Places that have something to do.
    pub(super) due: Vec<usize>,
    /// Places that have something to send, once there is room.
    pub(super) waiting: VecDeque<usize>,
}

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    /// A connection whose client has said [`PREFACE`](super::PREFACE).
    pub(crate) fn new(socket: T, service: S, limits: &Limits) -> Connection<T, S> {
        let mut output = Output::default();
        let settings = [
            (frame::SETTING_STREAMS_MAX, limits.streams_max),
            (frame::SETTING_WINDOW, STREAM_WINDOW),
            (frame::SETTING_HEADERS_MAX, HEADERS_BYTES_MAX as u32),
        ];
        frame::put_settings(output.tail(), &settings);
        frame::put_window_update(output.tail(), 0, CONNECTION_WINDOW - FIRST_WINDOW);
        Connection {
            socket,
            service,
            unread: Vec::new(),
            block: None,
            heads: Heads::new(),
            has_settings: false,
            newest: 0,
            discard_up_to: 0,
            leaving: Leaving::No,
            activity: Activity::new(limits.ping_min),
            keepalive: limits.keepalive.map(Keepalive::new),
            last_read: Instant::now(),
            inbound: i64::from(CONNECTION_WINDOW),
            taken: 0,
            outbound: i64::from(FIRST_WINDOW),
            stream_window: i64::from(FIRST_WINDOW),
            output,
            streams: Streams::default(),
            wakes: Arc::default(),
            due: Vec::new(),
            waiting: VecDeque::new(),
            limits: limits.clone(),
        }
    }

    /// Serves until the connection is over. What is left to say then, [`Connection::part`] says.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Poll::Ready(end) = self.poll_end(cx) else { return Poll::Pending };
        match end {
            End::Gone => {}
            End::Broken(error) => tracing::debug!(%error, "client connection ended"),
            End::Fault(fault) => {
                if fault.0 == Reason::Calm {
                    let reason = fault.1;
                    tracing::warn!(reason, "ending a client connection with ENHANCE_YOUR_CALM");
                } else {
                    tracing::debug!(?fault, "client connection ended");
                }
                // A later GOAWAY must not name a higher stream than an earlier one (RFC 9113, section 6.8).
                let last = if let Leaving::After(last) = self.leaving { last } else { self.newest };
                frame::put_goaway(self.output.tail(), last, fault);
            }
        }
        // Whatever was under way is over for those who made it, too.
        self.streams = Streams::default();
        Poll::Ready(())
    }

    /// Takes no more calls; those under way go on.
    pub(crate) fn leave(&mut self) {
        self.leaving = Leaving::Told;
        let all = WINDOW_MAX as u32;
        frame::put_goaway(self.output.tail(), all, Fault(Reason::None, ""));
        frame::put_ping(self.output.tail(), 0, &LEAVING);
    }

    /// Sends what is left and closes.
    pub(crate) async fn part(&mut self) -> io::Result<()> {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        std::future::poll_fn(|cx| self.output.poll_write(&mut self.socket, cx)).await?;
        self.socket.shutdown().await?;
        // A socket that is closed with something unread takes our last words back. Floods are not listened to for long.
        let mut rest = [0; 4096];
        for _ in 0..64 {
            if self.socket.read(&mut rest).await? == 0 {
                break;
            }
        }
        Ok(())
    }

    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        self.wakes.register(cx.waker());
        for _ in 0..ROUNDS_MAX {
            let has_read = match self.read(cx) {
                Ok(has_read) => has_read,
                Err(end) => return Poll::Ready(end),
            };
            let has_run = self.run();
            if let Poll::Ready(Err(error)) = self.output.poll_write(&mut self.socket, cx) {
                return Poll::Ready(End::Broken(error));
            }
            let is_done = matches!(self.leaving, Leaving::After(_)) && self.streams.len() == 0;
            if is_done && self.output.len() == 0 {
                return Poll::Ready(End::Gone);
            }
            let can_send = self.has_room() && !self.waiting.is_empty();
            if !has_read && !has_run && !can_send {
                return match self.look_after(cx) {
                    Ok(()) => Poll::Pending,
                    Err(end) => Poll::Ready(end),
                };
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Pings a client that has been silent for long, and gives one up that does not answer.
    fn look_after(&mut self, cx: &mut Context<'_>) -> Result<(), End> {
        let Some(keepalive) = &mut self.keepalive else { return Ok(()) };
        while let Poll::Ready(due) = keepalive.poll(self.last_read, cx) {
            if let Due::Close = due {
                let text = "keepalive ping not acknowledged within the timeout";
                return Err(End::Broken(io::Error::new(io::ErrorKind::TimedOut, text)));
            }
            frame::put_ping(self.output.tail(), 0, &[0; 8]);
            if let Poll::Ready(Err(error)) = self.output.poll_write(&mut self.socket, cx) {
                return Err(End::Broken(error));
            }
        }
        Ok(())
    }

    /// Takes what has come. False when there was nothing.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, End> {
        if self.output.len() > UNSENT_MAX {
            return Ok(false);
        }
        let mut buffer = READ_BUFFER.take();
        buffer.resize(READ_BYTES, 0);
        let read = self.read_to(&mut buffer, cx);
        READ_BUFFER.set(buffer);
        read
    }

    fn read_to(&mut self, buffer: &mut [u8], cx: &mut Context<'_>) -> Result<bool, End> {
        let before = self.unread.len();
        buffer[..before].copy_from_slice(&self.unread);
        let mut room = ReadBuf::new(&mut buffer[before..]);
        match Pin::new(&mut self.socket).poll_read(cx, &mut room) {
            Poll::Pending => return Ok(false),
            Poll::Ready(Err(error)) => return Err(End::Broken(error)),
            Poll::Ready(Ok(())) => {}
        }
        let read = room.filled().len();
        if read == 0 {
            return Err(End::Gone);
        }
        self.last_read = Instant::now();
        if let Some(keepalive) = &mut self.keepalive {
            keepalive.received();
        }
        let bytes = &buffer[..before + read];
        let taken = self.take_frames(bytes)?;
        self.unread.clear();
        if taken == bytes.len() {
            self.unread = Vec::new();
        } else {
            self.unread.extend_from_slice(&bytes[taken..]);
        }
        Ok(true)
    }

    /// Takes all whole frames and says how many bytes they were.
    fn take_frames(&mut self, bytes: &[u8]) -> Result<usize, Fault> {
        let mut at = 0;
        while let Some(head) = Head::read(&bytes[at..]) {
            if head.length > PAYLOAD_MAX {
                return Err(Fault(Reason::FrameSize, "a frame that is too long"));
            }
            let begin = at + HEAD_BYTES;
            let Some(payload) = bytes.get(begin..begin + head.length) else { break };
            self.take_frame(&head, payload)?;
            at = begin + head.length;
        }
        Ok(at)
    }

    fn take_frame(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        let is_expected = match &self.block {
            Some(block) => head.kind == CONTINUATION && head.stream == block.stream,
            None => head.kind != CONTINUATION && (self.has_settings || head.kind == SETTINGS),
        };
        if !is_expected {
            return Err(Fault(Reason::Protocol, "a frame out of order"));
        }
        let is_of_stream = match head.kind {
            DATA | HEADERS | PRIORITY | RST_STREAM | CONTINUATION => Some(true),
            SETTINGS | PING | GOAWAY => Some(false),
            _ => None,
        };
        if is_of_stream.is_some_and(|is_of_stream| is_of_stream == (head.stream == 0)) {
            return Err(Fault(Reason::Protocol, "a frame on the wrong stream"));
        }
        match head.kind {
            DATA => self.take_data(head, payload),
            HEADERS => self.take_headers(head, payload),
            CONTINUATION => self.take_continuation(head, payload),
            WINDOW_UPDATE => self.take_window(head, payload),
            RST_STREAM => self.take_reset(head, payload),
            SETTINGS => self.take_settings(head, payload),
            PING => self.take_ping(head, payload),
            PRIORITY => self.take_priority(head, payload),
            PUSH_PROMISE => Err(Fault(Reason::Protocol, "clients promise nothing")),
            GOAWAY => Ok(()),
            _ => self.activity.spend(1, self.last_read),
        }
    }

    fn take_priority(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        self.activity.spend(1, self.last_read)?;
        if payload.len() != 5 {
            self.reset(head.stream, Reason::FrameSize);
        } else if number(payload) == Some(head.stream) {
            self.reset(head.stream, Reason::Protocol);
        }
        Ok(())
    }

    fn take_ping(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        let payload: &[u8; 8] =
            payload.try_into().map_err(|_| Fault(Reason::FrameSize, "a ping of another length"))?;
        if !head.has(ACK) {
            frame::put_ping(self.output.tail(), ACK, payload);
            return self.activity.ping(self.streams.len() > 0, self.last_read);
        }
        if self.leaving == Leaving::Told && *payload == LEAVING {
            self.leaving = Leaving::After(self.newest);
            frame::put_goaway(self.output.tail(), self.newest, Fault(Reason::None, ""));
            return Ok(());
        }
        self.activity.spend(1, self.last_read)
    }

    fn take_settings(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        self.has_settings = true;
        if !payload.len().is_multiple_of(6) || (head.has(ACK) && !payload.is_empty()) {
            return Err(Fault(Reason::FrameSize, "settings of another length"));
        }
        // A new size of windows may wake every call.
        self.activity.spend(1 + self.streams.len() / 64, self.last_read)?;
        if head.has(ACK) {
            return Ok(());
        }
        for setting in payload.as_chunks::<6>().0 {
            let [a, b, value @ ..] = *setting;
            let value = u32::from_be_bytes(value);
            match u16::from_be_bytes([a, b]) {
                frame::SETTING_HEADER_TABLE => self.output.header_table_changed(),
                frame::SETTING_PUSH if value > 1 => {
                    return Err(Fault(Reason::Protocol, "a setting that cannot be"));
                }
                frame::SETTING_FRAME_MAX if !(1 << 14..1 << 24).contains(&value) => {
                    return Err(Fault(Reason::Protocol, "a setting that cannot be"));
                }
                frame::SETTING_WINDOW => {
                    if i64::from(value) > WINDOW_MAX {
                        return Err(Fault(Reason::FlowControl, "a window that is too large"));
                    }
                    if i64::from(value) > self.stream_window {
                        self.due.extend(self.streams.all());
                    }
                    self.stream_window = i64::from(value);
                }
                _ => {}
            }
        }
        frame::put_head(self.output.tail(), 0, SETTINGS, ACK, 0);
        Ok(())
    }

    fn take_window(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        let more = match (number(payload), payload.len()) {
            (Some(more), 4) => i64::from(more),
            _ => return Err(Fault(Reason::FrameSize, "a window update of another length")),
        };
        if head.stream == 0 {
            self.outbound += more;
            return match more {
                0 => Err(Fault(Reason::Protocol, "a window update of nothing")),
                _ if self.outbound > WINDOW_MAX => {
                    Err(Fault(Reason::FlowControl, "a window that is too large"))
                }
                _ => Ok(()),
            };
        }
        let Some(place) = self.streams.find(head.stream) else { return self.stray(head.stream) };
        let Some(stream) = self.streams.get(place) else { return Ok(()) };
        stream.outbound += more;
        if more == 0 {
            self.reject(head.stream, Reason::Protocol)?;
        } else if stream.outbound + self.stream_window > WINDOW_MAX {
            self.reject(head.stream, Reason::FlowControl)?;
        } else {
            self.due.push(place);
        }
        Ok(())
    }

    fn take_reset(&mut self, head: &Head, payload: &[u8]) -> Result<(), Fault> {
        if payload.len() != 4 {
            return Err(Fault(Reason::FrameSize, "a reset of another length"));
        }
        self.stray(head.stream)?;
        let stream = self.streams.find(head.stream).and_then(|place| self.streams.remove(place));
        let unanswered = stream.filter(|stream| !matches!(stream.answer, Answer::Sending(_)));
        self.activity.reset(unanswered.map(|stream| stream.opened), self.last_read)
    }

    /// Judges a frame for a stream that is not there: it may have ended a moment ago, or never begun.
    pub(super) fn stray(&self, stream: u32) -> Result<(), Fault> {
        if stream > self.newest || stream.is_multiple_of(2) {
            return Err(Fault(Reason::Protocol, "a frame on a stream that has not begun"));
        }
        Ok(())
    }
}
