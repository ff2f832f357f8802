//! Reads everything that a damaged log still holds, as runs of consecutive entries.
//!
//! Reading resumes after damage at the first record whose checksum can be verified. If no entry was
//! lost, the run continues. Otherwise a new one begins, which is useful only to a database that has
//! already applied the lost entries.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_proto::{raftpb, walpb};

use super::entry_reader::{EntryReader, SegmentTable};
use super::frame::{HEADER, Position, Record};
use super::reader::{Reader, Tail};
use super::replay::{Replay, may_be_of_restore};
use super::segment::Segment;
use super::writer::SEGMENT_BYTES;
use crate::disk::{Disk, OsDisk};
use crate::error::{Error, Result};
use crate::request::is_key_request;

/// No bound on the number of lost entries.
pub(super) const UNBOUNDED: u64 = u64::MAX;
/// A record's type has no checksum. A hard state that is misread as an entry has a member ID, or
/// zero, for its term.
const TERM_MAX: u64 = 1 << 40;
/// File systems lose the end of a file in blocks of this size.
const BLOCK: u64 = 4096;

/// Consecutive entries.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) replay: Replay,
    /// The damaged file that ends the run, and the most entries that the damage can hide.
    gap: Option<(PathBuf, u64)>,
}

/// What is left of a log.
#[derive(Clone, Debug)]
pub(crate) struct SalvagedLog {
    dir: PathBuf,
    /// The runs before `last`, oldest first.
    earlier: Vec<Run>,
    last: Run,
    pub(crate) entries: EntryReader,
    /// The first problem in each damaged file.
    pub(crate) damage: BTreeMap<PathBuf, String>,
    metadata: walpb::Metadata,
    hard_state: raftpb::HardState,
    /// The log may belong to a cluster that was restored from a snapshot.
    may_be_restored: bool,
    /// The indexes of all entries that may be something other than a put, delete or transaction.
    pub(crate) control_indexes: BTreeSet<u64>,
    /// Where the reading ended.
    pub(super) tail: Option<Tail>,
}

impl Run {
    fn new() -> Run {
        Run { replay: Replay { first_index: 1, is_purged: true, ..Replay::default() }, gap: None }
    }

    fn last_term(&self) -> u64 {
        self.replay.entries.last().map_or(0, |entry| entry.term)
    }

    /// Whether `entry` extends or overwrites this run. After damage, its predecessor must be
    /// committed or from the same term, or else a hidden entry may have overwritten it.
    fn is_continued_by(&self, entry: &raftpb::Entry) -> bool {
        let before = entry.index() - 1;
        let Some(previous) = self.replay.entry_ref(before) else {
            return self.replay.entries.is_empty() || before < self.replay.first_index;
        };
        self.gap.as_ref().is_none_or(|(_, n_hidden)| *n_hidden == 0)
            || previous.term == entry.term()
            || before <= self.replay.hard_state.commit()
    }
}

impl SalvagedLog {
    /// Fails only for errors that are not damage, such as a missing permission.
    pub(crate) fn read(dir: &Path) -> Result<SalvagedLog> {
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        let paths = match disk.list(dir).map_err(Error::io("list", dir)) {
            Err(error) if error.is_not_found() => Vec::new(),
            paths => paths?,
        };
        let mut segments: Vec<_> =
            paths.iter().filter_map(|path| Segment::from_path(path)).collect();
        segments.sort_by_key(|segment| segment.sequence);
        let mut log = SalvagedLog {
            dir: dir.to_owned(),
            earlier: Vec::new(),
            last: Run::new(),
            entries: EntryReader::new(disk.clone(), Arc::new(SegmentTable::new(&segments))),
            damage: BTreeMap::new(),
            metadata: walpb::Metadata::default(),
            hard_state: raftpb::HardState::default(),
            may_be_restored: false,
            control_indexes: BTreeSet::new(),
            tail: None,
        };
        if segments.is_empty() {
            log.add_damage(dir, "it has no segment (was --wal-dir set?)", UNBOUNDED);
        } else {
            let mut reader = Reader::of_segments(&disk, segments);
            log.read_records(&mut reader)?;
            log.tail = Some(reader.tail());
        }
        Ok(log)
    }

