//! Stores, with each flush of the state, how far the write-ahead log was synced. This distinguishes a log that has lost
//! its tail from one that was never longer. This crate does not access the log itself.

use super::engine::{Change, EngineView};
use super::{EngineError, Keyspace};
use bytes::Bytes;
use parking_lot::Mutex;

const KEY: &[u8] = b"quorate_log_end";
/// The older form of the same record, with term and index but no leader.
const KEY_WITHOUT_LEADER: &[u8] = b"quorate_log_synced";

/// A position in the log. One term can have several leaders; the later one has the greater ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncedPosition {
    /// The term of the leader that proposed it.
    pub term: u64,
    /// That leader's ID; 0 if unknown.
    pub leader_member_id: u64,
    pub index: u64,
}

impl SyncedPosition {
    /// Whether `other` was written to the same log no earlier than `self`. That holds if the same leader wrote both and
    /// `other` has the same or a higher index. It also holds if a later leader wrote `other`, because that leader may
    /// have truncated the log.
    pub fn is_reached_by(&self, other: &SyncedPosition) -> bool {
        let leader = |position: &SyncedPosition| match self.leader_member_id {
            0 => (position.term, 0),
            _ => (position.term, position.leader_member_id),
        };
        (leader(other), other.index) >= (leader(self), self.index)
    }
}

/// The synced position of the write-ahead log, both current and as found at open.
#[derive(Debug, Default)]
pub struct SyncedLog {
    at_open: Option<SyncedPosition>,
    last: Mutex<Option<SyncedPosition>>,
}

impl SyncedLog {
    /// Reads the stored position.
    pub(super) fn open(view: &dyn EngineView) -> Result<SyncedLog, EngineError> {
        let row = |key| view.get(Keyspace::Meta, key);
        let at_open = match (row(KEY)?, row(KEY_WITHOUT_LEADER)?) {
            (Some(row), _) => {
                let [term, leader_member_id, index] = numbers(KEY, &row)?;
                Some(SyncedPosition { term, leader_member_id, index })
            }
            (None, Some(row)) => {
                let [term, index] = numbers(KEY_WITHOUT_LEADER, &row)?;
                Some(SyncedPosition { term, leader_member_id: 0, index })
            }
            (None, None) => None,
        };
        Ok(SyncedLog::since(at_open))
    }

    /// Starts from a known synced position.
    pub fn since(at_open: Option<SyncedPosition>) -> SyncedLog {
        SyncedLog { at_open, last: Mutex::new(at_open) }
    }

    /// The position up to which the log is currently known to be synced.
    pub fn last(&self) -> Option<SyncedPosition> {
        *self.last.lock()
    }

    /// The position that the log must reach at startup; `None` if unknown.
    pub fn at_open(&self) -> Option<SyncedPosition> {
        self.at_open
    }

    /// Records that the log is synced up to `position`, its last entry. Stored with the next flush.
    pub fn reach(&self, position: SyncedPosition) {
        *self.last.lock() = Some(position);
    }

    /// The row for the next flush to write.
    pub(super) fn change(&self) -> Option<Change> {
        let position = self.last()?;
        let value = [position.term, position.leader_member_id, position.index]
            .map(u64::to_be_bytes)
            .concat();
        Some(Change {
            keyspace: Keyspace::Meta,
            key: Bytes::from_static(KEY),
            value: Some(value.into()),
        })
    }
}

/// Decodes a row of exactly `N` numbers.
fn numbers<const N: usize>(key: &[u8], row: &[u8]) -> Result<[u64; N], EngineError> {
    let (numbers, rest) = row.as_chunks::<8>();
    <[[u8; 8]; N]>::try_from(numbers)
        .ok()
        .filter(|_| rest.is_empty())
        .map(|numbers| numbers.map(u64::from_be_bytes))
        .ok_or_else(|| {
            let key = String::from_utf8_lossy(key);
            EngineError::Corrupt(format!("meta row {key} has {} bytes, not {}", row.len(), 8 * N))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Durability, Engine};
    use crate::memory_engine::MemoryEngine;

    fn opened(key: &'static [u8], numbers: &[u64]) -> Option<SyncedPosition> {
        let engine = MemoryEngine::default();
        let value = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
        let key = Bytes::from_static(key);
        let change = Change { keyspace: Keyspace::Meta, key, value: Some(value) };
        engine.commit(&[change], Durability::Synced).unwrap();
        SyncedLog::open(&*engine.latest().unwrap()).unwrap().at_open()
    }

    /// Both the current record and the older one without a leader can be read.
    #[test]
    fn both_rows_are_read() {
        let position = SyncedPosition { term: 5, leader_member_id: 2, index: 13 };
        let noted = SyncedLog::since(Some(position)).change().unwrap();
        let numbers: Vec<u64> = noted
            .value
            .unwrap()
            .chunks(8)
            .map(|n| u64::from_be_bytes(n.try_into().unwrap()))
            .collect();
        assert_eq!(opened(KEY, &numbers), Some(position));
        assert_eq!(
            opened(KEY_WITHOUT_LEADER, &[5, 13]),
            Some(SyncedPosition { leader_member_id: 0, ..position })
        );
    }
}
