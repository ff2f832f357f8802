//! Parses the values in bucket `key` without allocating, because the bucket can have a hundred
//! million rows. To get the user's value, decode a `mvccpb.KeyValue` instead.

use prost::encoding::WireType::{LengthDelimited, Varint};
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};

/// The fields of a `KeyValue` other than its value and modification revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PairMetadata<'a> {
    /// The user's key.
    pub key: &'a [u8],
    /// Main revision of the put that created the key.
    pub create_revision: i64,
    /// Number of puts since the key was created.
    pub version: i64,
    /// The lease, 0 for none.
    pub lease: i64,
}

impl<'a> PairMetadata<'a> {
    /// Parses a row. Returns `None` if and only if it is not a valid `mvccpb.KeyValue`.
    pub fn of(mut row: &'a [u8]) -> Option<PairMetadata<'a>> {
        let mut metadata = PairMetadata::default();
        while !row.is_empty() {
            match decode_key(&mut row).ok()? {
                (1, LengthDelimited) => metadata.key = bytes(&mut row)?,
                (2, Varint) => metadata.create_revision = number(&mut row)?,
                (3, Varint) => _ = number(&mut row)?,
                (4, Varint) => metadata.version = number(&mut row)?,
                (5, LengthDelimited) => _ = bytes(&mut row)?,
                (6, Varint) => metadata.lease = number(&mut row)?,
                (1..=6, _) => return None,
                (tag, wire) => skip_field(wire, tag, &mut row, DecodeContext::default()).ok()?,
            }
        }
        Some(metadata)
    }
}

fn number(row: &mut &[u8]) -> Option<i64> {
    decode_varint(row).ok().map(u64::cast_signed)
}

fn bytes<'a>(row: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(number(row)?).ok()?;
    row.split_off(..length)
}
