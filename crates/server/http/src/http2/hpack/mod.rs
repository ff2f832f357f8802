//! HPACK header compression (RFC 7541). Responses never use the dynamic table: their headers are short, and this way the
//! client's table cannot get out of sync.

mod decoder;
mod encoder;
mod huffman;
mod table;
#[cfg(test)]
mod tests;

pub(super) use decoder::{Decoder, HpackError};
pub(super) use encoder::{EMPTY_TABLE, GRPC_HEADERS, OK_TRAILERS, block};
pub(super) use table::{Field, Name};
