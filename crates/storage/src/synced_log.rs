//! How far the write-ahead log was known to be on disk when the state was flushed. It lies with the state, so that a log
//! that has lost its end is not taken for one that was never longer. Not the log itself, of which this crate knows nothing.

use super::engine::{Change, EngineView};
use super::{EngineError, Keyspace};
use bytes::Bytes;
use parking_lot::Mutex;

const KEY: &[u8] = b"quorate_log_end";
/// What wrote no leader noted the same under this key: term and index.
const KEY_WITHOUT_LEADER: &[u8] = b"quorate_log_synced";

/// An entry of the log. One term can have several leaders, the later one with the greater id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPlace {
    /// The term of the leader that proposed it.
    pub term: u64,
    /// That leader; 0 where it is not known.
    pub leader_member_id: u64,
    /// Its index.
    pub index: u64,
}

impl LogPlace {
    /// Whether `other` was written to the same log at the same time or later: behind it, or by a later leader, who may have
    /// cut the log before.
    pub fn is_reached_by(&self, other: &LogPlace) -> bool {
        let leader = |place: &LogPlace| match self.leader_member_id {
            0 => (place.term, 0),
            _ => (place.term, place.leader_member_id),
        };
        (leader(other), other.index) >= (leader(self), self.index)
    }
}

/// See the module.
#[derive(Debug, Default)]
pub struct SyncedLog {
    at_open: Option<LogPlace>,
    last: Mutex<Option<LogPlace>>,
}

impl SyncedLog {
    /// Reads what was noted.
    pub(super) fn open(view: &dyn EngineView) -> Result<SyncedLog, EngineError> {
        let row = |key| view.get(Keyspace::Meta, key);
        let at_open = match (row(KEY)?, row(KEY_WITHOUT_LEADER)?) {
            (Some(row), _) => {
                let [term, leader_member_id, index] = numbers(KEY, &row)?;
                Some(LogPlace { term, leader_member_id, index })
            }
            (None, Some(row)) => {
                let [term, index] = numbers(KEY_WITHOUT_LEADER, &row)?;
                Some(LogPlace { term, leader_member_id: 0, index })
            }
            (None, None) => None,
        };
        Ok(SyncedLog::since(at_open))
    }

    /// As one finds it who knows that the log was on disk up to there.
    pub fn since(at_open: Option<LogPlace>) -> SyncedLog {
        SyncedLog { at_open, last: Mutex::new(at_open) }
    }

    /// The place up to which the log is known to be on disk now.
    pub fn last(&self) -> Option<LogPlace> {
        *self.last.lock()
    }

    /// The place up to which the log must be there; none where nothing is known.
    pub fn at_open(&self) -> Option<LogPlace> {
        self.at_open
    }

    /// Notes that the log is on disk up to this place, its end. Written with the next flush.
    pub fn reach(&self, place: LogPlace) {
        *self.last.lock() = Some(place);
    }

    /// What the next flush notes.
    pub(super) fn change(&self) -> Option<Change> {
        let place = self.last()?;
        let value =
            [place.term, place.leader_member_id, place.index].map(u64::to_be_bytes).concat();
        Some(Change {
            keyspace: Keyspace::Meta,
            key: Bytes::from_static(KEY),
            value: Some(value.into()),
        })
    }
}

/// The numbers of a row, as many as it has to have.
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

    fn opened(key: &'static [u8], numbers: &[u64]) -> Option<LogPlace> {
        let engine = MemoryEngine::default();
        let value = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
        let key = Bytes::from_static(key);
        let change = Change { keyspace: Keyspace::Meta, key, value: Some(value) };
        engine.commit(&[change], Durability::Synced).unwrap();
        SyncedLog::open(&*engine.latest().unwrap()).unwrap().at_open()
    }

    /// What is noted is read again, and so is what was noted without the leader.
    #[test]
    fn both_rows_are_read() {
        let place = LogPlace { term: 5, leader_member_id: 2, index: 13 };
        let noted = SyncedLog::since(Some(place)).change().unwrap();
        let numbers: Vec<u64> = noted
            .value
            .unwrap()
            .chunks(8)
            .map(|n| u64::from_be_bytes(n.try_into().unwrap()))
            .collect();
        assert_eq!(opened(KEY, &numbers), Some(place));
        assert_eq!(
            opened(KEY_WITHOUT_LEADER, &[5, 13]),
            Some(LogPlace { leader_member_id: 0, ..place })
        );
    }
}
