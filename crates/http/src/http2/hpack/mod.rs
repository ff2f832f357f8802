//! Compressed headers of HTTP/2 (RFC 7541). Ours are written without a table: what we say is short and nearly always the
//! same, and a client's table cannot go wrong of it.

mod decoder;
mod huffman;
mod table;
#[cfg(test)]
mod tests;
mod write;

pub(super) use decoder::{Broken, Decoder};
pub(super) use table::{Field, Name};
pub(super) use write::{CALL_HEAD, EMPTY_TABLE, GOOD_END, block};
