//! Reads a dead member's data directory: its database, and the log entries not yet applied to it.
//!
//! The database lags the log by up to 100 ms or 10,000 operations, so copying it alone loses
//! acknowledged writes. This module is read-only, and the caller applies the entries.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use quorate_proto::raftpb::{self, EntryType};

use super::layout::DataDir;
use crate::bbolt::Database;
use crate::disk::{Disk, OsDisk};
use crate::error::{Error, Result};
use crate::rescue::{Joined, prove};
use crate::rows::{bucket, meta};
use crate::wal::{EntryReader, EntryRef, Reader, Replay, SalvagedLog};

/// Entries that start in the same block of this size in a segment are read from disk together.
const BATCH_BYTES: u32 = 256 << 10;

/// What to do with log entries after the known commit index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TailPolicy {
    /// Skip them, because a leader may have overwritten them.
    CommittedOnly,
    /// Include them. With a single survivor, they may hold the last writes that the dead leader
    /// acknowledged.
    KeepTail,
}

/// A dead member's opened data directory.
#[derive(Debug)]
pub struct Survivor {
    data_dir: DataDir,
    database: Database,
    replay: Replay,
    entries: EntryReader,
    consistent_index: u64,
    /// The file and offset at which the log ends.
    end: (PathBuf, u64),
    is_sole_voter: OnceLock<bool>,
    has_whole_history: bool,
    /// [`SalvagedLog::control_indexes`], if they are known.
    control_indexes: Option<BTreeSet<u64>>,
}

impl Survivor {
    /// Opens the directory read-only. Fails if a server has it open, if the log does not provably
    /// continue the database, or if the parts read here are corrupt ([`Database::check`] checks the
    /// whole database). A log that has lost its end still opens; see [`Survivor::lost`].
    pub fn open(data_dir: &DataDir) -> Result<Survivor> {
        reject_running(data_dir)?;
        Survivor::open_locked(data_dir)
    }

    /// [`Survivor::open`] for an overview, never for an export. It reads only the newest key.
    pub fn open_outline(data_dir: &DataDir) -> Result<Survivor> {
        reject_running(data_dir)?;
        Survivor::read(data_dir, Joined::Outline)
    }

    /// [`Survivor::open`] for a caller that holds [`DataDir::lock`].
    pub fn open_locked(data_dir: &DataDir) -> Result<Survivor> {
        Survivor::read(data_dir, Joined::Own)
    }

    fn read(data_dir: &DataDir, joined: Joined) -> Result<Survivor> {
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        let wal = data_dir.wal();
        let mut reader = Reader::open(&disk, &wal)?;
        let replay = Replay::read_to_hole(&mut reader)?;
        let tail = reader.tail();
        let entries = EntryReader::open(&disk, &wal)?;
        let (database, consistent_index) = newest_database(data_dir, &replay)?;
        let mut survivor =
            Survivor::of_parts(data_dir, database, consistent_index, replay, entries);
        survivor.end = (tail.segment.path, tail.offset);
        match prove(&mut survivor, joined) {
            Err(Error::Refused(reason)) => Err(Error::Mismatch { path: wal, reason }),
            proof => proof.map(|()| survivor),
        }
    }

    /// The caller must [`prove`] the pair before it applies an entry.
    pub(crate) fn of_salvage(
        data_dir: &DataDir,
        database: Database,
        consistent_index: u64,
        replay: Replay,
        log: &SalvagedLog,
    ) -> Survivor {
        let survivor =
            Survivor::of_parts(data_dir, database, consistent_index, replay, log.entries.clone());
        Survivor {
            has_whole_history: survivor.has_whole_history && log.is_complete(consistent_index),
            control_indexes: Some(log.control_indexes.clone()),
            ..survivor
        }
    }

