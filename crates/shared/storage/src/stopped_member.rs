//! Offline access to a stopped Quorate or etcd member's data directory: identify it, inspect it, or export it as a
//! snapshot. No server is started and no credentials are needed. Only `defragment` modifies the directory.
//!
//! Both servers commit to their database only periodically, so a member's data is its database **and** its log.
//! [`quorate_etcd_files::rescue`] replays logs onto bbolt files. Quorate's state is therefore staged (written to a
//! temporary bbolt file) and combined with the member's log, which is in etcd's format.

use super::overlay_disk::OverlayDisk;
use super::{
    AppliedMark, Backend, BackendOptions, EngineKind, Image, Keyspace, RowVisitor, StorageError,
    View, engine_of,
};
use bytes::Bytes;
use quorate_etcd_files::datadir::{
    Access, DataDir, Defragmented, FileLock, Survivor, TailPolicy, defragment,
};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::rescue::{Findings, Rescued, rescue};
use quorate_etcd_files::wal::LogCache;
use quorate_files::OwnerOnly;
use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The directory inside `member/snap` that holds Quorate's state.
pub(super) const STATE: &str = "state";
/// Retry interval while a member still has the state open.
const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// Which server wrote a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Etcd,
    Quorate(EngineKind),
}

/// A data directory, and how long to wait if a process still has it open (`None` waits forever).
#[derive(Clone, Debug)]
pub struct StoppedMember {
    data_dir: DataDir,
    pub(super) lock_timeout: Option<Duration>,
    scratch: PathBuf,
    pub(super) ignores_lock: bool,
    pub(super) log_cache: Option<&'static LogCache>,
    pub(super) omits_digest: bool,
}

/// A stopped member's database and log, open for reading. The server cannot start while this exists.
#[derive(Debug)]
pub struct OpenMember {
    files: Survivor,
    _held: HeldState,
}

/// The lock that prevents the server from starting, and any staged files. Both are released on drop.
#[derive(Debug)]
enum HeldState {
    Etcd(#[expect(dead_code, reason = "held, not read")] FileLock),
    Quorate(#[expect(dead_code, reason = "held, not read")] Stage),
}

struct Stage {
    backend: Arc<Backend>,
    // Declared after the backend, so that its files are removed last.
    _temp_dir: tempfile::TempDir,
}

impl std::fmt::Debug for Stage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Stage").field(&self.backend.path()).finish()
    }
}

/// The result of an export.
#[derive(Clone, Debug)]
pub struct Exported {
    /// What was written.
    pub rescued: Rescued,
    /// Number of log entries that are not known to be committed.
    pub tail: u64,
    /// A description of synced entries that the log has lost, if any.
    pub lost: Option<String>,
    /// Empty, except after [`StoppedMember::salvage`].
    pub findings: Findings,
}

/// An export whose file is deleted on drop.
#[derive(Debug)]
pub struct TemporaryExport {
    pub file: PathBuf,
    pub exported: Exported,
    _temp_dir: tempfile::TempDir,
}

