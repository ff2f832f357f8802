//! The undo file: a restore's whole plan with its values, and how far it has been executed. Only keys and offsets are kept in memory.
//!
//! A step is the write of one key. The file has a record for each step, then a seal that shows the
//! plan to be complete, then a mark for each change of a step's status. A step's guard is the
//! modification revision that its key must still have when it is written.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_files::OwnerOnly;
use quorate_proto::mvccpb::KeyValue;

use super::Plan;
use super::frame::{
    Frame, MAGIC, MAGIC_PAIRED, Mark, Record, Seal, Status, has_damaged_length, invalid,
};
use super::plan::Values;
use crate::{Error, LiveView, Progress, Result, Unit};

/// The records of a new file are written in pieces of this size.
const WRITE_BYTES: usize = 1 << 20;
/// The most that one call appends to a [`Mirror`].
const MIRROR_CHUNK_BYTES: u64 = 256 << 10;

/// A copy of an undo file on another host, for a process whose own disk is ephemeral.
pub trait Mirror: std::fmt::Debug + Send + Sync {
    /// Where the operator finds the copy.
    fn path(&self) -> &Path;

    /// Returns once the bytes are durable.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;
}

/// An open undo file. It is locked, so that only one process works on it.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: File,
    /// The length of the intact frames.
    length: u64,
    seal: Seal,
    is_undone: bool,
    /// See `Plan::is_paired`.
    is_paired: bool,
    steps: Vec<StepState>,
    /// The mirror, and the number of bytes that have been copied to it.
    mirror: Option<(Box<dyn Mirror>, u64)>,
}

#[derive(Debug)]
struct StepState {
    key: Bytes,
    /// For a key to create, a revision at which it was absent.
    absent_at: Option<i64>,
    /// Where the step's record is in the file.
    frame: Range<u64>,
    status: Status,
    /// The revision of the write. 0 unless the step is written.
    revision: i64,
}

impl Journal {
    /// Saves `plan` in a new file that only its owner can read, and syncs it. After an error, no file is left.
    pub async fn create(path: &Path, plan: &Plan, progress: &Progress) -> Result<Self> {
        let created =
            File::options().read(true).write(true).create_new(true).owner_only().open(path);
        let mut journal = created.and_then(|file| Self::lock(path, file)).map_err(failed(path))?;
        if let Err(error) = journal.fill(plan, progress).await {
            // The first error is the one to report. A file without a seal is rejected anyway.
            let _ = std::fs::remove_file(path);
            return Err(error);
        }
        Ok(journal)
    }

    async fn fill(&mut self, plan: &Plan, progress: &Progress) -> Result<()> {
        self.is_paired = plan.is_paired;
        self.append(if plan.is_paired { MAGIC_PAIRED } else { MAGIC })?;
        let mut frames = Vec::new();
        for (index, step) in plan.steps.iter().enumerate() {
            let record = record_of(plan, index).await?;
            let absent_at = record.absent_at();
            let start = self.length + frames.len() as u64;
            frames.extend(Frame { record: Some(record), ..Frame::default() }.to_bytes());
            self.add_step(step.key.clone(), absent_at, start..self.length + frames.len() as u64);
            if frames.len() >= WRITE_BYTES {
                self.append(&frames)?;
                frames.clear();
                progress.report(Unit::Keys, index as u64 + 1, plan.steps.len() as u64);
                // Nothing here waits, so this could not be cancelled otherwise.
                tokio::task::yield_now().await;
            }
        }
        self.append(&frames)?;
        self.seal = Seal { cluster_id: plan.target.cluster_id(), revision: plan.target.revision() };
        self.append(&Frame { seal: Some(self.seal), ..Frame::default() }.to_bytes())?;
        self.sync()?;
        // If this plan is an undo, the original restore must not be resumed.
        if let Values::Journal(original, _) = &plan.values {
            original.mark_undone()?;
        }
        let absolute = std::path::absolute(&self.path).map_err(failed(&self.path))?;
        quorate_files::sync_directory(absolute.parent().unwrap_or(&absolute))
            .map_err(failed(&self.path))
    }

    fn add_step(&mut self, key: Bytes, absent_at: Option<i64>, frame: Range<u64>) {
        self.steps.push(StepState { key, absent_at, frame, status: Status::Pending, revision: 0 });
    }

