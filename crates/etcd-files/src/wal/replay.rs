//! Folds the records of a log into what a restarting member needs: identity, hard state, snapshots, and where each
//! entry is. Entries themselves stay on disk until asked for, so a log of any size is replayed in little memory.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_proto::{raftpb, walpb};

use super::hole::Hole;
use super::frame::{Position, Record};
use super::reader::Reader;
use crate::error::{Error, Result};

/// Term and place of one entry; its index follows from its place in [`Replay::entries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRef {
    /// Term of the entry.
    pub term: u64,
    /// Where its record is.
    pub position: Position,
}

/// What was done to a torn tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The segment that was cut.
    pub path: PathBuf,
    /// Its length now, in bytes.
    pub offset: u64,
    /// Copy of the segment as it was.
    pub broken: PathBuf,
}

/// A log, folded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replay {
    /// Whose log it is.
    pub metadata: walpb::Metadata,
    /// The last hard state; default where none was written.
    pub hard_state: raftpb::HardState,
    /// Snapshot records in the order written, the first being {0, 0} unless old segments were purged. One above
    /// `hard_state.commit` is not valid.
    pub snapshots: Vec<walpb::Snapshot>,
    /// Index of `entries[0]`, or of the next entry where there is none.
    pub first_index: u64,
    /// The entries in force, without gaps.
    pub entries: Vec<EntryRef>,
    /// Index of the last entry of every term and leader that was ever written to what is left of the log, cut off since or
    /// not. Snapshot records count as the entry that they name. Entries of etcd's name no leader, which is then 0.
    pub written: BTreeMap<(u64, u64), u64>,
    /// Old segments are gone, so the log does not begin with entry 1.
    pub is_purged: bool,
    /// Set when a torn tail was repaired on opening.
    pub repair: Option<Repair>,
    /// Where records were lost that had been synced; only [`Replay::read_to_hole`] returns with one.
    pub hole: Option<Hole>,
}

impl Replay {
    /// Reads a whole log without changing it. A torn tail ends it quietly, as a restart would; a [`Hole`] is refused.
    pub fn read(reader: &mut Reader) -> Result<Replay> {
        let replay = Replay::read_to_hole(reader)?;
        match &replay.hole {
            Some(hole) => Err(hole.error()),
            None => Ok(replay),
        }
    }

    /// [`Replay::read`] for whoever wants what is left of a log whatever has happened to it.
    pub fn read_to_hole(reader: &mut Reader) -> Result<Replay> {
        let mut replay = Replay { first_index: 1, ..Replay::default() };
        replay.is_purged = reader.segments()[0].sequence != 0;
        let mut has_metadata = false;
        while let Some((record, position)) = reader.next_record()? {
            match record {
                Record::Entry(entry) => {
                    let tail = reader.tail();
                    replay.place(&entry, position).map_err(|what| {
                        Error::damaged(&tail.segment.path, u64::from(position.offset), what)
                    })?;
                }
                Record::HardState(hard_state) => replay.hard_state = hard_state,
                Record::Snapshot(snapshot) => replay.note_snapshot(snapshot),
                Record::Metadata(metadata) => {
                    has_metadata = true;
                    replay.metadata = metadata;
                }
                Record::Crc(_) => {}
            }
        }
        if !has_metadata {
            let path = reader.segments()[0].path.clone();
            return Err(Error::damaged(&path, 0, "the log does not say whose it is (no metadata)"));
        }
        replay.hole = reader.tail().hole;
        Ok(replay)
    }

    /// Index of the last entry in force; `first_index - 1` where there is none.
    pub fn last_index(&self) -> u64 {
        self.first_index - 1 + self.entries.len() as u64
    }

    /// The entry at `index`, where the log has it.
    pub fn entry_ref(&self, index: u64) -> Option<&EntryRef> {
        self.entries.get(usize::try_from(index.checked_sub(self.first_index)?).ok()?)
    }

    /// The newest snapshot record that is valid: not above the commit index.
    pub fn last_snapshot(&self) -> Option<&walpb::Snapshot> {
        let commit = self.hard_state.commit();
        self.snapshots.iter().rev().find(|snapshot| snapshot.index() <= commit)
    }

    fn place(&mut self, entry: &raftpb::Entry, position: Position) -> Result<(), String> {
        let index = entry.index();
        if index == 0 {
            return Err("an entry with index 0".to_owned());
        }
        // Where old segments were purged the first entry seen may have any index; an entry may also replace all that
        // this log still has.
        if index < self.first_index || (self.is_purged && self.entries.is_empty()) {
            self.entries.clear();
            self.first_index = index;
        }
        if index - 1 > self.last_index() {
            return Err(format!("entry {index} follows entry {}", self.last_index()));
        }
        self.entries.truncate((index - self.first_index) as usize);
        self.entries.push(EntryRef { term: entry.term(), position });
        self.note_written(entry.term(), entry.leader_member_id(), index);
        Ok(())
    }

    /// Takes in a snapshot record that stands behind everything read so far.
    pub fn note_snapshot(&mut self, snapshot: walpb::Snapshot) {
        if self.is_replaced_by(&snapshot) {
            self.entries.clear();
            self.first_index = snapshot.index() + 1;
        }
        self.note_written(snapshot.term(), snapshot.leader_member_id(), snapshot.index());
        self.snapshots.push(snapshot);
    }

    fn note_written(&mut self, term: u64, leader_member_id: u64, index: u64) {
        let last = self.written.entry((term, leader_member_id)).or_default();
        *last = index.max(*last);
    }

    /// Whether the state came from the leader, so that no entry before the record counts any more: neither those it
    /// covers, which may be others than the leader's, nor a tail behind them that was never committed.
    fn is_replaced_by(&self, snapshot: &walpb::Snapshot) -> bool {
        match self.entry_ref(snapshot.index()) {
            Some(entry) => entry.term != snapshot.term() || starts_log_anew(snapshot),
            None => snapshot.index() > self.last_index(),
        }
    }
}

/// Whether a record says by its form that the log begins anew behind it. This server writes one without a membership
/// where it has installed a snapshot beyond the end of its log; the records of its own state carry the membership, and
/// etcd's name no leader.
pub(super) fn starts_log_anew(snapshot: &walpb::Snapshot) -> bool {
    snapshot.leader_member_id.is_some() && snapshot.conf_state.is_none()
}