/// Why a stopped member cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StoppedError {
    /// An error in etcd's files or in a log.
    #[error(transparent)]
    Files(#[from] quorate_etcd_files::Error),
    /// An error in Quorate's state.
    #[error(transparent)]
    State(#[from] StorageError),
    /// The temporary copy of the state could not be written.
    #[error("failed to write the state to a temporary file: {0}")]
    Room(#[source] io::Error),
}

impl StoppedError {
    /// Classifies an error of [`Image`], which reads the state and writes a file.
    fn of_staging(error: io::Error) -> StoppedError {
        error.downcast().map_or_else(StoppedError::Room, StoppedError::State)
    }

    /// True if a server still has the directory open.
    pub fn is_in_use(&self) -> bool {
        match self {
            StoppedError::Files(error) => error.is_in_use(),
            StoppedError::State(error) => error.is_in_use(),
            StoppedError::Room(_) => false,
        }
    }
}

/// How much of a state is written to the temporary bbolt file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// All rows.
    Whole,
    /// Only the newest row of the `key` keyspace, which gives the revision. Other keyspaces are complete.
    Outline,
}

impl StoppedMember {
    /// Does not access the directory.
    pub fn new(root: &Path, wal: Option<&Path>, lock_timeout: Option<Duration>) -> StoppedMember {
        let data_dir = DataDir::new(root, wal);
        StoppedMember {
            data_dir,
            lock_timeout,
            scratch: std::env::temp_dir(),
            ignores_lock: false,
            log_cache: None,
            omits_digest: false,
        }
    }

    /// Sets the directory for temporary files, which can be as large as the state. Defaults to the system's temporary
    /// directory.
    pub fn with_scratch(self, scratch: &Path) -> StoppedMember {
        StoppedMember { scratch: scratch.to_owned(), ..self }
    }

    /// Lets a salvage read a running member. A member without a quorum applies no entries, so its database does not change.
    pub fn ignoring_lock(self) -> StoppedMember {
        StoppedMember { ignores_lock: true, ..self }
    }

    /// Lets a salvage skip the scan of a log that has not changed since the last one.
    pub fn with_log_cache(self, cache: &'static LogCache) -> StoppedMember {
        StoppedMember { log_cache: Some(cache), ..self }
    }

    /// Makes a salvage write a bare database, in place of a snapshot file.
    pub fn omitting_digest(self, omits_digest: bool) -> StoppedMember {
        StoppedMember { omits_digest, ..self }
    }

    /// The path of etcd's database.
    pub fn database(&self) -> PathBuf {
        self.data_dir.database()
    }

    /// The paths inside the data directory, which has etcd's layout.
    pub fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }

    /// Which server wrote this directory. A directory with no state counts as etcd's, so that later errors name etcd's
    /// missing database.
    ///
    /// # Errors
    /// The state is damaged or from a newer version.
    pub fn owner(&self) -> Result<Owner, StoppedError> {
        let engine = engine_of(&self.state())?;
        Ok(engine.map_or(Owner::Etcd, Owner::Quorate))
    }

    /// Opens everything except the keys, which is enough for the member's identity and progress. This is fast
    /// regardless of the number of keys, except with sled, whose files are copied first.
    ///
    /// # Errors
    /// A server has the directory open, the database or log is damaged, or they do not belong together.
    pub fn outline(&self) -> Result<OpenMember, StoppedError> {
        self.open(Scope::Outline)
    }

    /// Writes the state, with the log replayed, to a snapshot file at `target`, which must not exist.
    ///
    /// # Errors
    /// As [`StoppedMember::outline`], or a log entry cannot be applied.
    pub fn export(&self, policy: TailPolicy, target: &Path) -> Result<Exported, StoppedError> {
        let member = self.open(Scope::Whole)?;
        let files = &member.files;
        Ok(Exported {
            rescued: rescue(files, policy, target)?,
            tail: files.tail_len(),
            lost: files.lost().map(|lost| lost.to_string()),
            findings: Findings::default(),
        })
    }

    /// Exports the database and the whole log to a temporary file.
    ///
    /// # Errors
    /// As [`StoppedMember::export`].
    pub fn export_temporarily(&self) -> Result<TemporaryExport, StoppedError> {
        let temp_dir = self.temp_dir()?;
        let file = temp_dir.path().join("state.db");
        let exported = self.export(TailPolicy::KeepTail, &file)?;
        Ok(TemporaryExport { file, exported, _temp_dir: temp_dir })
    }

    /// Rewrites the database to release free space.
    ///
    /// # Errors
    /// A server has it open, it is damaged, or the disk is full.
    pub fn defragment(&self) -> Result<Defragmented, StoppedError> {
        let Owner::Quorate(engine) = self.owner()? else {
            return Ok(defragment(&self.database(), self.lock_timeout)?);
        };
        let path = self.state();
        let failed = |action| quorate_etcd_files::Error::io(action, &path);
        let state = path.canonicalize().map_err(failed("stat"))?;
        let original = state.metadata().map_err(failed("stat"))?;
        let backend = self.open_state(&state, engine, Arc::new(OsDisk))?;
        let report = backend.defragment().and_then(|report| backend.close().map(|()| report));
        // A failed attempt can leave new files too.
        let kept = quorate_files::keep_owner(&state, &original);
        let report = report?;
        kept.map_err(failed("chown"))?;
        let (before, after) = (report.before.total_bytes, report.after.total_bytes);
        Ok(Defragmented { before, after })
    }

    pub(super) fn state(&self) -> PathBuf {
        self.data_dir.snap().join(STATE)
    }

    fn open(&self, scope: Scope) -> Result<OpenMember, StoppedError> {
        let open_files = match scope {
            Scope::Whole => Survivor::open,
            Scope::Outline => Survivor::open_outline,
        };
        let Owner::Quorate(engine) = self.owner()? else {
            let lock = FileLock::take(&self.database(), Access::Shared, self.lock_timeout)?;
            let files = open_files(&self.data_dir)?;
            return Ok(OpenMember { files, _held: HeldState::Etcd(lock) });
        };
        let export_dir = self.temp_dir()?;
        let backend = self.open_unchanged(&self.state(), engine, &export_dir.path().join(STATE))?;
        let stage = DataDir::new(export_dir.path(), Some(&self.data_dir.wal()));
        let view = backend.view()?;
        stage_view(if scope == Scope::Outline { Outline::of(view)? } else { view }, &stage)?;
        let files = open_files(&stage)?;
        Ok(OpenMember {
            files,
            _held: HeldState::Quorate(Stage { backend, _temp_dir: export_dir }),
        })
    }

    pub(super) fn temp_dir(&self) -> Result<tempfile::TempDir, StoppedError> {
        quorate_files::private_temp_dir("quorate-export-", &self.scratch)
            .map_err(StoppedError::Room)
    }

    /// Opens the state in `path` without writing to it. `copy` is an unused path, to which a sled state is copied.
    pub(super) fn open_unchanged(
        &self,
        path: &Path,
        engine: EngineKind,
        copy: &Path,
    ) -> Result<Arc<Backend>, StoppedError> {
        match engine {
            // sled bypasses the `Disk` interface and writes on open, so work on a copy.
            EngineKind::Sled => {
                let options = BackendOptions::default();
                let _lock =
                    self.retry_while_locked(|| super::generation::lock_directory(path, &options))?;
                copy_tree(path, copy).map_err(StoppedError::Room)?;
                self.open_state(copy, engine, Arc::new(OsDisk))
            }
            EngineKind::Redb | EngineKind::Memory => {
                self.open_state(path, engine, Arc::new(OverlayDisk::default()))
            }
        }
    }

    /// Opens a state exclusively.
    pub(super) fn open_state(
        &self,
        path: &Path,
        engine: EngineKind,
        disk: Arc<dyn Disk>,
    ) -> Result<Arc<Backend>, StoppedError> {
        let options = BackendOptions { engine, disk, ..BackendOptions::default() };
        self.retry_while_locked(|| Backend::open(path, options.clone()))
    }

    fn retry_while_locked<T>(
        &self,
        open: impl Fn() -> Result<T, StorageError>,
    ) -> Result<T, StoppedError> {
        let deadline = self.lock_timeout.map(|lock_timeout| Instant::now() + lock_timeout);
        loop {
            match open() {
                Err(error)
                    if error.is_in_use()
                        && deadline.is_none_or(|deadline| Instant::now() < deadline) =>
                {
                    std::thread::sleep(LOCK_INTERVAL);
                }
                outcome => return Ok(outcome?),
            }
        }
    }
}

