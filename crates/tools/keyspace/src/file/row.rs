//! One row of bucket `key`: a version of a key, or its deletion.

use bytes::Bytes;
use prost::encoding::WireType::LengthDelimited;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use quorate_etcd_files::rows::RevisionKey;

/// Field numbers of `mvccpb.KeyValue`.
const KEY_FIELD: u32 = 1;
const VALUE_FIELD: u32 = 5;

/// Borrows from the page, because a scan visits millions of rows and keeps few of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub at: RevisionKey,
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// The whole `mvccpb.KeyValue`.
    pub encoded: &'a Bytes,
}

impl<'a> Row<'a> {
    /// Returns `None` if the row is malformed.
    pub fn parse(revision: &[u8], encoded: &'a Bytes) -> Option<Self> {
        let mut row = Self { at: RevisionKey::decode(revision)?, key: &[], value: &[], encoded };
        let mut rest = &encoded[..];
        while !rest.is_empty() {
            match decode_key(&mut rest).ok()? {
                (KEY_FIELD, LengthDelimited) => row.key = delimited(&mut rest)?,
                (VALUE_FIELD, LengthDelimited) => row.value = delimited(&mut rest)?,
                (tag, wire) => skip_field(wire, tag, &mut rest, DecodeContext::default()).ok()?,
            }
        }
        Some(row)
    }

    /// The bytes of the key and the value.
    pub fn size(&self) -> u64 {
        (self.key.len() + self.value.len()) as u64
    }
}

fn delimited<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
    rest.split_off(..length)
}
