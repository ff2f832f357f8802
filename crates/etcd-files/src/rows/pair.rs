//! Values of bucket `key`, read where they lie: nothing is allocated, since there may be a hundred million of them. Whoever
//! needs the user's value decodes a `mvccpb.KeyValue`.

use prost::encoding::WireType::{LengthDelimited, Varint};
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};

/// What a row says of its pair, beside the value and the revision that it lies under.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PairFacts<'a> {
    /// The user's key.
    pub key: &'a [u8],
    /// Main revision of the put that began this life of the key.
    pub create_revision: i64,
    /// Number of puts in this life.
    pub version: i64,
    /// The lease, 0 for none.
    pub lease: i64,
}

impl<'a> PairFacts<'a> {
    /// Reads a row; `None` exactly where it does not decode as `mvccpb.KeyValue`.
    pub fn of(mut row: &'a [u8]) -> Option<PairFacts<'a>> {
        let mut facts = PairFacts::default();
        while !row.is_empty() {
            match decode_key(&mut row).ok()? {
                (1, LengthDelimited) => facts.key = bytes(&mut row)?,
                (2, Varint) => facts.create_revision = number(&mut row)?,
                (3, Varint) => _ = number(&mut row)?,
                (4, Varint) => facts.version = number(&mut row)?,
                (5, LengthDelimited) => _ = bytes(&mut row)?,
                (6, Varint) => facts.lease = number(&mut row)?,
                (1..=6, _) => return None,
                (tag, wire) => skip_field(wire, tag, &mut row, DecodeContext::default()).ok()?,
            }
        }
        Some(facts)
    }
}

fn number(row: &mut &[u8]) -> Option<i64> {
    decode_varint(row).ok().map(u64::cast_signed)
}

fn bytes<'a>(row: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(number(row)?).ok()?;
    row.split_off(..length)
}