    pub fn open(path: &Path) -> Result<Self> {
        let open = || Self::lock(path, File::options().read(true).write(true).open(path)?)?.load();
        open().map_err(failed(path))
    }

    fn lock(path: &Path, file: File) -> io::Result<Self> {
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another process is using it"),
            TryLockError::Error(error) => error,
        })?;
        Ok(Self {
            path: path.to_owned(),
            file,
            length: 0,
            seal: Seal::default(),
            is_undone: false,
            is_paired: false,
            steps: Vec::new(),
            mirror: None,
        })
    }

    fn load(mut self) -> io::Result<Self> {
        let (size, mut input) =
            (self.file.metadata()?.len(), BufReader::new(self.file.try_clone()?));
        let mut magic = [0; MAGIC.len()];
        if input.read_exact(&mut magic).is_err() || (magic != MAGIC && magic != MAGIC_PAIRED) {
            return Err(invalid("it was not written by restore-keys, or by a newer release"));
        }
        self.is_paired = magic == MAGIC_PAIRED;
        self.length = MAGIC.len() as u64;
        while let Some((frame, length)) = Frame::read(&mut input, size - self.length)? {
            if let Some(record) = &frame.record {
                // A slice would keep the whole record in memory, including its values.
                let key = Bytes::copy_from_slice(&record.key);
                self.add_step(key, record.absent_at(), self.length..self.length + length);
            }
            self.seal = frame.seal.unwrap_or(self.seal);
            self.is_undone |= frame.undone;
            frame.mark.iter().try_for_each(|mark| self.apply(mark))?;
            self.length += length;
        }
        if self.seal == Seal::default() {
            return Err(invalid(
                "it is incomplete. Either it was truncated, or the restore stopped before its first write",
            ));
        }
        let mut tail = Vec::new();
        input.seek(SeekFrom::Start(self.length))?;
        input.read_to_end(&mut tail)?;
        if has_damaged_length(&tail) {
            return Err(invalid("it is damaged"));
        }
        self.file.set_len(self.length)?;
        Ok(self)
    }

    /// Copies the file to an empty `mirror`, now and before each batch of writes. The copy is then the undo file.
    pub fn mirror_to(&mut self, mirror: Box<dyn Mirror>) -> Result<()> {
        self.path = mirror.path().to_owned();
        self.mirror = Some((mirror, 0));
        self.sync()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether any step has, or may have, changed the cluster.
    pub fn has_written(&self) -> bool {
        (0..self.len()).any(|index| matches!(self.status(index), Status::Written | Status::InDoubt))
    }

    /// The number of steps that [`super::execute`] would still attempt.
    pub fn remaining(&self) -> usize {
        self.steps.iter().filter(|step| step.status.is_remaining()).count()
    }

    pub fn is_rename(&self) -> bool {
        self.is_paired
    }

    /// How many consecutive steps are written together or not at all.
    pub(super) fn group_size(&self) -> usize {
        if self.is_paired { 2 } else { 1 }
    }

    /// The steps that are written together with this one, including itself.
    pub(super) fn group_of(&self, index: usize) -> Range<usize> {
        let start = index - index % self.group_size();
        start..start + self.group_size()
    }

    pub(super) fn check_not_undone(&self) -> Result<()> {
        if self.is_undone { Err(Error::Undone) } else { Ok(()) }
    }

    /// Leaves `length` as it is: the undo's plan now owns this journal, so nothing else is appended to it.
    fn mark_undone(&self) -> Result<()> {
        let (mut file, frame) = (&self.file, Frame { undone: true, ..Frame::default() });
        let written =
            file.seek(SeekFrom::Start(self.length)).and_then(|_| file.write_all(&frame.to_bytes()));
        written.and_then(|()| file.sync_data()).map_err(failed(&self.path))
    }

    /// Checks that this is the plan's cluster. The revision guards are meaningless in another cluster or after a rollback.
    pub(super) fn check_cluster(&self, cluster: &LiveView) -> Result<()> {
        let (expected, found) = (self.seal.cluster_id, cluster.cluster_id());
        let reached =
            self.steps.iter().map(|step| step.revision).fold(self.seal.revision, i64::max);
        if found != expected {
            return Err(Error::OtherCluster { expected, found });
        }
        if cluster.revision() < reached {
            return Err(Error::RolledBack { from: reached, to: cluster.revision() });
        }
        Ok(())
    }

    pub(super) fn cluster_id(&self) -> u64 {
        self.seal.cluster_id
    }

    pub(super) fn len(&self) -> usize {
        self.steps.len()
    }

    pub(super) fn key(&self, index: usize) -> &Bytes {
        &self.steps[index].key
    }

    /// The steps that create a key, each with a revision at which the key was absent.
    pub(super) fn creations(&self) -> impl Iterator<Item = (usize, i64)> {
        self.steps.iter().enumerate().filter_map(|(index, step)| Some((index, step.absent_at?)))
    }

    pub(super) fn status(&self, index: usize) -> Status {
        self.steps[index].status
    }

    pub(super) fn written_at(&self, index: usize) -> Option<i64> {
        (self.status(index) == Status::Written).then_some(self.steps[index].revision)
    }

    pub(super) fn record(&self, index: usize) -> Result<Record> {
        let read = || {
            let Range { start, end } = self.steps[index].frame;
            let mut bytes = vec![0; (end - start) as usize];
            quorate_files::read_exact_at(&self.file, &mut bytes, start)?;
            let frame = Frame::read(&mut &bytes[..], end - start)?;
            frame.and_then(|(frame, _)| frame.record).ok_or_else(|| invalid("it is damaged"))
        };
        read().map_err(failed(&self.path))
    }

    /// Records the progress of steps, and of the rest of their groups. It is durable after the next [`Journal::sync`].
    pub(super) fn mark(&mut self, steps: &[usize], status: Status, revision: i64) -> Result<()> {
        let steps = steps.iter().flat_map(|index| self.group_of(*index));
        let steps = Vec::from_iter(steps.map(|index| index as u64).collect::<BTreeSet<_>>());
        let mark = Mark { steps, status: status.into(), revision };
        self.apply(&mark).map_err(failed(&self.path))?;
        self.append(&Frame { mark: Some(mark), ..Frame::default() }.to_bytes())
    }

    pub(super) fn sync(&mut self) -> Result<()> {
        self.file.sync_data().and_then(|()| self.update_mirror()).map_err(failed(&self.path))
    }

    fn update_mirror(&mut self) -> io::Result<()> {
        let Some((mirror, copied)) = &mut self.mirror else { return Ok(()) };
        while *copied < self.length {
            let mut chunk = vec![0; (self.length - *copied).min(MIRROR_CHUNK_BYTES) as usize];
            quorate_files::read_exact_at(&self.file, &mut chunk, *copied)?;
            mirror.append(&chunk)?;
            *copied += chunk.len() as u64;
        }
        Ok(())
    }

    fn apply(&mut self, mark: &Mark) -> io::Result<()> {
        let status =
            Status::try_from(mark.status).map_err(|_| invalid("a newer release wrote it"))?;
        for index in &mark.steps {
            let step =
                self.steps.get_mut(*index as usize).ok_or_else(|| invalid("it is damaged"))?;
            (step.status, step.revision) = (status, mark.revision);
        }
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let written =
            self.file.seek(SeekFrom::Start(self.length)).and_then(|_| self.file.write_all(bytes));
        written.map_err(failed(&self.path))?;
        self.length += bytes.len() as u64;
        Ok(())
    }
}

async fn record_of(plan: &Plan, index: usize) -> Result<Record> {
    let step = &plan.steps[index];
    let before = plan.old_pair(index)?;
    let value = plan.new_value(index).await?;
    let deleted_at = match (&plan.values, &step.wanted) {
        (Values::Journal(journal, indexes), Some(_)) => journal.written_at(indexes[index]),
        _ => None,
    };
    let lease = step.wanted.as_ref().map_or(0, |wanted| wanted.lease);
    let mod_revision = step.wanted.as_ref().map_or(0, |wanted| wanted.mod_revision);
    let after = value.map(|value| KeyValue { value, lease, mod_revision, ..KeyValue::default() });
    // When a deletion is undone, any write since that deletion is a conflict.
    let seen_at = deleted_at.unwrap_or(plan.target.revision());
    Ok(Record { key: step.key.clone(), before, after, seen_at })
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Journal { path: path.to_owned(), source }
}
