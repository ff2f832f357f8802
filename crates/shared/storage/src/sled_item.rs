//! The byte layout of keys, short values and chunked values in the sled engine's single tree. Does not use sled itself.
//!
//! The first byte of a key gives its type:
//! ```text
//! 0x00 name                                     engine metadata
//! 1..=11 key                                    a row of that keyspace: 0x00 value, or 0x01 stamp n_chunks length
//! 0x80 + keyspace, key length, key, stamp, n    a chunk of a long value; the stamp is new for every value written
//! ```

use super::{EngineError, Keyspace};

/// Maximum chunk size. With sled's 512 KiB segments, no page then reaches a quarter of a segment. sled would move such
/// a page to a separate file that it never syncs.
pub(super) const CHUNK_BYTES: usize = 4096;
/// First byte of a chunk's key, before the keyspace is added to it.
const CHUNK_PREFIX: u8 = 0x80;
const WHOLE: u8 = 0;
const CHUNKED: u8 = 1;

/// The stored form of a row's value.
pub(super) enum Item<'a> {
    Whole(&'a [u8]),
    Chunked { stamp: u64, n_chunks: u32, length: usize },
}

impl<'a> Item<'a> {
    pub(super) fn read(item: &'a [u8]) -> Result<Self, EngineError> {
        match item.split_first() {
            Some((&WHOLE, value)) => Some(Item::Whole(value)),
            Some((&CHUNKED, rest)) => Self::read_chunked(rest),
            Some(_) | None => None,
        }
        .ok_or_else(|| EngineError::Corrupt("an item has an unknown format".to_owned()))
    }

    /// An item that holds all of a short value.
    pub(super) fn whole(value: &[u8]) -> Vec<u8> {
        [&[WHOLE], value].concat()
    }

    /// An item that refers to the chunks of a long value.
    pub(super) fn chunked(stamp: u64, n_chunks: u32, length: usize) -> Vec<u8> {
        let length = (length as u64).to_be_bytes();
        [&[CHUNKED][..], &stamp.to_be_bytes(), &n_chunks.to_be_bytes(), &length].concat()
    }

    fn read_chunked(rest: &[u8]) -> Option<Self> {
        let (stamp, rest) = rest.split_first_chunk::<8>()?;
        let (n_chunks, rest) = rest.split_first_chunk::<4>()?;
        let length = u64::from_be_bytes(rest.try_into().ok()?);
        Some(Item::Chunked {
            stamp: u64::from_be_bytes(*stamp),
            n_chunks: u32::from_be_bytes(*n_chunks),
            length: usize::try_from(length).ok()?,
        })
    }

    /// Length of the row's value, in bytes.
    pub(super) fn length(&self) -> usize {
        match self {
            Item::Whole(value) => value.len(),
            Item::Chunked { length, .. } => *length,
        }
    }
}

/// The key of a row's item.
pub(super) fn item_key(keyspace: Keyspace, key: &[u8]) -> Vec<u8> {
    [&[keyspace as u8], key].concat()
}

/// The key of a chunk of a long value.
pub(super) fn chunk_key(keyspace: Keyspace, key: &[u8], stamp: u64, number: u32) -> Vec<u8> {
    let prefix = CHUNK_PREFIX | keyspace as u8;
    // Eight bytes for the length, so that it can never be truncated.
    let length = (key.len() as u64).to_be_bytes();
    [&[prefix], &length[..], key, &stamp.to_be_bytes(), &number.to_be_bytes()].concat()
}
