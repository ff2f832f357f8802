//! Frames of HTTP/2 (RFC 9113, section 4) as bytes. What they mean is `connection`'s business.

use bytes::{BufMut, BytesMut};

/// What every client sends first (section 3.4).
pub(crate) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Bytes before a frame's payload.
pub(super) const HEAD_BYTES: usize = 9;
/// Longest payload that is taken and sent: the protocol's own smallest limit, which nobody has to ask for.
pub(super) const PAYLOAD_MAX: usize = 16_384;
/// Bytes that each side may send before the other has said anything of it.
pub(super) const FIRST_WINDOW: u32 = 65_535;
/// Largest window.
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

/// Why a stream or a connection ends (section 7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    None = 0,
    Protocol = 1,
    Internal = 2,
    FlowControl = 3,
    StreamClosed = 5,
    FrameSize = 6,
    Refused = 7,
    Cancel = 8,
    Compression = 9,
    Calm = 11,
}

/// What ends a whole connection: the reason, and a word for whoever looks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fault(pub Reason, pub &'static str);

/// What comes before a frame's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub length: usize,
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
}

impl Head {
    /// Reads a head, if all of it is there.
    pub(super) fn read(bytes: &[u8]) -> Option<Head> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEAD_BYTES>()?;
        let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
        let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;
        Some(Head { length, kind, flags, stream })
    }

    pub(super) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The payload without its padding, where a frame of this kind may have some.
    pub(super) fn unpadded<'a>(&self, payload: &'a [u8]) -> Result<&'a [u8], Fault> {
        if !self.has(PADDED) {
            return Ok(payload);
        }
        let without = payload.split_first().and_then(|(padding, rest)| {
            rest.len().checked_sub(usize::from(*padding)).map(|length| &rest[..length])
        });
        without.ok_or(Fault(Reason::Protocol, "more padding than payload"))
    }
}

/// The four bytes at the beginning of a payload, without the first bit.
pub(super) fn number(payload: &[u8]) -> Option<u32> {
    payload.first_chunk().map(|bytes| u32::from_be_bytes(*bytes) & 0x7fff_ffff)
}

/// Begins a frame.
pub(super) fn put_head(out: &mut BytesMut, length: usize, kind: u8, flags: u8, stream: u32) {
    // Nothing longer than `PAYLOAD_MAX` is ever sent.
    out.put_uint(length as u64, 3);
    out.put_u8(kind);
    out.put_u8(flags);
    out.put_u32(stream);
}

/// Tells what we allow.
pub(super) fn put_settings(out: &mut BytesMut, settings: &[(u16, u32)]) {
    put_head(out, settings.len() * 6, SETTINGS, 0, 0);
    for (name, value) in settings {
        out.put_u16(*name);
        out.put_u32(*value);
    }
}

/// Allows so many bytes more, on a stream or, as stream 0, on the connection.
pub(super) fn put_window_update(out: &mut BytesMut, stream: u32, bytes: u32) {
    put_head(out, 4, WINDOW_UPDATE, 0, stream);
    out.put_u32(bytes);
}

/// Ends a stream.
pub(super) fn put_reset(out: &mut BytesMut, stream: u32, reason: Reason) {
    put_head(out, 4, RST_STREAM, 0, stream);
    out.put_u32(reason as u32);
}

/// Asks whether the client is there, or says that we are.
pub(super) fn put_ping(out: &mut BytesMut, flags: u8, payload: &[u8; 8]) {
    put_head(out, payload.len(), PING, flags, 0);
    out.put_slice(payload);
}

/// Takes no streams after this one.
pub(super) fn put_goaway(out: &mut BytesMut, last: u32, fault: Fault) {
    put_head(out, 8 + fault.1.len(), GOAWAY, 0, 0);
    out.put_u32(last);
    out.put_u32(fault.0 as u32);
    out.put_slice(fault.1.as_bytes());
}

/// A header block, in as many frames as it takes.
pub(super) fn put_headers(out: &mut BytesMut, stream: u32, block: &[u8], is_end: bool) {
    let end = if is_end { END_STREAM } else { 0 };
    let mut pieces = block.chunks(PAYLOAD_MAX).peekable();
    let mut kind = HEADERS;
    loop {
        let piece = pieces.next().unwrap_or_default();
        let last = if pieces.peek().is_none() { END_HEADERS } else { 0 };
        let flags = if kind == HEADERS { end | last } else { last };
        put_head(out, piece.len(), kind, flags, stream);
        out.put_slice(piece);
        if last != 0 {
            return;
        }
        kind = CONTINUATION;
    }
}