impl OpenMember {
    /// The database and log. For a Quorate member opened as an outline, the database has no keys except the newest row.
    pub fn survivor(&self) -> &Survivor {
        &self.files
    }
}

/// Writes a view as the database of `stage`.
pub(super) fn stage_view(view: Arc<dyn View>, stage: &DataDir) -> Result<(), StoppedError> {
    fs::DirBuilder::new()
        .recursive(true)
        .owner_only()
        .create(stage.snap())
        .and_then(|()| Image::new(view)?.write(&mut File::create_new(stage.database())?))
        .map_err(StoppedError::of_staging)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::DirBuilder::new().owner_only().create(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

/// A view in which the `key` keyspace has only its newest row.
pub(super) struct Outline {
    view: Arc<dyn View>,
    newest: Option<(Vec<u8>, Vec<u8>)>,
}

impl Outline {
    /// Wraps `view`. Rows are ordered by revision, which is the first eight bytes of their key. Views scan only
    /// forwards, so the newest row is found by binary search.
    pub(super) fn of(view: Arc<dyn View>) -> Result<Arc<dyn View>, StorageError> {
        let has_rows_from = |revision: u64| -> Result<bool, StorageError> {
            let mut has_any_row = false;
            let mut visit = |_: &[u8], _: &[u8]| {
                has_any_row = true;
                ControlFlow::Break(())
            };
            view.scan(Keyspace::Key, &revision.to_be_bytes(), None, &mut visit)?;
            Ok(has_any_row)
        };
        let (mut newest, mut beyond) = (0, 1 << 63);
        while beyond - newest > 1 {
            let middle = newest + (beyond - newest) / 2;
            if has_rows_from(middle)? { newest = middle } else { beyond = middle }
        }
        let mut last = None;
        let mut visit = |key: &[u8], value: &[u8]| {
            last = Some((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        view.scan(Keyspace::Key, &newest.to_be_bytes(), None, &mut visit)?;
        Ok(Arc::new(Outline { view, newest: last }))
    }
}

impl View for Outline {
    fn applied(&self) -> &AppliedMark {
        self.view.applied()
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.view.get(keyspace, key)
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        if keyspace != Keyspace::Key {
            return self.view.scan(keyspace, from, to, visit);
        }
        if let Some((key, value)) = &self.newest {
            // There is only one row, so the visitor's request to stop can be ignored.
            let _ = visit(key, value);
        }
        Ok(())
    }
}
