//! The two forms in which a read gives pairs: decoded for whoever looks into them, and as they are stored for whoever only
//! passes them on. Which pairs a read gives is not decided here.

use bytes::Bytes;
use prost::Message;
use quorate_etcd_files::rows::PairFacts;
use quorate_proto::mvccpb::KeyValue;

/// An encoded `mvccpb.KeyValue`: a row, and without any change a field of an answer.
pub type EncodedPair = Bytes;

/// See the module.
pub trait Pair: Clone + Default {
    /// The pair in a row, which shares its allocation; `None` where the row is damaged.
    fn from_row(row: Bytes) -> Option<Self>;

    /// A pair that no row holds as it is.
    fn from_decoded(pair: KeyValue) -> Self;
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
        // Damage is this member's to name: a client would only see an answer that it cannot read.
        PairFacts::of(&row).is_some().then_some(row)
    }

    fn from_decoded(pair: KeyValue) -> EncodedPair {
        pair.encode_to_vec().into()
    }
}

/// For whoever looks into a pair and passes it on.
impl<P: Pair> Pair for (KeyValue, P) {
    fn from_row(row: Bytes) -> Option<Self> {
        KeyValue::from_row(row.clone()).zip(P::from_row(row))
    }

    fn from_decoded(pair: KeyValue) -> Self {
        (pair.clone(), P::from_decoded(pair))
    }
}