    /// Reads all segments. At each damaged spot, records the damage and resumes after it.
    fn read_records(&mut self, reader: &mut Reader) -> Result<()> {
        // The segment of the last readable record.
        let mut previous: Option<usize> = None;
        loop {
            let what = match reader.next_record() {
                Ok(Some((record, position))) => {
                    let current = reader.current();
                    let first_skipped = previous.map_or(0, |at| at + 1).min(current);
                    for empty in &reader.segments()[first_skipped..current] {
                        self.add_damage(&empty.path, "it has no readable record", UNBOUNDED);
                    }
                    previous = Some(current);
                    self.push(record, position, &reader.segments()[current].path);
                    continue;
                }
                Ok(None) if reader.tail().hole.is_none() => return self.check_end(&reader.tail()),
                Ok(None) => "a record is unreadable".to_owned(),
                Err(Error::Damaged { what, .. }) => what,
                Err(error) if error.is_data_loss() => error.to_string(),
                Err(error) => return Err(error),
            };
            let (Tail { segment, offset, .. }, current) = (reader.tail(), reader.current());
            let (n_hidden, is_start_intact) = reader.resume();
            match current.checked_sub(1).map(|before| &reader.segments()[before]) {
                // The checksums do not continue those of the segment before.
                Some(before) if is_start_intact && before.sequence + 1 == segment.sequence => {
                    self.add_damage(&before.path, "its end is missing", UNBOUNDED);
                }
                Some(_) if is_start_intact => {
                    let what =
                        format!("segment {:016x} is missing", segment.sequence.saturating_sub(1));
                    self.add_damage(&self.dir.clone(), &what, UNBOUNDED);
                }
                _ => self.add_damage(&segment.path, &format!("{what} (offset {offset})"), n_hidden),
            }
            if reader.is_done() {
                return Ok(());
            }
        }
    }

    /// Segments are preallocated, and a full one has a successor. So zeros follow the last record,
    /// except after etcd has repaired a torn write by truncating the file.
    fn check_end(&mut self, tail: &Tail) -> Result<()> {
        let path = &tail.segment.path;
        let length = std::fs::metadata(path).map_err(Error::io("stat", path))?.len();
        let has_no_room = length < tail.offset + HEADER as u64;
        if tail.offset == 0 {
            self.add_damage(path, "it has no readable record", UNBOUNDED);
        } else if length < SEGMENT_BYTES && (tail.is_torn || (has_no_room && length % BLOCK == 0)) {
            self.add_damage(path, &format!("it is truncated at {length} bytes"), UNBOUNDED);
        } else if length >= SEGMENT_BYTES && has_no_room {
            let what = format!("segment {:016x} is missing", tail.segment.sequence + 1);
            self.add_damage(&self.dir.clone(), &what, UNBOUNDED);
        }
        Ok(())
    }

    /// Records damage in `path` that can hide up to `n_hidden` entries after the current run.
    fn add_damage(&mut self, path: &Path, what: &str, n_hidden: u64) {
        self.damage.entry(path.to_owned()).or_insert_with(|| what.to_owned());
        // The damage may hide the snapshot record that a restore writes in term 1.
        self.may_be_restored |= self.earlier.is_empty() && self.last.last_term() <= 1;
        let (_, total) = self.last.gap.get_or_insert_with(|| (path.to_owned(), 0));
        *total = total.saturating_add(n_hidden);
    }

