//! Stores the applied mark as rows: etcd's `consistent_index` and `term`, plus Quorate's row for the entry's leader.

use super::engine::{Change, EngineView};
use super::{AppliedMark, EngineError, Keyspace};
use bytes::Bytes;

/// Prefix of Quorate's private rows in the `meta` keyspace. They are omitted from snapshots for etcd.
pub const PRIVATE_META_PREFIX: &[u8] = b"quorate_";

const INDEX_KEY: &[u8] = b"consistent_index";
const TERM_KEY: &[u8] = b"term";
const LEADER_KEY: &[u8] = b"quorate_leader_member_id";

/// True for the rows of keyspace `meta` that only the backend writes.
pub(super) fn is_mark_key(key: &[u8]) -> bool {
    [INDEX_KEY, TERM_KEY, LEADER_KEY].contains(&key)
}

/// The rows of a mark, sorted.
pub(super) fn changes(mark: &AppliedMark) -> [Change; 3] {
    let row = |key: &'static [u8], number: u64| Change {
        keyspace: Keyspace::Meta,
        key: Bytes::from_static(key),
        value: Some(Bytes::copy_from_slice(&number.to_be_bytes())),
    };
    [row(INDEX_KEY, mark.index), row(LEADER_KEY, mark.leader_member_id), row(TERM_KEY, mark.term)]
}

/// Reads the mark from a view; `None` before the first applied entry.
pub(super) fn read(view: &dyn EngineView) -> Result<Option<AppliedMark>, EngineError> {
    let number = |key: &[u8]| -> Result<Option<u64>, EngineError> {
        let Some(value) = view.get(Keyspace::Meta, key)? else { return Ok(None) };
        let bytes = <[u8; 8]>::try_from(value.as_ref()).map_err(|_| {
            let key = String::from_utf8_lossy(key);
            EngineError::Corrupt(format!("meta row {key} has {} bytes, not 8", value.len()))
        })?;
        Ok(Some(u64::from_be_bytes(bytes)))
    };
    let Some(index) = number(INDEX_KEY)? else { return Ok(None) };
    let term = number(TERM_KEY)?.unwrap_or_default();
    let leader_member_id = number(LEADER_KEY)?.unwrap_or_default();
    Ok(Some(AppliedMark { term, index, leader_member_id }))
}

/// Inserts the mark's rows, and the optional `extra` meta row, into sorted changes.
pub(super) fn insert(changes: &mut Vec<Change>, mark: &AppliedMark, extra: Option<Change>) {
    changes.retain(|change| change.keyspace != Keyspace::Meta || !is_mark_key(&change.key));
    let start = changes.partition_point(|change| change.keyspace < Keyspace::Meta);
    changes.extend(self::changes(mark));
    changes.extend(extra);
    changes[start..].sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Engines rely on this order, for example to find the rows that raise their format version.
    #[test]
    fn the_mark_stays_before_later_keyspaces() {
        let row = |keyspace, key: &'static str| Change { keyspace, key: key.into(), value: None };
        let mut changes =
            vec![row(Keyspace::Key, "z"), row(Keyspace::Meta, "f"), row(Keyspace::V2, "e")];
        insert(&mut changes, &AppliedMark::default(), None);
        assert_eq!(changes.len(), 6);
        assert!(changes.is_sorted_by_key(Change::sort_key), "{changes:?}");
    }
}
