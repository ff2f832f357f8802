//! The connection's event loop, and the frames that control the connection itself.

use super::frame::{
    self, ACK, CONTINUATION, ConnectionError, DATA, ErrorCode, FIRST_WINDOW, FRAME_HEADER_BYTES,
    FrameHeader, GOAWAY, HEADERS, PAYLOAD_MAX, PING, PRIORITY, PUSH_PROMISE, RST_STREAM, SETTINGS,
    WINDOW_MAX, WINDOW_UPDATE, read_u31,
};
use super::headers::{HEADERS_BYTES_MAX, HeaderDecoder};
use super::hpack::HpackError;
use super::keepalive::{Due, Keepalive};
use super::output::Output;
use super::rate_limits::RateLimits;
use super::streams::{ResponseState, Streams};
use super::wakers::Wakes;
use crate::service::ClientService;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The receive windows of a stream and of the connection.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;
pub(super) const CONNECTION_WINDOW: u32 = 4 << 20;
/// Reading pauses above this many unsent bytes, so that a client that does not read cannot make output pile up.
const PAUSE_READING_BYTES: usize = 1 << 20;
/// Responses are not polled above this many unsent bytes.
pub(super) const PAUSE_SENDING_BYTES: usize = 128 * 1024;
const READ_BYTES: usize = 64 * 1024;
/// Loop iterations after which a connection yields to other tasks.
const ROUNDS_MAX: usize = 16;
/// The payload of the ping that follows the first GOAWAY. Its acknowledgement proves that the client has seen the GOAWAY.
const SHUTDOWN_PING: [u8; 8] = *b"leaving!";

thread_local! {
    /// Shared by all connections of a thread, so that an idle connection holds no read buffer.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Maximum concurrent streams.
    pub streams_max: u32,
    /// Shortest time between a client's pings; `None` where grpc-go's ping policy does not apply.
    pub ping_min: Option<Duration>,
    /// The idle time before the server pings, and the timeout for the acknowledgement.
    pub keepalive: Option<(Duration, Duration)>,
}

/// Why a connection ended.
#[derive(Debug)]
pub(super) enum End {
    /// The connection was drained, or the client closed it.
    Gone,
    Broken(io::Error),
    ConnectionError(ConnectionError),
}

impl From<ConnectionError> for End {
    fn from(fault: ConnectionError) -> End {
        End::ConnectionError(fault)
    }
}

impl From<HpackError> for ConnectionError {
    fn from(_: HpackError) -> ConnectionError {
        ConnectionError(ErrorCode::Compression, "invalid header block")
    }
}

/// A header block that awaits CONTINUATION frames.
pub(super) struct PartialBlock {
    pub stream: u32,
    pub is_end: bool,
    pub bytes: Vec<u8>,
    pub continuations: usize,
}

/// The progress of a graceful shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shutdown {
    NotStarted,
    /// The first GOAWAY has been sent, but the client may not have seen it.
    Announced,
    /// Streams above this ID are ignored.
    After(u32),
}

pub(crate) struct Connection<T, S> {
    pub(super) socket: T,
    pub(super) service: S,
    pub(super) limits: Limits,
    /// An incomplete frame from the last read.
    partial_frame: Vec<u8>,
    pub(super) partial_block: Option<PartialBlock>,
    pub(super) header_decoder: HeaderDecoder,
    has_settings: bool,
    pub(super) last_stream_id: u32,
    /// The highest stream ID that the server has reset or ignored. Frames for closed streams up to this ID are
    /// discarded, because the client may have sent them before it learned that the stream was closed (RFC 9113, section
    /// 5.1).
    pub(super) discard_up_to: u32,
    pub(super) shutdown: Shutdown,
    pub(super) rate_limits: RateLimits,
    keepalive: Option<Keepalive>,
    pub(super) last_read: Instant,
    pub(super) receive_window: i64,
    pub(super) consumed_since_update: usize,
    pub(super) send_window: i64,
    /// The send window that each stream starts with: the client's SETTINGS_INITIAL_WINDOW_SIZE.
    pub(super) initial_send_window: i64,
    pub(super) output: Output,
    pub(super) streams: Streams,
    pub(super) wakes: Arc<Wakes>,
    /// The slots of the streams that need polling.
    pub(super) due: Vec<usize>,
    /// The slots of the streams that wait for room in the output buffer or in the connection's send window.
    pub(super) waiting: VecDeque<usize>,
}

