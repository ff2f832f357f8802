//! The recovery journal: one JSON line per event, synced before the next action. An interrupted recovery resumes after the last
//! verified step.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_advice::Tip;
use quorate_backup::error::BackupError;
use quorate_files::OwnerOnly;
use quorate_files::durable::sync_parent;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{RecoveryError, Result};
use crate::in_pods::upgrade_request;
use crate::member::MemberTarget;
use crate::request::{Mode, RecoverRequest};

/// The format version that is written, and the newest that is read.
const FORMAT_VERSION: u32 = 4;

/// The steps' names are stored, so they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepId {
    Fetch,
    ReadFile,
    /// Checks that the old cluster cannot serve writes.
    Fence,
    StopKubernetes,
    Stop,
    /// Exports the survivor's data as a snapshot.
    Rescue,
    /// Exports the data that a rollback replaces.
    SaveState,
    Compare,
    PrepareSnapshot,
    Edit,
    SetAside,
    Restore,
    AddLearner,
    StartFirst,
    Confirm,
    StartKubernetes,
    /// Checks that the old cluster has not come back.
    OldMembers,
    /// Uploads the survivor's snapshot to the store.
    Keep,
    Backup,
    /// Not a step: marks the end of an in-place recovery.
    Finish,
    /// Not a step: marks the rollback of an in-place recovery.
    Rollback,
    /// `join-NAME` or `remove-ID`.
    #[serde(untagged)]
    OfMember(String),
}

impl StepId {
    pub fn join(name: &str) -> Self {
        Self::OfMember(format!("join-{name}"))
    }
}

impl fmt::Display for StepId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// How far a recovery has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Nothing outside the work directory has changed.
    Preparing,
    /// Members have been stopped, or a data directory has been written.
    Restoring,
    /// The recovered cluster has started, and may have writes that a rollback would discard.
    Serving,
    Finished,
    RollingBack,
    RolledBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// The action was started, and its outcome is unknown.
    Begun,
    /// The action is complete and verified.
    Checked,
    /// The step failed without a lasting effect.
    Failed,
    Undone,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "snake_case")]
enum Line {
    Header { format_version: u32, at: Timestamp, request: Box<RecoverRequest> },
    Event { at: Timestamp, step: StepId, progress: Progress, detail: String },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepRecord {
    id: StepId,
    pub progress: Progress,
    /// When the last attempt started.
    pub started_at: Timestamp,
    /// When the last event was recorded.
    pub ended_at: Timestamp,
    pub n_tries: u32,
    pub detail: String,
}

#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: File,
    request: RecoverRequest,
    started_at: Timestamp,
    steps: Vec<StepRecord>,
}

impl Journal {
    /// Creates a journal, or opens the existing one for the same request.
    ///
    /// # Errors
    /// [`RecoveryError::Refused`] if the existing journal belongs to another request.
    pub fn open(path: &Path, request: &RecoverRequest) -> Result<Self> {
        if path.exists() {
            match Self::read(path)? {
                Some(mut journal) if journal.allows(request) => {
                    journal.check_members(request)?;
                    journal.lock()?;
                    if journal.request != *request {
                        journal.request = request.clone();
                        journal.append_header()?;
                    }
                    return Ok(journal);
                }
                Some(_) => {
                    return Err(RecoveryError::refused(
                        format!("{} belongs to a recovery with other flags", path.display()),
                        "Repeat the same source, members and --data-dir to resume it, add --undo to roll it back, or use another --work-dir.",
                    ));
                }
                // Interrupted before the header was written, so nothing was done.
                None => std::fs::remove_file(path).map_err(RecoveryError::io("remove", path))?,
            }
        }
        let mut options = OpenOptions::new();
        let file = options.append(true).create_new(true).owner_only().open(path);
        let file = file.map_err(RecoveryError::io("create", path))?;
        sync_parent(path)?;
        let started_at = Timestamp::now();
        let (path, request) = (path.to_owned(), request.clone());
        let mut journal = Self { path, file, request, started_at, steps: Vec::new() };
        journal.lock()?;
        journal.append_header()?;
        Ok(journal)
    }

    /// Whether a request may continue this recovery. The target may change while preparing, and members may be added
    /// until `Confirm` is done. The start hook, the timeouts and `--others-are-off` may always differ.
    fn allows(&self, new: &RecoverRequest) -> bool {
        let old = &self.request;
        let is_same_target = old.data_dir == new.data_dir && old.bump_revision == new.bump_revision;
        old.source == new.source
            && old.token == new.token
            && (is_same_target || self.phase() == Phase::Preparing)
            && (new.members.len() <= old.members.len() || !self.is_done(&StepId::Confirm))
    }

