//! The recovery journal: one JSON line per event, synced before the next action. An interrupted recovery resumes after the last
//! verified step.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_files::OwnerOnly;
use serde::{Deserialize, Serialize};

use super::request::{MemberTarget, RecoverRequest};
use super::steps::{STOPPING, build};
use crate::error::{AgentError, Result};
use crate::system::durable::sync_parent;

/// Version 2 is written only for an in-place recovery, which a release that knows only version 1 must not resume.
const FORMAT_VERSION: u32 = 2;
/// The pseudo-step that records the rollback of an in-place recovery.
pub(super) const ROLLBACK: &str = "rollback";
/// The pseudo-step that marks an in-place recovery as finished. The last real step cannot do that, because the list of
/// steps depends on whether a run has a store.
pub(super) const FINISH: &str = "finish";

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
    Event { at: Timestamp, step: String, progress: Progress, detail: String },
}

/// A step's state according to the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepRecord {
    pub id: String,
    pub progress: Progress,
    /// When the last attempt started.
    pub started_at: Timestamp,
    /// When the last event was recorded.
    pub ended_at: Timestamp,
    pub n_tries: u32,
    /// The last event's message.
    pub detail: String,
}

#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: File,
    request: RecoverRequest,
    started_at: Timestamp,
    /// The steps, in the order of their first events.
    steps: Vec<StepRecord>,
}

