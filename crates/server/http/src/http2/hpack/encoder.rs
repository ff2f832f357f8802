//! Encodes header blocks as literals, without indexing.

use http::{HeaderMap, StatusCode};

/// The headers of a gRPC response: `:status: 200`, `content-type: application/grpc`.
pub(in crate::http2) const GRPC_HEADERS: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// The trailers of a successful RPC: `grpc-status: 0`.
pub(in crate::http2) const OK_TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";
/// A dynamic table size update to 0, which satisfies every limit that a client can set (section 6.3).
pub(in crate::http2) const EMPTY_TABLE: &[u8] = b"\x20";

/// The index of `:status` in the static table.
const STATUS: u8 = 8;

/// Writes an integer with a prefix of `bits` bits. `first` holds the first byte's other bits (section 5.1).
fn put_integer(value: usize, bits: u32, first: u8, block: &mut Vec<u8>) {
    let prefix_max = (1 << bits) - 1;
    if value < prefix_max {
        block.push(first | value as u8);
        return;
    }
    block.push(first | prefix_max as u8);
    let mut rest = value - prefix_max;
    while rest > 0x7f {
        block.push(rest as u8 & 0x7f | 0x80);
        rest >>= 7;
    }
    block.push(rest as u8);
}

fn put_string(string: &[u8], block: &mut Vec<u8>) {
    put_integer(string.len(), 7, 0, block);
    block.extend_from_slice(string);
}

/// Encodes response headers, or trailers if `status` is `None`.
pub(in crate::http2) fn block(status: Option<StatusCode>, headers: &HeaderMap) -> Vec<u8> {
    let mut block = Vec::with_capacity(64);
    if let Some(status) = status {
        put_integer(usize::from(STATUS), 4, 0, &mut block);
        put_string(status.as_str().as_bytes(), &mut block);
    }
    for (name, value) in headers {
        // Proxies must never index a secret (section 7.1.3).
        block.push(if value.is_sensitive() { 0x10 } else { 0 });
        put_string(name.as_str().as_bytes(), &mut block);
        put_string(value.as_bytes(), &mut block);
    }
    block
}
