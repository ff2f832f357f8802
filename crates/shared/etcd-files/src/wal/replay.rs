//! Replays a log into what a restarting member needs: identity, hard state, snapshots and entry
//! positions. Entry data stays on disk, so even a large log needs little memory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use quorate_proto::{raftpb, walpb};

use super::frame::{Position, Record};
use super::hole::Hole;
use super::reader::Reader;
use crate::error::{Error, Result};

/// An entry's term and position. Its index follows from its slot in [`Replay::entries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRef {
    pub term: u64,
    pub position: Position,
}

/// The repair applied to a torn tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The truncated segment.
    pub path: PathBuf,
    /// Its length now, in bytes.
    pub offset: u64,
    /// A copy of the segment before the repair.
    pub broken: PathBuf,
}

/// The state recovered from a log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replay {
    /// The member and cluster IDs.
    pub metadata: walpb::Metadata,
    /// The last hard state, or the default if none was written.
    pub hard_state: raftpb::HardState,
    /// Snapshot records in the order written. The first is {0, 0}, unless old segments were purged. A record whose
    /// index is above `hard_state.commit` is not valid.
    pub snapshots: Vec<walpb::Snapshot>,
    /// Index of `entries[0]`, or of the next entry if there are none.
    pub first_index: u64,
    /// The entries that were not overwritten, without gaps.
    pub entries: Vec<EntryRef>,
    /// For each (term, leader), the highest index ever written to the remaining segments, even if
    /// it was later truncated. A snapshot record counts as the entry at its index. etcd's entries
    /// have leader 0.
    pub written: BTreeMap<(u64, u64), u64>,
    /// The indexes of the entries that later ones have replaced, in the order of that.
    pub overwritten: Vec<Range<u64>>,
    /// Old segments are gone, so the log does not begin with entry 1.
    pub is_purged: bool,
    /// Set when a torn tail was repaired on opening.
    pub repair: Option<Repair>,
    /// Where synced records were lost. Only [`Replay::read_to_hole`] sets this.
    pub hole: Option<Hole>,
}

impl Replay {
    /// Reads a whole log without modifying it. A torn tail is ignored, as on restart; a [`Hole`] is
    /// an error.
    pub fn read(reader: &mut Reader) -> Result<Replay> {
        let replay = Replay::read_to_hole(reader)?;
        match &replay.hole {
            Some(hole) => Err(hole.error()),
            None => Ok(replay),
        }
    }

    /// Like [`Replay::read`], but stops at a hole instead of failing.
    pub fn read_to_hole(reader: &mut Reader) -> Result<Replay> {
        let mut replay = Replay { first_index: 1, ..Replay::default() };
        replay.is_purged = reader.segments()[0].sequence != 0;
        let mut has_metadata = false;
        while let Some((record, position)) = reader.next_record()? {
            match record {
                Record::Entry(entry) => {
                    let tail = reader.tail();
                    replay.index_entry(&entry, position).map_err(|what| {
                        Error::damaged(&tail.segment.path, u64::from(position.offset), what)
                    })?;
                }
                Record::HardState(hard_state) => replay.hard_state = hard_state,
                Record::Snapshot(snapshot) => replay.record_snapshot(snapshot),
                Record::Metadata(metadata) => {
                    has_metadata = true;
                    replay.metadata = metadata;
                }
                Record::Crc(_) => {}
            }
        }
        if !has_metadata {
            let path = reader.segments()[0].path.clone();
            return Err(Error::damaged(&path, 0, "the log has no metadata record"));
        }
        replay.hole = reader.tail().hole;
        Ok(replay)
    }

    /// Index of the last entry, or `first_index - 1` if there are none.
    pub fn last_index(&self) -> u64 {
        self.first_index - 1 + self.entries.len() as u64
    }

    /// The entry at `index`, if the log has it.
    pub fn entry_ref(&self, index: u64) -> Option<&EntryRef> {
        self.entries.get(usize::try_from(index.checked_sub(self.first_index)?).ok()?)
    }

    /// The newest snapshot record that is valid: not above the commit index.
    pub fn last_snapshot(&self) -> Option<&walpb::Snapshot> {
        let commit = self.hard_state.commit();
        self.snapshots.iter().rev().find(|snapshot| snapshot.index() <= commit)
    }

    /// The snapshot record with which a restore may have begun the log.
    pub(crate) fn restore_record(&self) -> Option<&walpb::Snapshot> {
        self.snapshots.iter().find(|record| may_be_of_restore(record))
    }

    /// Whether the entries are all that the cluster has ever applied. The log of a restored cluster
    /// also begins with entry 1, but lacks the restored data.
    pub fn is_whole_history(&self) -> bool {
        let has_first_entry = self.entry_ref(1).is_some();
        has_first_entry && self.hole.is_none() && self.restore_record().is_none()
    }

    pub(super) fn index_entry(
        &mut self,
        entry: &raftpb::Entry,
        position: Position,
    ) -> Result<(), String> {
        let index = entry.index();
        if index == 0 {
            return Err("an entry with index 0".to_owned());
        }
        // After a purge, the first entry may have any index. An entry may also overwrite the entire
        // remaining log.
        if index < self.first_index || (self.is_purged && self.entries.is_empty()) {
            self.entries.clear();
            self.first_index = index;
        }
        if index - 1 > self.last_index() {
            return Err(format!("entry {index} follows entry {}", self.last_index()));
        }
        if index <= self.last_index() {
            self.overwritten.push(index..self.last_index() + 1);
        }
        self.entries.truncate((index - self.first_index) as usize);
        self.entries.push(EntryRef { term: entry.term(), position });
        self.record_written(entry.term(), entry.leader_member_id(), index);
        Ok(())
    }

    /// Applies a snapshot record that follows everything read so far.
    pub fn record_snapshot(&mut self, snapshot: walpb::Snapshot) {
        if self.is_replaced_by(&snapshot) {
            self.entries.clear();
            self.first_index = snapshot.index() + 1;
        }
        self.record_written(snapshot.term(), snapshot.leader_member_id(), snapshot.index());
        self.snapshots.push(snapshot);
    }

    fn record_written(&mut self, term: u64, leader_member_id: u64, index: u64) {
        let last = self.written.entry((term, leader_member_id)).or_default();
        *last = index.max(*last);
    }

    /// Whether the snapshot came from the leader and invalidates all entries read so far. In that case, the
    /// entries up to the snapshot's index may differ from the leader's, and the entries after it were never
    /// committed.
    fn is_replaced_by(&self, snapshot: &walpb::Snapshot) -> bool {
        match self.entry_ref(snapshot.index()) {
            Some(entry) => entry.term != snapshot.term() || resets_log(snapshot),
            None => snapshot.index() > self.last_index(),
        }
    }
}

pub(super) fn may_be_of_restore(record: &walpb::Snapshot) -> bool {
    record.index() > 0 && record.term() <= 1
}

/// Whether a snapshot record marks a log reset. After installing a snapshot beyond the end of its log, Quorate
/// writes a record that has a leader ID but no membership. No other record looks like that: Quorate's local
/// snapshots include the membership, and etcd's records have no leader ID.
pub(super) fn resets_log(snapshot: &walpb::Snapshot) -> bool {
    snapshot.leader_member_id.is_some() && snapshot.conf_state.is_none()
}