impl Journal {
    /// Creates a journal, or opens the existing one for the same request.
    ///
    /// # Errors
    /// [`AgentError::Refused`] if the existing journal belongs to another request.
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
                    return Err(AgentError::refused(
                        format!("{} belongs to a recovery with other flags", path.display()),
                        "Repeat the same source, members and --data-dir to resume it, add --undo to roll it back, or use another --work-dir.",
                    ));
                }
                // Interrupted before the header was written, so nothing was done.
                None => std::fs::remove_file(path).map_err(AgentError::io("remove", path))?,
            }
        }
        let mut options = OpenOptions::new();
        let file = options.append(true).create_new(true).owner_only().open(path);
        let file = file.map_err(AgentError::io("create", path))?;
        sync_parent(path)?;
        let started_at = Timestamp::now();
        let (path, request) = (path.to_owned(), request.clone());
        let mut journal = Self { path, file, request, started_at, steps: Vec::new() };
        journal.lock()?;
        journal.append_header()?;
        Ok(journal)
    }

    /// Whether a request may continue this recovery. The start hook, the timeouts and `--others-are-off` may differ between runs.
    fn allows(&self, new: &RecoverRequest) -> bool {
        let old = &self.request;
        let is_same_target = old.data_dir == new.data_dir && old.bump_revision == new.bump_revision;
        let is_closed = self.progress("confirm") == Some(Progress::Checked);
        old.source == new.source
            && old.token == new.token
            && (is_same_target || self.has_changed_nothing())
            && (new.members.len() <= old.members.len() || !is_closed)
    }

    /// Members that are part of the new cluster must keep their name, peer URLs and position. The others may change.
    fn check_members(&self, new: &RecoverRequest) -> Result<()> {
        for (index, old) in self.request.members.iter().enumerate() {
            let has_joined = match index {
                0 => !self.has_changed_nothing(),
                // An in-place recovery removes a voter that is left out, if it is down.
                _ if new.in_place.is_some() => false,
                _ => self.progress(&format!("join-{}", old.name)) == Some(Progress::Checked),
            };
            if has_joined && !new.members.get(index).is_some_and(|new| new.is_same_member(old)) {
                return Err(MemberTarget::has_joined(&old.name, &old.peer_urls));
            }
        }
        Ok(())
    }

    /// True until the first member's data directory has been written.
    pub fn has_changed_nothing(&self) -> bool {
        match self.progress("restore") {
            None => true,
            Some(Progress::Checked) => false,
            Some(_) => !self.request.data_dir.join("member").exists(),
        }
    }

    /// Whether the backup or file has been read into the work directory and verified.
    pub fn has_snapshot(&self) -> bool {
        let mut steps = ["fetch", "read-file"].into_iter();
        steps.any(|id| self.progress(id) == Some(Progress::Checked))
    }

    /// The lock excludes other runs until this process exits. Some shared file systems do not support locks.
    pub fn lock(&self) -> Result<()> {
        match self.file.try_lock() {
            Err(std::fs::TryLockError::WouldBlock) => Err(AgentError::refused(
                format!(
                    "this recovery is already running: another process holds {}",
                    self.path.display()
                ),
                "Wait for it to finish or stop it, then run this command again.",
            )),
            Ok(()) | Err(std::fs::TryLockError::Error(_)) => Ok(()),
        }
    }

    /// When the journal is read, the last header wins.
    fn append_header(&mut self) -> Result<()> {
        let (at, request) = (self.started_at, Box::new(self.request.clone()));
        let format_version = if request.in_place.is_some() { FORMAT_VERSION } else { 1 };
        self.append(&Line::Header { format_version, at, request })
    }

    /// Opens an existing journal. A last line truncated by a crash is ignored.
    pub fn load(path: &Path) -> Result<Self> {
        Self::read(path)?.ok_or_else(|| AgentError::Integrity {
            what: format!("journal {} is empty", path.display()),
            hint: "Start over with another --work-dir.".into(),
        })
    }

    /// Returns `None` if the journal is empty.
    fn read(path: &Path) -> Result<Option<Self>> {
        let file = OpenOptions::new().read(true).append(true).open(path);
        let file = file.map_err(AgentError::io("open", path))?;
        let damaged = |what: String| AgentError::Integrity {
            what: format!("journal {} {what}", path.display()),
            hint: "Start over with another --work-dir.".into(),
        };
        let mut request = None;
        let mut steps = Vec::new();
        for line in BufReader::new(&file).lines() {
            let line = line.map_err(AgentError::io("read", path))?;
            if line.is_empty() {
                continue;
            }
            match serde_json::from_str(&line) {
                Ok(Line::Header { format_version, request: asked, at }) => {
                    if format_version > FORMAT_VERSION {
                        return Err(damaged(format!("has format version {format_version}")));
                    }
                    request = Some((*asked, at));
                }
                Ok(Line::Event { step, progress, at, detail }) => {
                    note(&mut steps, &step, progress, at, &detail);
                }
                // Truncated or damaged. The step is repeated, or found to be complete.
                Err(error) => tracing::warn!(%error, "skipping an unreadable journal line"),
            }
        }
        if request.is_none() && !steps.is_empty() {
            return Err(damaged("has no header".into()));
        }
        let path = path.to_owned();
        Ok(request.map(|(request, started_at)| Self { path, file, request, started_at, steps }))
    }

    pub fn request(&self) -> &RecoverRequest {
        &self.request
    }

    /// `None` if the step has not started.
    pub fn progress(&self, step: &str) -> Option<Progress> {
        self.record(step).map(|record| record.progress)
    }

    /// Whether the source's data is in the work directory.
    pub fn has_source(&self) -> bool {
        self.has_snapshot() || self.progress("rescue") == Some(Progress::Checked)
    }

    /// Whether an in-place recovery has begun to stop anything, and has not been rolled back.
    pub fn holds_hosts(&self) -> bool {
        STOPPING.iter().any(|id| self.progress(id).is_some()) && !self.is_undone()
    }

    /// Whether the recovered cluster has started, and may therefore have writes that a rollback would discard.
    pub fn has_served(&self) -> bool {
        self.progress("start-first") == Some(Progress::Checked)
    }

    /// Whether the recovery has tried to start its cluster, and no rollback has stopped it since.
    pub fn may_be_serving(&self) -> bool {
        self.progress("start-first").is_some_and(|progress| progress != Progress::Undone)
    }

    pub fn is_undoing(&self) -> bool {
        self.progress(ROLLBACK) == Some(Progress::Begun)
    }

    pub fn is_undone(&self) -> bool {
        if self.request.in_place.is_some() {
            return self.progress(ROLLBACK) == Some(Progress::Undone);
        }
        !self.steps.is_empty() && self.steps.iter().all(|step| step.progress == Progress::Undone)
    }

    pub fn is_finished(&self, has_store: bool) -> bool {
        if self.request.in_place.is_some() {
            return self.progress(FINISH).is_some() && self.progress(ROLLBACK).is_none();
        }
        let steps = build(&self.request, has_store);
        let mut ids = steps.iter().map(|step| step.describe(&self.request).id);
        ids.all(|id| self.progress(&id) == Some(Progress::Checked))
    }

    /// `None` if the step has not started.
    pub fn record(&self, step: &str) -> Option<&StepRecord> {
        self.steps.iter().find(|record| record.id == step)
    }

    pub fn started_at(&self) -> Timestamp {
        self.started_at
    }

    /// Appends an event and syncs it.
    pub fn note(&mut self, step: &str, progress: Progress, detail: &str) -> Result<()> {
        let at = Timestamp::now();
        self.append(&Line::Event {
            at,
            step: step.to_owned(),
            progress,
            detail: detail.to_owned(),
        })?;
        note(&mut self.steps, step, progress, at, detail);
        Ok(())
    }

    fn append(&mut self, line: &Line) -> Result<()> {
        let mut bytes = serde_json::to_vec(line).expect("a journal line is plain data");
        // Start a new line, in case the previous one was truncated.
        bytes.insert(0, b'\n');
        bytes.push(b'\n');
        self.file.write_all(&bytes).map_err(AgentError::io("write", &self.path))?;
        self.file.sync_data().map_err(AgentError::io("sync", &self.path))
    }
}