    fn of_parts(
        data_dir: &DataDir,
        database: Database,
        consistent_index: u64,
        replay: Replay,
        entries: EntryReader,
    ) -> Survivor {
        let (end, data_dir, is_sole_voter) =
            ((data_dir.wal(), 0), data_dir.clone(), OnceLock::new());
        Survivor {
            has_whole_history: replay.is_whole_history(),
            data_dir,
            database,
            replay,
            entries,
            consistent_index,
            end,
            is_sole_voter,
            control_indexes: None,
        }
    }

    /// Whether this member was the only voter through the end of its readable log, so that every
    /// entry was committed. The first call may read the whole log.
    fn is_sole_voter(&self) -> bool {
        *self.is_sole_voter.get_or_init(|| {
            let members = self.membership().map(|found| found.members).unwrap_or_default();
            let n_voters = members.values().filter(|member| !member.is_learner).count();
            let mut pending = self.range(self.consistent_index + 1, self.replay.last_index());
            n_voters == 1
                && pending
                    .all(|entry| entry.is_ok_and(|read| read.r#type() == EntryType::EntryNormal))
        })
    }

    /// Whether the log has every entry that led to the database.
    pub(crate) fn has_whole_history(&self) -> bool {
        self.has_whole_history && self.consistent_index <= self.replay.last_index()
    }

    pub(crate) fn set_consistent_index(&mut self, index: u64) {
        self.consistent_index = index;
    }

    /// Makes the log an empty one that follows the database.
    pub(crate) fn discard_entries(&mut self) {
        self.replay.entries.clear();
        self.replay.first_index = self.consistent_index + 1;
        self.has_whole_history = false;
    }

    /// Records that the entries up to `index` are committed, as far as the log has them.
    pub(crate) fn raise_commit_index(&mut self, index: u64) {
        let known = self.replay.hard_state.commit();
        self.replay.hard_state.commit = Some(known.max(index.min(self.replay.last_index())));
    }

    /// The database as of its last flush.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// The log's identity, hard state and entry positions.
    pub fn replay(&self) -> &Replay {
        &self.replay
    }

    /// Returns an error if the log has lost entries that were synced or even applied. The remaining
    /// entries are readable, but no member may start from this directory, because it would have
    /// forgotten votes and writes that it acknowledged.
    pub fn lost(&self) -> Option<Error> {
        if let Some(hole) = &self.replay.hole {
            return Some(hole.error());
        }
        let last = self.replay.last_index();
        (self.consistent_index > last).then(|| {
            let what = format!(
                "the log ends at entry {last}, but the database has applied up to entry {}; the \
                 entries in between, and possibly later ones, are lost",
                self.consistent_index
            );
            Error::damaged(&self.end.0, self.end.1, what)
        })
    }

    /// Index of the last entry applied to the database.
    pub fn consistent_index(&self) -> u64 {
        self.consistent_index
    }

    /// Highest index known to be committed.
    pub fn commit_index(&self) -> u64 {
        let known = self.replay.hard_state.commit().max(self.consistent_index);
        let last = self.replay.last_index();
        if known < last && self.is_sole_voter() { last } else { known }
    }

    /// Term and index of the last entry in the log or the database. An unknown term is 0.
    pub fn log_end(&self) -> (u64, u64) {
        let index = self.replay.last_index().max(self.consistent_index);
        let term = self.replay.entry_ref(index).map(|entry| entry.term);
        (term.unwrap_or_else(|| self.term().unwrap_or_default()), index)
    }

    /// Number of entries after the commit index.
    pub fn tail_len(&self) -> u64 {
        self.replay.last_index().saturating_sub(self.commit_index())
    }

    /// Lazily reads the entries that are not in the database yet, in order.
    pub fn pending(&self, policy: TailPolicy) -> impl Iterator<Item = Result<raftpb::Entry>> + '_ {
        let last = match policy {
            TailPolicy::CommittedOnly => self.commit_index().min(self.replay.last_index()),
            TailPolicy::KeepTail => self.replay.last_index(),
        };
        self.range(self.consistent_index + 1, last)
    }

    /// The entries after the commit index, which [`TailPolicy::KeepTail`] would add.
    pub fn tail(&self) -> impl Iterator<Item = Result<raftpb::Entry>> + '_ {
        self.range(self.commit_index() + 1, self.replay.last_index())
    }