    /// Members that are part of the new cluster must keep their name, peer URLs and position. The others may change.
    fn check_members(&self, new: &RecoverRequest) -> Result<()> {
        for (index, old) in self.request.members.iter().enumerate() {
            let has_joined = match index {
                0 => self.phase() != Phase::Preparing,
                // An in-place recovery removes a voter that is left out, if it is down.
                _ if new.in_place.is_some() => false,
                _ => self.is_done(&StepId::join(&old.name)),
            };
            if has_joined && !new.members.get(index).is_some_and(|new| new.is_same_member(old)) {
                return Err(MemberTarget::has_joined(&old.name, &old.peer_urls));
            }
        }
        Ok(())
    }

    pub fn phase(&self) -> Phase {
        let has_begun = |step| self.record(&step).is_some();
        let last_step = match self.request.mode() {
            Mode::Manual if self.request.is_online() => StepId::Confirm,
            Mode::Manual => StepId::Restore,
            // The list of steps depends on whether a run has a store, so its end is marked.
            _ => StepId::Finish,
        };
        let is_undone = |step: &StepRecord| step.progress == Progress::Undone;
        match self.progress(&StepId::Rollback) {
            Some(Progress::Undone) => Phase::RolledBack,
            Some(_) => Phase::RollingBack,
            None if !self.steps.is_empty() && self.steps.iter().all(is_undone) => Phase::RolledBack,
            None if self.is_done(&last_step) => Phase::Finished,
            None if self.is_done(&StepId::StartFirst) => Phase::Serving,
            None if has_begun(StepId::StopKubernetes)
                || has_begun(StepId::Stop)
                || self.is_done(&StepId::Restore)
                || (has_begun(StepId::Restore)
                    && self.request.data_dir.join("member").exists()) =>
            {
                Phase::Restoring
            }
            None => Phase::Preparing,
        }
    }

    /// Whether the source's data is in the work directory, and verified.
    pub fn has_source(&self) -> bool {
        [StepId::Fetch, StepId::ReadFile, StepId::Rescue].iter().any(|step| self.is_done(step))
    }

    /// The lock excludes other runs until this process exits. Some shared file systems do not support locks.
    pub fn lock(&self) -> Result<()> {
        match self.file.try_lock() {
            Err(std::fs::TryLockError::WouldBlock) => Err(RecoveryError::refused(
                format!("this recovery is already running: {} is locked", self.path.display()),
                Tip::StopOtherRun,
            )),
            Ok(()) | Err(std::fs::TryLockError::Error(_)) => Ok(()),
        }
    }

    /// When the journal is read, the last header wins.
    fn append_header(&mut self) -> Result<()> {
        let (at, request) = (self.started_at, Box::new(self.request.clone()));
        self.append(&Line::Header { format_version: FORMAT_VERSION, at, request })
    }

    /// Opens an existing journal. A last line truncated by a crash is ignored.
    pub fn load(path: &Path) -> Result<Self> {
        Self::read(path)?.ok_or_else(|| damaged(path, "is empty"))
    }

    /// Returns `None` if the journal is empty.
    fn read(path: &Path) -> Result<Option<Self>> {
        let file = OpenOptions::new().read(true).append(true).open(path);
        let file = file.map_err(RecoveryError::io("open", path))?;
        let mut request = None;
        let mut steps = Vec::new();
        for line in BufReader::new(&file).lines() {
            let line = line.map_err(RecoveryError::io("read", path))?;
            if line.is_empty() {
                continue;
            }
            match parse(&line) {
                Ok(Line::Header { format_version, request: asked, at }) => {
                    if format_version > FORMAT_VERSION {
                        return Err(damaged(path, &format!("has format version {format_version}")));
                    }
                    request = Some((*asked, at));
                }
                Ok(Line::Event { step, progress, at, detail }) => {
                    apply(&mut steps, &step, progress, at, &detail);
                }
                // Truncated or damaged. The step is repeated, or found to be complete.
                Err(error) => tracing::warn!(%error, "skipping an unreadable journal line"),
            }
        }
        if request.is_none() && !steps.is_empty() {
            return Err(damaged(path, "has no header"));
        }
        let path = path.to_owned();
        Ok(request.map(|(request, started_at)| Self { path, file, request, started_at, steps }))
    }

    pub fn request(&self) -> &RecoverRequest {
        &self.request
    }

    /// `None` if the step has not started.
    pub fn record(&self, step: &StepId) -> Option<&StepRecord> {
        self.steps.iter().find(|record| record.id == *step)
    }

    pub fn progress(&self, step: &StepId) -> Option<Progress> {
        self.record(step).map(|record| record.progress)
    }

    pub fn is_done(&self, step: &StepId) -> bool {
        self.progress(step) == Some(Progress::Checked)
    }

    pub fn started_at(&self) -> Timestamp {
        self.started_at
    }

