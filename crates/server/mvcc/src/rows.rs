//! Reads and encodes the rows of the `key` keyspace and the compaction marks.

use super::bounded_read::{Meter, ROWS_PER_CHECK};
use super::{MvccError, Pair, Revision, RevisionKey};
use bytes::Bytes;
use prost::Message;
use prost::encoding::int64::encoded_len;
use prost::length_delimiter_len;
use quorate_proto::mvccpb::KeyValue;
use quorate_storage::{Backend, Keyspace};
use std::ops::ControlFlow;
use std::sync::Arc;

/// `meta` row: the revision of the last requested compaction.
pub(super) const SCHEDULED_COMPACT: &[u8] = b"scheduledCompactRev";
/// `meta` row: the revision of the last compaction that has removed all its rows.
pub(super) const FINISHED_COMPACT: &[u8] = b"finishedCompactRev";

/// Field number of `KeyValue.lease`, the last field of a row. The key is the first field, and the value precedes the
/// lease.
const LEASE_TAG: u32 = 6;

/// The key that a row is stored under.
pub(super) fn row_key(key: RevisionKey) -> Bytes {
    if !key.is_tombstone {
        return Bytes::copy_from_slice(&key.revision.encode());
    }
    let mut bytes = Vec::with_capacity(Revision::BYTES + 1);
    key.encode_to(&mut bytes);
    bytes.into()
}

/// The value of a compaction mark.
pub(super) fn compact_mark(revision: i64) -> Bytes {
    Bytes::copy_from_slice(&Revision { main: revision, sub: 0 }.encode())
}

/// Typed access to the backend.
pub(super) struct Rows {
    backend: Arc<Backend>,
}

impl Rows {
    pub(super) fn new(backend: Arc<Backend>) -> Rows {
        Rows { backend }
    }

    pub(super) fn backend(&self) -> &Backend {
        &self.backend
    }

    /// The pair stored under `revision`.
    pub(super) fn get<P: Pair>(&self, revision: Revision) -> Result<P, MvccError> {
        self.get_metered(revision, None)
    }

    /// Like [`Rows::get`], within the bounds of `meter`.
    pub(super) fn get_metered<P: Pair>(
        &self,
        revision: Revision,
        meter: Option<&Meter>,
    ) -> Result<P, MvccError> {
        meter.map_or(Ok(()), |meter| meter.admit_rows(1))?;
        let key = revision.encode();
        let row = self.backend.get(Keyspace::Key, &key)?.ok_or(MvccError::MissingRow(revision))?;
        if let Some(meter) = meter {
            meter.add_bytes(row.len());
        }
        decode(&key, row)
    }

    /// The pairs stored under `revisions`, in their order.
    pub(super) fn get_many<P: Pair>(&self, revisions: &[Revision]) -> Result<Vec<P>, MvccError> {
        self.get_many_metered(revisions, None)
    }

    /// Like [`Rows::get_many`], within the bounds of `meter`.
    pub(super) fn get_many_metered<P: Pair>(
        &self,
        revisions: &[Revision],
        meter: Option<&Meter>,
    ) -> Result<Vec<P>, MvccError> {
        if let [only] = revisions {
            return Ok(vec![self.get_metered(*only, meter)?]);
        }
        meter.map_or(Ok(()), |meter| meter.admit_rows(revisions.len()))?;
        // Storage is fastest with ascending row keys, but these arrive in user key order.
        let mut order: Vec<usize> = (0..revisions.len()).collect();
        order.sort_unstable_by_key(|position| revisions[*position]);
        let mut pairs = vec![P::default(); revisions.len()];
        for chunk in order.chunks(if meter.is_some() { ROWS_PER_CHECK } else { usize::MAX }) {
            // The rows were already counted against the limit. This call only checks the bytes fetched so far.
            meter.map_or(Ok(()), |meter| meter.admit_rows(0))?;
            let keys: Vec<_> = chunk.iter().map(|position| revisions[*position].encode()).collect();
            let rows = self.backend.get_many(Keyspace::Key, &keys)?;
            for ((position, key), row) in chunk.iter().zip(&keys).zip(rows) {
                let row = row.ok_or(MvccError::MissingRow(revisions[*position]))?;
                if let Some(meter) = meter {
                    meter.add_bytes(row.len());
                }
                pairs[*position] = decode(key, row)?;
            }
        }
        Ok(pairs)
    }

    /// Visits the rows in order, from `from` through main revision `to`.
    pub(super) fn scan(
        &self,
        from: Revision,
        to: i64,
        mut visit: impl FnMut(RevisionKey, &[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), MvccError> {
        let from = from.encode();
        let to = Revision { main: to.saturating_add(1), sub: 0 }.encode();
        let mut damaged = None;
        self.backend.scan(Keyspace::Key, &from, Some(&to), &mut |key, value| {
            match RevisionKey::decode(key) {
                Some(row_key) => visit(row_key, key, value),
                None => {
                    damaged = Some(MvccError::damaged(Keyspace::Key, key));
                    ControlFlow::Break(())
                }
            }
        })?;
        damaged.map_or(Ok(()), Err)
    }

    /// The main revision in a compaction mark.
    pub(super) fn compact_mark(&self, key: &[u8]) -> Result<Option<i64>, MvccError> {
        let Some(value) = self.backend.get(Keyspace::Meta, key)? else { return Ok(None) };
        match Revision::decode(&value) {
            Some(revision) => Ok(Some(revision.main)),
            None => Err(MvccError::damaged(Keyspace::Meta, key)),
        }
    }
}

impl std::fmt::Debug for Rows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rows").finish_non_exhaustive()
    }
}

/// Encodes a pair as a row. Also returns the pair with its key and value replaced by slices of that row. The pair then
/// no longer keeps the request buffer in memory, and the row does not have to be decoded.
pub(super) fn encode_pair(pair: KeyValue) -> (Bytes, KeyValue) {
    let row = Bytes::from(pair.encode_to_vec());
    let key_at = 1 + length_delimiter_len(pair.key.len());
    let lease_len = if pair.lease == 0 { 0 } else { encoded_len(LEASE_TAG, &pair.lease) };
    let value_end = row.len() - lease_len;
    let key = row.slice(key_at..key_at + pair.key.len());
    let value = row.slice(value_end - pair.value.len()..value_end);
    (row, KeyValue { key, value, ..pair })
}

/// Decodes a row. The key and value share the row's allocation.
pub(super) fn decode<P: Pair>(key: &[u8], row: Bytes) -> Result<P, MvccError> {
    P::from_row(row).ok_or_else(|| MvccError::damaged(Keyspace::Key, key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Slicing a row gives the same pair as decoding it.
        #[test]
        fn slices_equal_decoding(
            key in prop::collection::vec(any::<u8>(), 1..300),
            value in prop::collection::vec(any::<u8>(), 0..300),
            numbers in any::<[u32; 3]>(),
            lease in prop_oneof![Just(0), any::<i64>()],
        ) {
            let [created, modified, version] = numbers.map(i64::from);
            let pair = KeyValue {
                key: key.into(),
                create_revision: created,
                mod_revision: modified,
                version,
                value: value.into(),
                lease,
            };
            let (row, sliced) = encode_pair(pair.clone());
            prop_assert_eq!(&sliced, &pair);
            prop_assert_eq!(KeyValue::decode(row).unwrap(), pair);
        }
    }
}
