//! A raw HTTP/2 client, for input that no client library would send.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;
pub const ACK: u8 = 1;
pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;
pub const PADDED: u8 = 8;

/// A frame as it goes over the wire.
pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let mut bytes = length[1..].to_vec();
    bytes.extend_from_slice(&[kind, flags]);
    bytes.extend_from_slice(&stream.to_be_bytes());
    bytes.extend_from_slice(payload);
    bytes
}

/// A literal header without indexing (RFC 7541, section 6.2.2) and without Huffman coding.
pub fn header(name: &str, value: &str) -> Vec<u8> {
    let mut bytes = vec![0, u8::try_from(name.len()).unwrap()];
    bytes.extend_from_slice(name.as_bytes());
    bytes.push(u8::try_from(value.len()).unwrap());
    bytes.extend_from_slice(value.as_bytes());
    bytes
}

/// The header block of a call.
pub fn call_headers(path: &str, content_type: &str) -> Vec<u8> {
    [
        header(":method", "POST"),
        header(":scheme", "http"),
        header(":path", path),
        header(":authority", "localhost"),
        header("content-type", content_type),
        header("te", "trailers"),
    ]
    .concat()
}

/// A frame that was received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: Vec<u8>,
}

/// A connection of a client.
pub struct Wire(pub TcpStream);

impl Wire {
    /// Connects and sends nothing.
    pub fn connect(port: u16) -> Wire {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        stream.set_write_timeout(Some(Duration::from_secs(30))).unwrap();
        Wire(stream)
    }

    /// Connects and sends the HTTP/2 preface.
    pub fn open(port: u16) -> Wire {
        let mut wire = Wire::connect(port);
        wire.send(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat());
        wire
    }

    /// Connects and waits until the server has acknowledged the initial settings.
    pub fn established(port: u16) -> Wire {
        let mut wire = Wire::open(port);
        wire.until_settings_ack();
        wire
    }

    /// Waits until the server has processed everything sent so far, and returns what it sent meanwhile. Uses SETTINGS because
    /// pings are rate-limited.
    #[track_caller]
    pub fn round_trip(&mut self) -> Vec<Received> {
        self.send(&frame(SETTINGS, 0, 0, &[]));
        self.until_settings_ack()
    }

    #[track_caller]
    fn until_settings_ack(&mut self) -> Vec<Received> {
        let mut received = Vec::new();
        loop {
            match self.expect_any("SETTINGS acknowledgement") {
                got if got.kind == SETTINGS && got.flags == ACK => return received,
                got => received.push(got),
            }
        }
    }

    /// Skips to the next frame of this type.
    #[track_caller]
    pub fn expect(&mut self, kind: u8, what: &str) -> Received {
        loop {
            let got = self.expect_any(what);
            if got.kind == kind {
                return got;
            }
        }
    }

    #[track_caller]
    fn expect_any(&mut self, what: &str) -> Received {
        let Some(got) = self.receive() else { panic!("{what}: connection closed or silent") };
        assert_ne!(got.kind, GOAWAY, "{what}: {:?}", String::from_utf8_lossy(&got.payload));
        got
    }

    /// Returns false if the server has closed the connection, which many tests here expect.
    pub fn send(&mut self, bytes: &[u8]) -> bool {
        self.0.write_all(bytes).is_ok()
    }

    /// The next frame; `None` at the end of the connection.
    pub fn receive(&mut self) -> Option<Received> {
        let mut head = [0_u8; 9];
        self.0.read_exact(&mut head).ok()?;
        let [a, b, c, kind, flags, stream @ ..] = head;
        let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
        let mut payload = vec![0; length];
        self.0.read_exact(&mut payload).ok()?;
        Some(Received { kind, flags, stream: u32::from_be_bytes(stream), payload })
    }
}
