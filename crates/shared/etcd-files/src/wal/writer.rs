//! The single-threaded log writer: encodes records into a buffer, writes them in a batch, and syncs
//! on request.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use prost::Message;
use quorate_proto::{raftpb, walpb};

use super::entry::EntryParts;
use super::entry_reader::{EntryReader, SegmentTable};
use super::filler::{FILL_AHEAD, Filler, Job, WriteEnd};
use super::frame::{HEADER, Kind, Position, push_frame};
use super::preallocation::RecentSyncs;
use super::reader::Reader;
use super::repair::{remove_leftovers, sync_names, truncate_torn_tail, with_suffix, zero_after};
use super::replay::{EntryRef, Replay, resets_log};
use super::segment::{Segment, list_segments};
use crate::disk::{Disk, File};
use crate::error::{Error, Result};

/// Segment size in bytes, as in etcd (`wal.SegmentSizeBytes`).
pub const SEGMENT_BYTES: u64 = 64_000_000;
/// Buffer capacity retained between writes.
const BUFFER_KEPT: usize = 4 << 20;

/// How a log is written.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// A segment that has reached this many bytes is closed at the next sync.
    pub segment_bytes: u64,
    /// Preallocate space on a background thread. Useful for a server, but not for a tool that
    /// writes a few records and exits.
    pub prepare_ahead: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { segment_bytes: SEGMENT_BYTES, prepare_ahead: true }
    }
}

/// The writing end of a log.
#[derive(Debug)]
pub struct Writer {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: Options,
    metadata: Vec<u8>,
    hard_state: Option<raftpb::HardState>,
    /// All segments that exist, the current one last.
    segments: Vec<Segment>,
    table: Arc<SegmentTable>,
    file: Arc<dyn File>,
    /// Length of the complete frames in the current segment.
    offset: u64,
    /// A copy of `offset` that is shared with the filler.
    write_end: WriteEnd,
    /// The value of `offset` at the last sync.
    synced: u64,
    recent_syncs: RecentSyncs,
    /// The offset up to which preallocation was requested.
    preallocated_to: u64,
    filler: Option<Filler>,
    crc: u32,
    last_index: u64,
    buffer: Vec<u8>,
    /// Scratch space for the encoded fields before and after an entry's data. Other records use only `prefix`.
    prefix: Vec<u8>,
    suffix: Vec<u8>,
    is_poisoned: bool,
}

