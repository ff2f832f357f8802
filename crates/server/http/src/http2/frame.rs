//! Encodes and decodes HTTP/2 frames (RFC 9113, section 4).

use bytes::{BufMut, BytesMut};

/// What every client sends first (section 3.4).
pub(crate) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const FRAME_HEADER_BYTES: usize = 9;
/// The maximum payload in both directions. It is the protocol's default, so it needs no negotiation.
pub(super) const PAYLOAD_MAX: usize = 16_384;
/// The protocol's default initial window.
pub(super) const FIRST_WINDOW: u32 = 65_535;
pub(super) const WINDOW_MAX: i64 = 0x7fff_ffff;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const PRIORITY: u8 = 2;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const ACK: u8 = 0x1;
pub(super) const END_STREAM: u8 = 0x1;
pub(super) const END_HEADERS: u8 = 0x4;
pub(super) const PADDED: u8 = 0x8;
pub(super) const WITH_PRIORITY: u8 = 0x20;

pub(super) const SETTING_HEADER_TABLE: u16 = 1;
pub(super) const SETTING_PUSH: u16 = 2;
pub(super) const SETTING_STREAMS_MAX: u16 = 3;
pub(super) const SETTING_WINDOW: u16 = 4;
pub(super) const SETTING_FRAME_MAX: u16 = 5;
pub(super) const SETTING_HEADERS_MAX: u16 = 6;

/// HTTP/2 error codes (section 7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorCode {
    None = 0,
    Protocol = 1,
    Internal = 2,
    FlowControl = 3,
    StreamClosed = 5,
    FrameSize = 6,
    Refused = 7,
    Cancel = 8,
    Compression = 9,
    EnhanceYourCalm = 11,
}

/// A connection error: the code and debug text of the GOAWAY frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionError(pub ErrorCode, pub &'static str);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub length: usize,
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
}

impl FrameHeader {
    /// Returns `None` if the header is incomplete.
    pub(super) fn read(bytes: &[u8]) -> Option<FrameHeader> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<FRAME_HEADER_BYTES>()?;
        let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
        let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;
        Some(FrameHeader { length, kind, flags, stream })
    }

    pub(super) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Strips the padding from a DATA or HEADERS payload.
    pub(super) fn unpadded<'a>(&self, payload: &'a [u8]) -> Result<&'a [u8], ConnectionError> {
        if !self.has(PADDED) {
            return Ok(payload);
        }
        let without = payload.split_first().and_then(|(padding, rest)| {
            rest.len().checked_sub(usize::from(*padding)).map(|length| &rest[..length])
        });
        without.ok_or(ConnectionError(ErrorCode::Protocol, "more padding than payload"))
    }
}

/// The 31-bit integer at the start of a payload.
pub(super) fn read_u31(payload: &[u8]) -> Option<u32> {
    payload.first_chunk().map(|bytes| u32::from_be_bytes(*bytes) & 0x7fff_ffff)
}

pub(super) fn put_frame_header(
    out: &mut BytesMut,
    length: usize,
    kind: u8,
    flags: u8,
    stream: u32,
) {
    // Nothing longer than `PAYLOAD_MAX` is ever sent.
    out.put_uint(length as u64, 3);
    out.put_u8(kind);
    out.put_u8(flags);
    out.put_u32(stream);
}

pub(super) fn put_settings(out: &mut BytesMut, settings: &[(u16, u32)]) {
    put_frame_header(out, settings.len() * 6, SETTINGS, 0, 0);
    for (name, value) in settings {
        out.put_u16(*name);
        out.put_u32(*value);
    }
}

/// Stream 0 means the connection.
pub(super) fn put_window_update(out: &mut BytesMut, stream: u32, bytes: u32) {
    put_frame_header(out, 4, WINDOW_UPDATE, 0, stream);
    out.put_u32(bytes);
}

pub(super) fn put_reset(out: &mut BytesMut, stream: u32, reason: ErrorCode) {
    put_frame_header(out, 4, RST_STREAM, 0, stream);
    out.put_u32(reason as u32);
}

pub(super) fn put_ping(out: &mut BytesMut, flags: u8, payload: &[u8; 8]) {
    put_frame_header(out, payload.len(), PING, flags, 0);
    out.put_slice(payload);
}

pub(super) fn put_goaway(out: &mut BytesMut, last: u32, fault: ConnectionError) {
    put_frame_header(out, 8 + fault.1.len(), GOAWAY, 0, 0);
    out.put_u32(last);
    out.put_u32(fault.0 as u32);
    out.put_slice(fault.1.as_bytes());
}

/// Writes a HEADERS frame, followed by CONTINUATION frames if needed.
pub(super) fn put_headers(out: &mut BytesMut, stream: u32, block: &[u8], is_end: bool) {
    let end = if is_end { END_STREAM } else { 0 };
    let mut pieces = block.chunks(PAYLOAD_MAX).peekable();
    let mut kind = HEADERS;
    loop {
        let piece = pieces.next().unwrap_or_default();
        let last = if pieces.peek().is_none() { END_HEADERS } else { 0 };
        let flags = if kind == HEADERS { end | last } else { last };
        put_frame_header(out, piece.len(), kind, flags, stream);
        out.put_slice(piece);
        if last != 0 {
            return;
        }
        kind = CONTINUATION;
    }
}