impl<T: AsyncRead + AsyncWrite + Unpin, S: ClientService> Connection<T, S> {
    /// The caller has already read the client's [`PREFACE`](super::PREFACE).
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
            partial_frame: Vec::new(),
            partial_block: None,
            header_decoder: HeaderDecoder::new(),
            has_settings: false,
            last_stream_id: 0,
            discard_up_to: 0,
            shutdown: Shutdown::NotStarted,
            rate_limits: RateLimits::new(limits.ping_min),
            keepalive: limits.keepalive.map(Keepalive::new),
            last_read: Instant::now(),
            receive_window: i64::from(CONNECTION_WINDOW),
            consumed_since_update: 0,
            send_window: i64::from(FIRST_WINDOW),
            initial_send_window: i64::from(FIRST_WINDOW),
            output,
            streams: Streams::default(),
            wakes: Arc::default(),
            due: Vec::new(),
            waiting: VecDeque::new(),
            limits: limits.clone(),
        }
    }

    /// Serves the connection until it ends. Call [`Connection::close`] afterwards.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Poll::Ready(end) = self.poll_end(cx) else { return Poll::Pending };
        match end {
            End::Gone => {}
            End::Broken(error) => tracing::debug!(%error, "client connection ended"),
            End::ConnectionError(fault) => {
                if fault.0 == ErrorCode::EnhanceYourCalm {
                    let reason = fault.1;
                    tracing::warn!(reason, "ending a client connection with ENHANCE_YOUR_CALM");
                } else {
                    tracing::debug!(?fault, "client connection ended");
                }
                // A later GOAWAY must not name a higher stream than an earlier one (RFC 9113, section 6.8).
                let last = if let Shutdown::After(last) = self.shutdown {
                    last
                } else {
                    self.last_stream_id
                };
                frame::put_goaway(self.output.tail(), last, fault);
            }
        }
        // Cancels the running handlers.
        self.streams = Streams::default();
        Poll::Ready(())
    }

    /// Starts a graceful shutdown: running RPCs continue, and new ones are not accepted.
    pub(crate) fn begin_shutdown(&mut self) {
        self.shutdown = Shutdown::Announced;
        let stream_id_max = WINDOW_MAX as u32;
        frame::put_goaway(self.output.tail(), stream_id_max, ConnectionError(ErrorCode::None, ""));
        frame::put_ping(self.output.tail(), 0, &SHUTDOWN_PING);
    }

    /// Flushes the output and closes the socket.
    pub(crate) async fn close(&mut self) -> io::Result<()> {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        std::future::poll_fn(|cx| self.output.poll_write(&mut self.socket, cx)).await?;
        self.socket.shutdown().await?;
        // Closing with unread data sends a TCP reset, which can discard the final frames. Drain a bounded amount first.
        let mut rest = [0; 4096];
        for _ in 0..64 {
            if self.socket.read(&mut rest).await? == 0 {
                break;
            }
        }
        Ok(())
    }

    /// The event loop: reads frames, polls the woken streams and writes the output, until nothing can make progress.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        self.wakes.register(cx.waker());
        for _ in 0..ROUNDS_MAX {
            let has_read = match self.read(cx) {
                Ok(has_read) => has_read,
                Err(end) => return Poll::Ready(end),
            };
            let has_polled = self.poll_streams();
            if let Poll::Ready(Err(error)) = self.output.poll_write(&mut self.socket, cx) {
                return Poll::Ready(End::Broken(error));
            }
            let is_done = matches!(self.shutdown, Shutdown::After(_)) && self.streams.len() == 0;
            if is_done && self.output.len() == 0 {
                return Poll::Ready(End::Gone);
            }
            let can_send = self.has_room() && !self.waiting.is_empty();
            if !has_read && !has_polled && !can_send {
                return match self.poll_keepalive(cx) {
                    Ok(()) => Poll::Pending,
                    Err(end) => Poll::Ready(end),
                };
            }
        }
        // A task that wakes itself runs dozens of times before tokio looks at the other sockets, so one download would
        // delay every other client. `yield_now` defers the wakeup until those sockets have been polled.
        let _ = pin!(tokio::task::yield_now()).poll(cx);
        Poll::Pending
    }

    /// Pings an idle client, and closes the connection if it does not respond.
    fn poll_keepalive(&mut self, cx: &mut Context<'_>) -> Result<(), End> {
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

    /// Reads and handles frames. Returns false if there was no data.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, End> {
        if self.output.len() > PAUSE_READING_BYTES {
            return Ok(false);
        }
        let mut buffer = READ_BUFFER.take();
        buffer.resize(READ_BYTES, 0);
        let read = self.read_into(&mut buffer, cx);
        READ_BUFFER.set(buffer);
        read
    }

    fn read_into(&mut self, buffer: &mut [u8], cx: &mut Context<'_>) -> Result<bool, End> {
        let carried_over = self.partial_frame.len();
        buffer[..carried_over].copy_from_slice(&self.partial_frame);
        let mut room = ReadBuf::new(&mut buffer[carried_over..]);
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
        let bytes = &buffer[..carried_over + read];
        let handled = self.handle_frames(bytes)?;
        self.partial_frame.clear();
        if handled == bytes.len() {
            self.partial_frame = Vec::new();
        } else {
            self.partial_frame.extend_from_slice(&bytes[handled..]);
        }
        Ok(true)
    }

    /// Handles all complete frames, and returns the number of bytes consumed.
    fn handle_frames(&mut self, bytes: &[u8]) -> Result<usize, ConnectionError> {
        let mut at = 0;
        while let Some(header) = FrameHeader::read(&bytes[at..]) {
            if header.length > PAYLOAD_MAX {
                return Err(ConnectionError(ErrorCode::FrameSize, "frame too large"));
            }
            let begin = at + FRAME_HEADER_BYTES;
            let Some(payload) = bytes.get(begin..begin + header.length) else { break };
            self.handle_frame(&header, payload)?;
            at = begin + header.length;
        }
        Ok(at)
    }

    fn handle_frame(
        &mut self,
        header: &FrameHeader,
        payload: &[u8],
    ) -> Result<(), ConnectionError> {
        let is_expected = match &self.partial_block {
            Some(block) => header.kind == CONTINUATION && header.stream == block.stream,
            None => header.kind != CONTINUATION && (self.has_settings || header.kind == SETTINGS),
        };
        if !is_expected {
            return Err(ConnectionError(ErrorCode::Protocol, "unexpected frame"));
        }
        let needs_stream = match header.kind {
            DATA | HEADERS | PRIORITY | RST_STREAM | CONTINUATION => Some(true),
            SETTINGS | PING | GOAWAY => Some(false),
            _ => None,
        };
        if needs_stream.is_some_and(|needs_stream| needs_stream == (header.stream == 0)) {
            return Err(ConnectionError(ErrorCode::Protocol, "invalid stream ID for frame type"));
        }
        match header.kind {
            DATA => self.on_data(header, payload),
            HEADERS => self.on_headers(header, payload),
            CONTINUATION => self.on_continuation(header, payload),
            WINDOW_UPDATE => self.on_window_update(header, payload),
            RST_STREAM => self.on_reset(header, payload),
            SETTINGS => self.on_settings(header, payload),
            PING => self.on_ping(header, payload),
            PRIORITY => self.on_priority(header, payload),
            PUSH_PROMISE => Err(ConnectionError(ErrorCode::Protocol, "PUSH_PROMISE from client")),
            GOAWAY => Ok(()),
            _ => self.rate_limits.charge_frames(1, self.last_read),
        }
    }

    fn on_priority(&mut self, header: &FrameHeader, payload: &[u8]) -> Result<(), ConnectionError> {
        self.rate_limits.charge_frames(1, self.last_read)?;
        if payload.len() != 5 {
            self.reset(header.stream, ErrorCode::FrameSize);
        } else if read_u31(payload) == Some(header.stream) {
            self.reset(header.stream, ErrorCode::Protocol);
        }
        Ok(())
    }

    fn on_ping(&mut self, header: &FrameHeader, payload: &[u8]) -> Result<(), ConnectionError> {
        let payload: &[u8; 8] = payload
            .try_into()
            .map_err(|_| ConnectionError(ErrorCode::FrameSize, "invalid PING length"))?;
        if !header.has(ACK) {
            frame::put_ping(self.output.tail(), ACK, payload);
            return self.rate_limits.ping(self.streams.len() > 0, self.last_read);
        }
        if self.shutdown == Shutdown::Announced && *payload == SHUTDOWN_PING {
            self.shutdown = Shutdown::After(self.last_stream_id);
            frame::put_goaway(
                self.output.tail(),
                self.last_stream_id,
                ConnectionError(ErrorCode::None, ""),
            );
            return Ok(());
        }
        self.rate_limits.charge_frames(1, self.last_read)
    }

    fn on_settings(&mut self, header: &FrameHeader, payload: &[u8]) -> Result<(), ConnectionError> {
        self.has_settings = true;
        if !payload.len().is_multiple_of(6) || (header.has(ACK) && !payload.is_empty()) {
            return Err(ConnectionError(ErrorCode::FrameSize, "invalid SETTINGS length"));
        }
        // A new initial window size may wake every stream, so the frame's cost grows with the number of streams.
        self.rate_limits.charge_frames(1 + self.streams.len() / 64, self.last_read)?;
        if header.has(ACK) {
            return Ok(());
        }
        for setting in payload.as_chunks::<6>().0 {
            let [a, b, value @ ..] = *setting;
            let value = u32::from_be_bytes(value);
            match u16::from_be_bytes([a, b]) {
                frame::SETTING_HEADER_TABLE => self.output.header_table_changed(),
                frame::SETTING_PUSH if value > 1 => {
                    return Err(ConnectionError(
                        ErrorCode::Protocol,
                        "invalid SETTINGS_ENABLE_PUSH",
                    ));
                }
                frame::SETTING_FRAME_MAX if !(1 << 14..1 << 24).contains(&value) => {
                    return Err(ConnectionError(
                        ErrorCode::Protocol,
                        "invalid SETTINGS_MAX_FRAME_SIZE",
                    ));
                }
                frame::SETTING_WINDOW => {
                    if i64::from(value) > WINDOW_MAX {
                        return Err(ConnectionError(ErrorCode::FlowControl, "window too large"));
                    }
                    if i64::from(value) > self.initial_send_window {
                        self.due.extend(self.streams.all());
                    }
                    self.initial_send_window = i64::from(value);
                }
                _ => {}
            }
        }
        frame::put_frame_header(self.output.tail(), 0, SETTINGS, ACK, 0);
        Ok(())
    }

    fn on_window_update(
        &mut self,
        header: &FrameHeader,
        payload: &[u8],
    ) -> Result<(), ConnectionError> {
        let increment = match (read_u31(payload), payload.len()) {
            (Some(increment), 4) => i64::from(increment),
            _ => return Err(ConnectionError(ErrorCode::FrameSize, "invalid WINDOW_UPDATE length")),
        };
        if header.stream == 0 {
            self.send_window += increment;
            return match increment {
                0 => Err(ConnectionError(ErrorCode::Protocol, "zero window increment")),
                _ if self.send_window > WINDOW_MAX => {
                    Err(ConnectionError(ErrorCode::FlowControl, "window too large"))
                }
                _ => Ok(()),
            };
        }
        let Some(slot) = self.streams.find(header.stream) else {
            return self.check_not_idle(header.stream);
        };
        let Some(stream) = self.streams.get(slot) else { return Ok(()) };
        stream.send_window_delta += increment;
        let stream_send_window = self.initial_send_window + stream.send_window_delta;
        if increment == 0 {
            self.reject(header.stream, ErrorCode::Protocol)?;
        } else if stream_send_window > WINDOW_MAX {
            self.reject(header.stream, ErrorCode::FlowControl)?;
        } else {
            self.due.push(slot);
        }
        Ok(())
    }

    fn on_reset(&mut self, header: &FrameHeader, payload: &[u8]) -> Result<(), ConnectionError> {
        if payload.len() != 4 {
            return Err(ConnectionError(ErrorCode::FrameSize, "invalid RST_STREAM length"));
        }
        self.check_not_idle(header.stream)?;
        let stream = self.streams.find(header.stream).and_then(|slot| self.streams.remove(slot));
        let without_response =
            stream.filter(|stream| !matches!(stream.response, ResponseState::Sending(_)));
        self.rate_limits.reset(without_response.map(|stream| stream.opened), self.last_read)
    }

    /// Checks a frame for a stream that is not open. Such a frame is allowed for a closed stream, but not for one that
    /// never started.
    pub(super) fn check_not_idle(&self, stream: u32) -> Result<(), ConnectionError> {
        if stream > self.last_stream_id || stream.is_multiple_of(2) {
            return Err(ConnectionError(ErrorCode::Protocol, "frame on idle stream"));
        }
        Ok(())
    }
}