impl Writer {
    /// Creates a log in `dir`, which must not exist, though its parent must. It is built as
    /// `<dir>.tmp` and renamed atomically.
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: walpb::Metadata,
        options: Options,
    ) -> Result<Writer> {
        Writer::create_with(disk, dir, metadata, options, |_| {})
    }

    /// Like [`Writer::create`], with initial records from `fill` included atomically.
    pub fn create_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: walpb::Metadata,
        options: Options,
        fill: impl FnOnce(&mut Writer),
    ) -> Result<Writer> {
        if disk.exists(dir) {
            return Err(Error::Refused(format!("{} already exists", dir.display())));
        }
        let temporary = with_suffix(dir, ".tmp");
        disk.create_dir_all(&temporary).map_err(Error::io("create", &temporary))?;
        for left_over in disk.list(&temporary).map_err(Error::io("list", &temporary))? {
            disk.remove_file(&left_over).map_err(Error::io("remove", &left_over))?;
        }
        let building = Segment::new(&temporary, 0, 0);
        let file = disk.create(&building.path).map_err(Error::io("create", &building.path))?;
        file.set_len(options.segment_bytes).map_err(Error::io("allocate", &building.path))?;
        let segments = vec![Segment::new(dir, 0, 0)];
        let metadata = with_explicit_ids(metadata).encode_to_vec();
        let mut writer = Writer::assemble(disk, dir, options, metadata, segments, file);
        writer.push_header();
        writer.append_snapshot(&walpb::Snapshot::default());
        fill(&mut writer);
        writer.write_buffer()?;
        writer.file.sync_data().map_err(Error::io("sync", &building.path))?;
        let disk = &writer.disk;
        disk.sync_dir(&temporary).map_err(Error::io("sync", &temporary))?;
        disk.rename(&temporary, dir).map_err(Error::io("rename", &temporary))?;
        if let Some(parent) = dir.parent() {
            disk.sync_dir(parent).map_err(Error::io("sync", parent))?;
        }
        writer.start_filler();
        Ok(writer)
    }

    /// Opens and replays the log in `dir`, and repairs crash damage. A torn tail is copied to
    /// `<segment>.broken` and truncated, and everything after the last record is zeroed. A
    /// [`super::Hole`] is an error.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: Options) -> Result<(Writer, Replay)> {
        let mut reader = Reader::open(&disk, dir)?;
        let mut replay = Replay::read(&mut reader)?;
        let tail = reader.tail();
        let segments = list_segments(disk.as_ref(), dir)?;
        remove_leftovers(disk.as_ref(), dir)?;
        sync_names(disk.as_ref(), dir)?;
        let path = tail.segment.path.clone();
        let file = disk.open(&path).map_err(Error::io("open", &path))?;
        if tail.is_torn {
            replay.repair = Some(truncate_torn_tail(disk.as_ref(), dir, &tail, file.as_ref())?);
        }
        zero_after(file.as_ref(), &path, tail.offset)?;
        file.sync_data().map_err(Error::io("sync", &path))?;
        let metadata = with_explicit_ids(replay.metadata).encode_to_vec();
        let mut writer = Writer::assemble(disk, dir, options, metadata, segments, file);
        writer.crc = tail.crc;
        writer.last_index = replay.last_index();
        if replay.hard_state != raftpb::HardState::default() {
            writer.hard_state = Some(replay.hard_state);
        }
        writer.set_offset(tail.offset);
        if tail.offset == 0 {
            // A crash can leave a new segment renamed but empty.
            writer.push_header();
        }
        writer.start_filler();
        Ok((writer, replay))
    }

    fn assemble(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: Options,
        metadata: Vec<u8>,
        segments: Vec<Segment>,
        file: Arc<dyn File>,
    ) -> Writer {
        Writer {
            table: Arc::new(SegmentTable::new(&segments)),
            disk,
            dir: dir.to_owned(),
            options,
            metadata,
            hard_state: None,
            segments,
            file,
            offset: 0,
            write_end: WriteEnd::default(),
            synced: 0,
            recent_syncs: RecentSyncs::default(),
            preallocated_to: 0,
            filler: None,
            crc: 0,
            last_index: 0,
            buffer: Vec::new(),
            prefix: Vec::with_capacity(64),
            suffix: Vec::new(),
            is_poisoned: false,
        }
    }

    /// Buffers an entry; the result is valid for reading once [`Writer::write`] has returned.
    pub fn append(&mut self, entry: &EntryParts<'_>) -> EntryRef {
        entry.encode_around(&mut self.prefix, &mut self.suffix);
        let (start, previous_crc) = (self.buffer.len(), self.crc);
        let parts = [&self.prefix[..], entry.data, &self.suffix[..]];
        self.crc = push_frame(&mut self.buffer, Kind::Entry, self.crc, &parts);
        self.last_index = entry.index;
        EntryRef { term: entry.term, position: self.position(start, previous_crc) }
    }

    /// Buffers an entry in its wire form.
    pub fn append_entry(&mut self, entry: &raftpb::Entry) -> EntryRef {
        self.append(&EntryParts::from(entry))
    }

    /// Buffers a hard state, which ends a batch. If the batch contains an entry, it must be synced
    /// before anything else is written (see `hole`). A commit index change alone needs no sync.
    pub fn append_hard_state(&mut self, hard_state: &raftpb::HardState) {
        self.hard_state = Some(raftpb::HardState {
            term: Some(hard_state.term()),
            vote: Some(hard_state.vote()),
            commit: Some(hard_state.commit()),
            vote_committed: hard_state.vote_committed,
        });
        self.push_hard_state();
    }

    /// Buffers a snapshot record: the state up to `snapshot.index` is durable elsewhere.
    pub fn append_snapshot(&mut self, snapshot: &walpb::Snapshot) {
        let mut snapshot = snapshot.clone();
        snapshot.index = Some(snapshot.index());
        snapshot.term = Some(snapshot.term());
        self.last_index = match resets_log(&snapshot) {
            true => snapshot.index(),
            false => self.last_index.max(snapshot.index()),
        };
        self.prefix.clear();
        snapshot.encode(&mut self.prefix).expect("encoding into a Vec cannot fail");
        self.crc = push_frame(&mut self.buffer, Kind::Snapshot, self.crc, &[&self.prefix]);
    }

    /// Bytes appended and not yet written.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Writes the buffered records, without syncing. An error poisons the log.
    pub fn write(&mut self) -> Result<()> {
        self.poison_on_error(|writer| {
            writer.write_buffer()?;
            writer.preallocate();
            Ok(())
        })
    }

    /// Makes everything written durable and returns the sync's duration. Then closes the segment if
    /// it is full. An error poisons the log, because the state on disk is unknown.
    pub fn sync(&mut self) -> Result<Duration> {
        self.poison_on_error(|writer| {
            let start = Instant::now();
            writer.file.sync_data().map_err(Error::io("sync", &writer.current().path))?;
            let took = start.elapsed();
            writer.recent_syncs.record(writer.offset - writer.synced, took);
            writer.synced = writer.offset;
            if writer.offset >= writer.options.segment_bytes && writer.buffer.is_empty() {
                writer.cut()?;
            }
            Ok(took)
        })
    }

    /// Removes the segments whose entries all lie below `below_index`, oldest first, but leaves at
    /// least `keep` segments. Returns how many were removed.
    pub fn purge(&mut self, below_index: u64, keep: usize) -> Result<usize> {
        let mut removed = 0;
        // Freeing a segment's pages and blocks can take 100 ms, during which no write would be synced. That happens
        // when its last handle is closed, so the filler gets one.
        let mut handles = Vec::new();
        while self.segments.len() > keep.max(1) && self.segments[1].first_index <= below_index {
            let segment = self.segments.remove(0);
            if self.filler.is_some() {
                handles.extend(self.disk.open_read(&segment.path).ok());
            }
            self.table.remove(segment.sequence);
            self.disk.remove_file(&segment.path).map_err(Error::io("remove", &segment.path))?;
            removed += 1;
        }
        if removed > 0 {
            self.disk.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))?;
            if let Some(filler) = &self.filler {
                filler.close(handles);
            }
        }
        Ok(removed)
    }

    /// A reader of written entries, for other threads.
    pub fn entry_reader(&self) -> EntryReader {
        EntryReader::new(self.disk.clone(), self.table.clone())
    }

    /// All segments, with the current one last.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// Runs `operation` unless the log is poisoned, and poisons the log if it fails.
    fn poison_on_error<T>(
        &mut self,
        operation: impl FnOnce(&mut Writer) -> Result<T>,
    ) -> Result<T> {
        if self.is_poisoned {
            return Err(Error::Poisoned { path: self.dir.clone() });
        }
        let result = operation(self);
        self.is_poisoned = result.is_err();
        result
    }

    fn current(&self) -> &Segment {
        self.segments.last().expect("a log has at least one segment")
    }

    fn position(&self, start: usize, previous_crc: u32) -> Position {
        let fits = "segments are cut long before 4 GiB";
        Position {
            segment: u32::try_from(self.current().sequence).expect(fits),
            offset: u32::try_from(self.offset + start as u64).expect(fits),
            length: u32::try_from(self.buffer.len() - start).expect(fits),
            previous_crc,
        }
    }

    fn push_header(&mut self) {
        push_frame(&mut self.buffer, Kind::Crc, self.crc, &[]);
        self.crc = push_frame(&mut self.buffer, Kind::Metadata, self.crc, &[&self.metadata]);
        self.push_hard_state();
    }

    fn push_hard_state(&mut self) {
        if let Some(hard_state) = &self.hard_state {
            self.prefix.clear();
            hard_state.encode(&mut self.prefix).expect("encoding into a Vec cannot fail");
            self.crc = push_frame(&mut self.buffer, Kind::HardState, self.crc, &[&self.prefix]);
        }
    }

    /// Writes the buffer so that a concurrent reader sees all of it or none. The first length field
    /// makes the rest visible, so it is written last.
    fn write_buffer(&mut self) -> Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let path = &self.segments.last().expect("a log has at least one segment").path;
        let (first_length, rest) = self.buffer.split_at(HEADER);
        let mut end = self.write_end.lock().unwrap_or_else(PoisonError::into_inner);
        let put = |data, at| self.file.write_all_at(data, at).map_err(Error::io("write", path));
        put(rest, self.offset + HEADER as u64)?;
        put(first_length, self.offset)?;
        self.offset += self.buffer.len() as u64;
        *end = self.offset;
        drop(end);
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_KEPT);
        Ok(())
    }

    fn set_offset(&mut self, offset: u64) {
        self.offset = offset;
        self.synced = offset;
        self.preallocated_to = offset;
        *self.write_end.lock().unwrap_or_else(PoisonError::into_inner) = offset;
    }

    fn start_filler(&mut self) {
        if self.options.prepare_ahead {
            self.filler = Filler::start(self.disk.clone());
            self.preallocate();
        }
    }

    /// Keeps preallocated space ahead of the writer.
    fn preallocate(&mut self) {
        let Some(filler) = &self.filler else { return };
        let from = self.preallocated_to.max(self.offset);
        let to = (from + FILL_AHEAD).min(self.options.segment_bytes);
        if from < to && from < self.offset + FILL_AHEAD / 2 {
            let (path, write_end) = (self.current().path.clone(), self.write_end.clone());
            let how = self.recent_syncs.preallocation();
            if filler.request(Job { path, range: from..to, how, write_end }) {
                self.preallocated_to = to;
            }
        }
    }

    /// Truncates the current segment to its used length and switches to the next one.
    fn cut(&mut self) -> Result<()> {
        let path = self.current().path.clone();
        // Stop the filler from extending the closed segment.
        *self.write_end.lock().unwrap_or_else(PoisonError::into_inner) = u64::MAX;
        self.file.set_len(self.offset).map_err(Error::io("truncate", &path))?;
        self.file.sync_data().map_err(Error::io("sync", &path))?;
        let segment = Segment::new(&self.dir, self.current().sequence + 1, self.last_index + 1);
        // etcd alternates between the same two names.
        let temporary = self.dir.join(format!("{}.tmp", segment.sequence % 2));
        self.file = self.create_segment(&temporary)?;
        self.segments.push(segment.clone());
        self.table.insert(&segment);
        self.write_end = WriteEnd::default();
        self.set_offset(0);
        self.push_header();
        self.write_buffer()?;
        self.file.sync_data().map_err(Error::io("sync", &temporary))?;
        let disk = &self.disk;
        disk.rename(&temporary, &segment.path).map_err(Error::io("rename", &temporary))?;
        disk.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))
    }

    fn create_segment(&self, path: &Path) -> Result<Arc<dyn File>> {
        if self.disk.exists(path) {
            self.disk.remove_file(path).map_err(Error::io("remove", path))?;
        }
        let file = self.disk.create(path).map_err(Error::io("create", path))?;
        file.set_len(self.options.segment_bytes).map_err(Error::io("allocate", path))?;
        Ok(file)
    }
}

fn with_explicit_ids(metadata: walpb::Metadata) -> walpb::Metadata {
    walpb::Metadata { node_id: Some(metadata.node_id()), cluster_id: Some(metadata.cluster_id()) }
}