fn note(steps: &mut Vec<StepRecord>, id: &str, progress: Progress, at: Timestamp, detail: &str) {
    let record = match steps.iter().position(|record| record.id == id) {
        Some(known) => &mut steps[known],
        None => {
            let (id, detail) = (id.to_owned(), String::new());
            steps.push(StepRecord {
                id,
                progress,
                started_at: at,
                ended_at: at,
                n_tries: 0,
                detail,
            });
            steps.last_mut().expect("just pushed")
        }
    };
    if progress == Progress::Begun {
        record.started_at = at;
        record.n_tries += 1;
    }
    (record.progress, record.ended_at) = (progress, at);
    detail.clone_into(&mut record.detail);
}

#[cfg(test)]
mod tests {
    use super::super::inventory::ServerKind;
    use super::super::request::{SourceRequest, Tail};
    use super::*;

    fn request(token: &str) -> RecoverRequest {
        RecoverRequest {
            source: SourceRequest::DataDir {
                path: "/var/lib/etcd".into(),
                wal_dir: None,
                server: ServerKind::Etcd,
                tail: Tail::Keep,
            },
            members: vec![MemberTarget {
                name: "m1".into(),
                peer_urls: vec!["http://127.0.0.1:2380".into()],
                client_url: None,
            }],
            dropped: Vec::new(),
            data_dir: "/var/lib/etcd-new".into(),
            token: token.into(),
            bump_revision: None,
            quota_bytes: None,
            known_revision: 0,
            server_binary: "etcd".into(),
            start_hook: None,
            wait_seconds: 60,
            is_fenced: false,
            log_end: None,
            is_later_lost: false,
            in_place: None,
        }
    }

    #[test]
    fn a_journal_resumes_after_a_torn_write() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("journal");
        std::fs::write(&path, "\n{\"line\":\"head").expect("a recovery that was killed at once");
        let mut journal = Journal::open(&path, &request("t")).expect("a journal");
        journal.note("copy", Progress::Begun, "").expect("noted");
        journal.note("copy", Progress::Checked, "3 files").expect("noted");
        journal.note("replay", Progress::Begun, "").expect("noted");
        drop(journal);
        let mut file = OpenOptions::new().append(true).open(&path).expect("the file");
        file.write_all(b"{\"line\":\"event\",\"at\":\"2026").expect("a torn line");

        let mut journal = Journal::open(&path, &request("t")).expect("the journal");
        assert_eq!(journal.progress("copy"), Some(Progress::Checked));
        assert_eq!(journal.progress("replay"), Some(Progress::Begun));
        assert_eq!(journal.progress("restore"), None);
        journal.note("replay", Progress::Checked, "").expect("noted");
        drop(journal);
        let journal = Journal::open(&path, &request("t")).expect("the journal");
        let replay = journal.record("replay").expect("a record");
        assert_eq!((replay.progress, replay.n_tries), (Progress::Checked, 1));
        assert_eq!(journal.record("copy").expect("a record").detail, "3 files");
        assert_eq!(Journal::open(&path, &request("other")).expect_err("refused").exit_code(), 7);
        let again = Journal::open(&path, &request("t")).expect_err("one run at a time");
        assert!(again.to_string().contains("already running"), "{again}");
        drop(journal);
        // Changing the hook does not make it a different recovery.
        let hook = Some("start".to_owned());
        let again = RecoverRequest { start_hook: hook.clone(), ..request("t") };
        Journal::open(&path, &again).expect("the journal");
        let mut journal = Journal::load(&path).expect("the journal");
        assert_eq!((&journal.request().start_hook, journal.is_undone()), (&hook, false));
        journal.note("copy", Progress::Undone, "").expect("noted");
        journal.note("replay", Progress::Undone, "").expect("noted");
        assert!(journal.is_undone() && !journal.is_finished(false));
    }
}
