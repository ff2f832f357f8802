//! Keys of bucket `key`: big-endian main revision, `_`, big-endian sub revision, and a trailing `t`
//! for a tombstone.

use bytes::Bytes;
use prost::Message;
use quorate_proto::mvccpb;

/// An MVCC revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// Counts transactions that changed the store, from 1.
    pub main: i64,
    /// Counts operations within the transaction, from 0.
    pub sub: i64,
}

/// Key of a row in bucket `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RevisionKey {
    /// When the row was written.
    pub revision: Revision,
    /// Whether the row records a deletion.
    pub is_tombstone: bool,
}

impl Revision {
    /// Size of an encoded revision.
    pub const BYTES: usize = 17;

    /// The 17-byte encoding, as used in the `meta` bucket's compaction rows and in the keys of
    /// puts.
    pub fn encode(self) -> [u8; Self::BYTES] {
        let mut bytes = [b'_'; Self::BYTES];
        bytes[..8].copy_from_slice(&self.main.to_be_bytes());
        bytes[9..].copy_from_slice(&self.sub.to_be_bytes());
        bytes
    }

    /// Returns `None` unless `bytes` is a 17-byte encoded revision.
    pub fn decode(bytes: &[u8]) -> Option<Revision> {
        let bytes: &[u8; Self::BYTES] = bytes.try_into().ok()?;
        let number = |at: usize| bytes[at..at + 8].try_into().map(i64::from_be_bytes).ok();
        if bytes[8] != b'_' {
            return None;
        }
        Some(Revision { main: number(0)?, sub: number(9)? })
    }
}

impl RevisionKey {
    /// Returns `None` if the key is malformed.
    pub fn decode(key: &[u8]) -> Option<RevisionKey> {
        let (revision, is_tombstone) = match key.split_last() {
            Some((b't', revision)) if revision.len() == Revision::BYTES => (revision, true),
            _ => (key, false),
        };
        Some(RevisionKey { revision: Revision::decode(revision)?, is_tombstone })
    }

    /// Appends the 17 or 18 bytes.
    pub fn encode_to(&self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&self.revision.encode());
        if self.is_tombstone {
            buffer.push(b't');
        }
    }
}

/// Extracts the user's key from a row of bucket `key` without decoding the rest. Returns `None` if
/// the value is malformed.
pub fn user_key(value: &Bytes) -> Option<Bytes> {
    // Fast path: etcd writes the key first, and a short key's length takes one byte.
    if let [0x0a, length @ 0..0x80, rest @ ..] = &value[..]
        && usize::from(*length) <= rest.len()
    {
        return Some(value.slice(2..2 + usize::from(*length)));
    }
    mvccpb::KeyValue::decode(value.clone()).ok().map(|pair| pair.key)
}
