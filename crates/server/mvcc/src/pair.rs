//! The two forms in which a read returns key-value pairs: decoded, for callers that inspect them, or still encoded, for
//! callers that only forward them.

use super::index::{Found, put_varint};
use bytes::Bytes;
use prost::Message;
use prost::encoding::WireType;
use quorate_etcd_files::rows::PairMetadata;
use quorate_proto::mvccpb::KeyValue;

/// An encoded `mvccpb.KeyValue`. The stored row can be used unchanged as a response field.
pub type EncodedPair = Bytes;

/// The tags, the key's length and the numbers of a keys-only pair, with revisions below 2^35.
const USUAL_OVERHEAD_BYTES: usize = 20;

/// A form in which a read can return a key-value pair.
pub trait Pair: Clone + Default {
    /// Converts a row, sharing its allocation. Returns `None` if the row is damaged.
    fn from_row(row: Bytes) -> Option<Self>;

    /// Converts a pair that is not stored in this exact form.
    fn from_decoded(pair: KeyValue) -> Self;

    /// Builds the pairs of a keys-only response, which have no value and, as in etcd 3.7, no lease.
    fn from_keys<'a>(keys: impl Iterator<Item = ListedKey<'a>> + Clone) -> Vec<Self> {
        keys.map(|key| Self::from_decoded(key.into_pair())).collect()
    }
}

/// A key and what the index knows about it.
#[derive(Clone, Copy, Debug)]
pub struct ListedKey<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) found: Found,
}

impl ListedKey<'_> {
    pub(crate) fn into_pair(self) -> KeyValue {
        KeyValue {
            key: Bytes::copy_from_slice(self.key),
            create_revision: self.found.created,
            mod_revision: self.found.modified.main,
            version: self.found.version,
            ..KeyValue::default()
        }
    }

    /// Appends the encoding of [`ListedKey::into_pair`], without building the pair.
    fn encode(self, buffer: &mut Vec<u8>) {
        if !self.key.is_empty() {
            buffer.push(1 << 3 | WireType::LengthDelimited as u8);
            put_varint(buffer, self.key.len() as u64);
            buffer.extend_from_slice(self.key);
        }
        let Found { created, modified, version } = self.found;
        for (tag, number) in [(2, created), (3, modified.main), (4, version)] {
            if number != 0 {
                buffer.push(tag << 3 | WireType::Varint as u8);
                put_varint(buffer, number.cast_unsigned());
            }
        }
    }
}

impl Pair for KeyValue {
    fn from_row(row: Bytes) -> Option<KeyValue> {
        KeyValue::decode(row).ok()
    }

    fn from_decoded(pair: KeyValue) -> KeyValue {
        pair
    }
}

impl Pair for EncodedPair {
    fn from_row(row: Bytes) -> Option<EncodedPair> {
        // Detect corruption here, so that this member reports it. A client would only see an undecodable response.
        PairMetadata::of(&row).is_some().then_some(row)
    }

    fn from_decoded(pair: KeyValue) -> EncodedPair {
        pair.encode_to_vec().into()
    }

    /// All pairs share one allocation.
    fn from_keys<'a>(keys: impl Iterator<Item = ListedKey<'a>> + Clone) -> Vec<EncodedPair> {
        let mut buffer =
            Vec::with_capacity(keys.clone().map(|key| key.key.len() + USUAL_OVERHEAD_BYTES).sum());
        let encode = |key: ListedKey<'_>| {
            let start = buffer.len();
            key.encode(&mut buffer);
            buffer.len() - start
        };
        let lengths: Vec<usize> = keys.map(encode).collect();
        let mut buffer = Bytes::from(buffer);
        lengths.into_iter().map(|length| buffer.split_to(length)).collect()
    }
}

/// Both forms, for callers that inspect a pair and also forward it.
impl<P: Pair> Pair for (KeyValue, P) {
    fn from_row(row: Bytes) -> Option<Self> {
        KeyValue::from_row(row.clone()).zip(P::from_row(row))
    }

    fn from_decoded(pair: KeyValue) -> Self {
        (pair.clone(), P::from_decoded(pair))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Revision;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn listed_keys_are_encoded_like_pairs(
            keys in prop::collection::vec(
                (prop::collection::vec(any::<u8>(), 0..200), [0..3_i64, 0..i64::MAX, 0..300]),
                0..5,
            ),
        ) {
            let listed = keys.iter().map(|(key, [created, main, version])| {
                let modified = Revision { main: *main, sub: 1 };
                ListedKey { key, found: Found { modified, created: *created, version: *version } }
            });
            let pairs = KeyValue::from_keys(listed.clone());
            let expected: Vec<_> = pairs.iter().map(Message::encode_to_vec).collect();
            prop_assert_eq!(EncodedPair::from_keys(listed), expected);
        }
    }
}