    /// Appends an event and syncs it.
    pub fn note(&mut self, step: &StepId, progress: Progress, detail: &str) -> Result<()> {
        let at = Timestamp::now();
        apply(&mut self.steps, step, progress, at, detail);
        self.append(&Line::Event { at, step: step.clone(), progress, detail: detail.to_owned() })
    }

    /// Marks every step as undone, including those that this run's list lacks.
    pub fn note_rolled_back(&mut self) -> Result<()> {
        let mut remaining =
            self.steps.clone().into_iter().filter(|step| step.progress != Progress::Undone);
        remaining.try_for_each(|step| self.note(&step.id, Progress::Undone, ""))
    }

    fn append(&mut self, line: &Line) -> Result<()> {
        let mut bytes = serde_json::to_vec(line).expect("a journal line is plain data");
        // Start a new line, in case the previous one was truncated.
        bytes.insert(0, b'\n');
        bytes.push(b'\n');
        self.file.write_all(&bytes).map_err(RecoveryError::io("write", &self.path))?;
        self.file.sync_data().map_err(RecoveryError::io("sync", &self.path))
    }
}

fn parse(line: &str) -> serde_json::Result<Line> {
    let mut line: Value = serde_json::from_str(line)?;
    line.get_mut("request").into_iter().for_each(upgrade_request);
    serde_json::from_value(line)
}

fn damaged(path: &Path, what: &str) -> RecoveryError {
    let what = format!("journal {} {what}", path.display());
    BackupError::Integrity { what, hint: "Start over with another --work-dir.".into() }.into()
}

/// Applies an event to the step's record, and moves the record to the end of `all`.
fn apply(all: &mut Vec<StepRecord>, id: &StepId, progress: Progress, at: Timestamp, detail: &str) {
    let known = all.extract_if(.., |record| record.id == *id).next();
    let (mut started_at, mut n_tries) = known.map_or((at, 0), |old| (old.started_at, old.n_tries));
    if progress == Progress::Begun {
        (started_at, n_tries) = (at, n_tries + 1);
    }
    let (id, detail) = (id.clone(), detail.to_owned());
    all.push(StepRecord { id, progress, started_at, ended_at: at, n_tries, detail });
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::journal::StepId::{Fence, Rescue, Restore};

    fn request(token: &str) -> RecoverRequest {
        let request = json!({
            "source": {"backup": {"id": "b", "cluster_id": "c"}},
            "members": [{"name": "m1", "peer_urls": ["http://127.0.0.1:2380"]}],
            "data_dir": "/nonexistent", "token": token, "server_binary": "etcd",
            "wait_seconds": 60, "is_fenced": false,
        });
        serde_json::from_value(request).expect("a request")
    }

    #[test]
    fn a_journal_resumes_after_a_torn_write() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("journal");
        std::fs::write(&path, "\n{\"line\":\"head").expect("a recovery that was killed at once");
        let mut journal = Journal::open(&path, &request("t")).expect("a journal");
        journal.note(&Fence, Progress::Begun, "").expect("noted");
        journal.note(&Fence, Progress::Checked, "3 files").expect("noted");
        journal.note(&Rescue, Progress::Begun, "").expect("noted");
        drop(journal);
        let mut file = OpenOptions::new().append(true).open(&path).expect("the file");
        file.write_all(b"{\"line\":\"event\",\"at\":\"2026").expect("a torn line");

        let mut journal = Journal::open(&path, &request("t")).expect("the journal");
        assert_eq!(journal.progress(&Fence), Some(Progress::Checked));
        assert_eq!(journal.progress(&Rescue), Some(Progress::Begun));
        assert_eq!(journal.progress(&Restore), None);
        journal.note(&Rescue, Progress::Checked, "").expect("noted");
        drop(journal);
        let journal = Journal::open(&path, &request("t")).expect("the journal");
        let replay = journal.record(&Rescue).expect("a record");
        assert_eq!((replay.progress, replay.n_tries), (Progress::Checked, 1));
        assert_eq!(journal.record(&Fence).expect("a record").detail, "3 files");
        assert_eq!(Journal::open(&path, &request("other")).expect_err("refused").exit_code(), 7);
        let again = Journal::open(&path, &request("t")).expect_err("one run at a time");
        assert!(again.to_string().contains("already running"), "{again}");
        drop(journal);
        // Changing the hook does not make it a different recovery.
        let hook = Some("start".to_owned());
        let again = RecoverRequest { start_hook: hook.clone(), ..request("t") };
        Journal::open(&path, &again).expect("the journal");
        let mut journal = Journal::load(&path).expect("the journal");
        assert_eq!((&journal.request().start_hook, journal.phase()), (&hook, Phase::Preparing));
        journal.note(&Restore, Progress::Checked, "").expect("noted");
        assert_eq!(journal.phase(), Phase::Finished);
        journal.note_rolled_back().expect("noted");
        assert_eq!(journal.phase(), Phase::RolledBack);
    }
}