    pub fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }

    /// Term of the last entry applied to the database, or 0 if there is none.
    pub fn term(&self) -> Result<u64> {
        let index = self.consistent_index;
        if let Some(entry) = self.replay.entry_ref(index) {
            return Ok(entry.term);
        }
        // The log starts after that entry, so look for a snapshot record at its index. Try this
        // before the database's term row, which etcd 3.4 does not write.
        let recorded = self.replay.snapshots.iter().rev().find(|s| s.index() == index);
        if let Some(snapshot) = recorded {
            return Ok(snapshot.term());
        }
        let row = match self.database.bucket(bucket::META)? {
            Some(rows) => rows.get(meta::TERM)?,
            None => None,
        };
        match row.and_then(|value| meta::decode_number(&value)) {
            Some(term) => Ok(term),
            None if index == 0 => Ok(0),
            None => {
                let what =
                    format!("the term of entry {index} is in neither the log nor the database");
                Err(Error::unsupported(self.database.path(), what))
            }
        }
    }

    /// Entries of indexes `first..=last`.
    pub(crate) fn range(
        &self,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = Result<raftpb::Entry>> + '_ {
        self.range_of(&self.replay, first, last)
    }

    /// Like [`Survivor::range`], for any part of this member's log.
    fn range_of<'a>(
        &'a self,
        replay: &'a Replay,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = Result<raftpb::Entry>> + 'a {
        let base = replay.first_index;
        let slot = |index: u64| (index.saturating_sub(base) as usize).min(replay.entries.len());
        let refs: &[EntryRef] = match first <= last {
            true => &replay.entries[slot(first)..slot(last + 1)],
            false => &[],
        };
        let block_of =
            |entry: &EntryRef| (entry.position.segment, entry.position.offset / BATCH_BYTES);
        refs.chunk_by(move |a, b| block_of(a) == block_of(b)).flat_map(|run| {
            match self.entries.read_run(run) {
                Ok(entries) => entries.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            }
        })
    }

    /// Like [`Survivor::range_of`], but may skip puts, deletes and transactions, which are most of a log.
    pub(crate) fn control_entries<'a>(
        &'a self,
        replay: &'a Replay,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = Result<raftpb::Entry>> + 'a {
        let known = self.control_indexes.iter().flat_map(move |indexes| indexes.range(first..));
        let known = known.take_while(move |index| **index <= last).map(|index| (*index, *index));
        let all = self.control_indexes.is_none().then_some((first, last));
        known.chain(all).flat_map(move |(first, last)| self.range_of(replay, first, last))
    }
}

fn reject_running(data_dir: &DataDir) -> Result<()> {
    if data_dir.is_idle()? {
        return Ok(());
    }
    let advice = "stop the server that has this data directory open";
    Err(Error::InUse { path: data_dir.root().to_owned(), advice })
}

/// Opens the database, or a newer one that was received from the leader but not yet moved into
/// place.
fn newest_database(data_dir: &DataDir, replay: &Replay) -> Result<(Database, u64)> {
    let database = Database::open(&data_dir.database())?;
    let index = consistent_index(&database)?;
    let received = replay.last_snapshot().map_or(0, |snapshot| snapshot.index());
    let path: PathBuf = data_dir.received_database(received);
    if received > index && path.exists() {
        let database = Database::open(&path)?;
        let index = consistent_index(&database)?.max(received);
        return Ok((database, index));
    }
    Ok((database, index))
}

pub(crate) fn consistent_index(database: &Database) -> Result<u64> {
    let row = match database.bucket(bucket::META)? {
        Some(rows) => rows.get(meta::CONSISTENT_INDEX)?,
        None => None,
    };
    // A database that was never flushed has applied no entries.
    let Some(value) = row else { return Ok(0) };
    let wrong = || Error::unsupported(database.path(), "consistent_index is not eight bytes");
    meta::decode_number(&value).ok_or_else(wrong)
}