    fn push(&mut self, record: Record, position: Position, path: &Path) {
        match record {
            Record::Entry(entry)
                if entry.index() == 0 || !(1..TERM_MAX).contains(&entry.term()) =>
            {
                self.add_damage(path, "a record has the wrong type", 0);
            }
            Record::Entry(entry) => {
                if !is_key_request(&entry) {
                    self.control_indexes.insert(entry.index());
                }
                if !self.last.is_continued_by(&entry) {
                    if self.last.gap.is_none() {
                        self.add_damage(
                            path,
                            &format!("entries before {} are missing", entry.index()),
                            UNBOUNDED,
                        );
                    }
                    self.begin_run();
                }
                (self.last.gap, self.last.replay.hard_state) = (None, self.hard_state);
                if let Err(what) = self.last.replay.index_entry(&entry, position) {
                    self.add_damage(path, &what, UNBOUNDED);
                }
            }
            Record::HardState(hard_state) => {
                self.hard_state = hard_state;
                // A later leader may have committed entries that replaced those of this run.
                if self.last.gap.is_none() || hard_state.term() == self.last.last_term() {
                    self.last.replay.hard_state = hard_state;
                }
            }
            Record::Snapshot(snapshot) => {
                self.may_be_restored |= may_be_of_restore(&snapshot);
                if self.last.gap.is_some() && snapshot.index() > self.last.replay.last_index() {
                    self.begin_run();
                }
                self.last.replay.record_snapshot(snapshot);
            }
            Record::Metadata(metadata) => self.metadata = metadata,
            Record::Crc(_) => {}
        }
    }

    fn begin_run(&mut self) {
        let gap = self.last.gap.clone().map(|(path, _)| (path, UNBOUNDED));
        self.earlier.push(std::mem::replace(&mut self.last, Run { gap, ..Run::new() }));
    }

    /// The runs, oldest first.
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.earlier.iter().chain([&self.last])
    }

    /// The newest run that begins no later than the entry after `index`.
    fn run_after(&self, index: u64) -> Option<&Run> {
        self.runs().rev().find(|run| run.replay.first_index <= index.saturating_add(1))
    }

    /// Whether the log has every entry after `from`, up to `to`.
    pub(crate) fn covers(&self, from: u64, to: u64) -> bool {
        self.run_after(from).is_some_and(|run| run.replay.last_index() >= to.max(from))
    }

    /// Whether the log up to `to` is the cluster's whole history. The log of a restored cluster
    /// also begins with entry 1, but lacks the restored data.
    pub(crate) fn is_complete(&self, to: u64) -> bool {
        !self.may_be_restored && self.covers(0, to.max(1))
    }

    /// The log for a database that has applied `index`. It is empty if no run continues from there.
    pub(crate) fn replay_after(&self, index: u64) -> Replay {
        let empty = || Replay { first_index: index.saturating_add(1), ..Replay::default() };
        let mut replay = self.run_after(index).map_or_else(empty, |run| run.replay.clone());
        replay.metadata = self.metadata;
        replay.hard_state.commit = Some(replay.hard_state.commit().min(replay.last_index()));
        replay
    }

    /// Describes what a database that has applied `index` may lose.
    pub(crate) fn lost_after(&self, index: u64) -> Option<String> {
        let run = self.run_after(index);
        let run_end = run.map_or(0, |run| run.replay.last_index());
        // Entries up to `last` are recoverable. Entries up to `known` certainly existed.
        let last = run_end.max(index);
        let gap = run.and_then(|run| run.gap.as_ref());
        let maybe_written = run_end.saturating_add(gap.map_or(0, |(_, n_hidden)| *n_hidden));
        let known = self.last.replay.last_index().max(self.hard_state.commit());
        if run.is_some() && maybe_written == last && known <= last {
            return None;
        }
        let file = match gap.map(|(path, _)| path).or(self.damage.keys().next_back()) {
            Some(path) => format!("{} is damaged", path.display()),
            None => format!("the log in {} is incomplete", self.dir.display()),
        };
        Some(match known > last {
            true => format!("{file}: the writes in log entries {} to {known} are lost", last + 1),
            false => format!("{file}: any writes after log entry {last} are lost"),
        })
    }
}
