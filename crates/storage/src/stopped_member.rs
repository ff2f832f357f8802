//! The data directory of a stopped member, Quorate's or etcd's: whose it is, what it holds, its state as a snapshot file. No
//! server is started and nobody is asked for a password; only `defragment` changes anything.
//!
//! Both servers write to their database every 100 ms only, so what a member holds is its database **and** its log. What
//! replays logs onto databases is [`quorate_etcd_files::rescue`], which reads bbolt files: Quorate's state is staged as one,
//! beside the member's own log, which has etcd's format.

use super::overlay_disk::OverlayDisk;
use super::{
    AppliedMark, Backend, BackendOptions, EngineKind, Image, Keyspace, RowVisitor, StorageError,
    View, engine_of,
};
use bytes::Bytes;
use quorate_etcd_files::datadir::{
    Access, Claim, DataDir, Defragmented, Survivor, TailPolicy, defragment,
};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::rescue::{Rescued, rescue};
use quorate_files::OwnerOnly;
use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Where in `member/snap` Quorate keeps its state.
const STATE: &str = "state";
/// How often a state that a member still has open is tried again.
const RETRY: Duration = Duration::from_millis(100);

/// Whose directory it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// etcd's.
    Etcd,
    /// Quorate's, with this engine.
    Quorate(EngineKind),
}

/// A data directory and how long to wait for who still has it open; `None` means for ever.
#[derive(Clone, Debug)]
pub struct StoppedMember {
    data_dir: DataDir,
    patience: Option<Duration>,
    scratch: PathBuf,
}

/// A stopped member's database and log, open to be read. Keeps its server from starting meanwhile.
#[derive(Debug)]
pub struct OpenMember {
    survivor: Survivor,
    owner: Owner,
    hold: Hold,
}

/// What keeps a server out, and what was staged; both end with it.
#[derive(Debug)]
enum Hold {
    Etcd(#[expect(dead_code, reason = "held, not read")] Claim),
    Quorate(Stage),
}

struct Stage {
    backend: Arc<Backend>,
    // After the backend: its files go last.
    _folder: tempfile::TempDir,
}

impl std::fmt::Debug for Stage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Stage").field(&self.backend.path()).finish()
    }
}

/// What an export holds.
#[derive(Clone, Debug)]
pub struct Exported {
    /// What was written.
    pub rescued: Rescued,
    /// Entries of the log of which it is not known whether they were committed.
    pub tail: u64,
    /// What the log has lost although it had been on disk, in words.
    pub lost: Option<String>,
}

/// Why a stopped member cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StoppedError {
    /// etcd's files, or a log.
    #[error(transparent)]
    Files(#[from] quorate_etcd_files::Error),
    /// Quorate's state.
    #[error(transparent)]
    State(#[from] StorageError),
    /// There is no room for the staged state.
    #[error("failed to write the state to a temporary file: {0}")]
    Room(#[source] io::Error),
}

impl StoppedError {
    /// True where a server still has the directory open.
    pub fn is_in_use(&self) -> bool {
        match self {
            StoppedError::Files(error) => error.to_string().contains("in use"),
            StoppedError::State(error) => error.is_in_use(),
            StoppedError::Room(_) => false,
        }
    }
}

/// How much of a state is staged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// All rows.
    Whole,
    /// Of the keys only the newest row, which tells the revision.
    Outline,
}

impl StoppedMember {
    /// Names the directory; looks at nothing.
    pub fn new(root: &Path, wal: Option<&Path>, patience: Option<Duration>) -> StoppedMember {
        let data_dir = DataDir::new(root, wal);
        StoppedMember { data_dir, patience, scratch: std::env::temp_dir() }
    }

    /// Where temporary files go, which may become as large as the state; the system's place unless named.
    pub fn with_scratch(self, scratch: &Path) -> StoppedMember {
        StoppedMember { scratch: scratch.to_owned(), ..self }
    }

    /// Where etcd's database is.
    pub fn database(&self) -> PathBuf {
        self.data_dir.database()
    }

    /// The directory in etcd's terms.
    pub fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }

    /// Whose directory this is. A directory that is nobody's counts as etcd's, whose missing database is then named.
    ///
    /// # Errors
    /// A state that is damaged, or of a newer version.
    pub fn owner(&self) -> Result<Owner, StoppedError> {
        let engine = engine_of(&self.state())?;
        Ok(engine.map_or(Owner::Etcd, Owner::Quorate))
    }

    /// Opens what tells who the member is and how far it got: everything but the keys. Takes moments whatever the size.
    ///
    /// # Errors
    /// A server has it open, or database or log are damaged or do not meet.
    pub fn outline(&self) -> Result<OpenMember, StoppedError> {
        self.open(Extent::Outline)
    }

    /// Writes the state, log included, as a snapshot file at `target`, which must not exist.
    ///
    /// # Errors
    /// As [`StoppedMember::outline`], and where an entry of the log cannot be applied.
    pub fn export(&self, policy: TailPolicy, target: &Path) -> Result<Exported, StoppedError> {
        let member = self.open(Extent::Whole)?;
        let survivor = &member.survivor;
        Ok(Exported {
            tail: survivor.tail_len(),
            lost: survivor.lost().map(|lost| lost.to_string()),
            rescued: rescue(survivor, policy, target)?,
        })
    }

    /// Writes the database anew, so that it takes no more space than its rows need.
    ///
    /// # Errors
    /// A server has it open, it is damaged, or the disk is full.
    pub fn defragment(&self) -> Result<Defragmented, StoppedError> {
        let Owner::Quorate(engine) = self.owner()? else {
            return Ok(defragment(&self.database(), self.patience)?);
        };
        let backend = self.open_state(&self.state(), engine, Arc::new(OsDisk))?;
        let report = backend.defragment()?;
        backend.close()?;
        let (before, after) = (report.before.total_bytes, report.after.total_bytes);
        Ok(Defragmented { before, after })
    }

    fn state(&self) -> PathBuf {
        self.data_dir.snap().join(STATE)
    }

    fn open(&self, extent: Extent) -> Result<OpenMember, StoppedError> {
        let owner = self.owner()?;
        let Owner::Quorate(engine) = owner else {
            let claim = Claim::take(&self.database(), Access::Shared, self.patience)?;
            let survivor = Survivor::open(&self.data_dir)?;
            return Ok(OpenMember { survivor, owner, hold: Hold::Etcd(claim) });
        };
        let folder = tempfile::Builder::new().prefix("quorate-export-").tempdir_in(&self.scratch);
        let folder = folder.map_err(StoppedError::Room)?;
        let backend = match engine {
            // sled has no disk of ours beneath it, and writes wherever it is opened.
            EngineKind::Sled => {
                let copy = folder.path().join(STATE);
                let _member = self.open_state_lock()?;
                copy_tree(&self.state(), &copy).map_err(StoppedError::Room)?;
                self.open_state(&copy, engine, Arc::new(OsDisk))?
            }
            EngineKind::Redb | EngineKind::Memory => {
                self.open_state(&self.state(), engine, Arc::new(OverlayDisk::default()))?
            }
        };
        let stage = DataDir::new(folder.path(), Some(&self.data_dir.wal()));
        let view = backend.view()?;
        let view = if extent == Extent::Outline { Outline::of(view)? } else { view };
        fs::DirBuilder::new()
            .recursive(true)
            .owner_only()
            .create(stage.snap())
            .and_then(|()| Image::new(view)?.write(&mut File::create_new(stage.database())?))
            .map_err(StoppedError::Room)?;
        let survivor = Survivor::open(&stage)?;
        let hold = Hold::Quorate(Stage { backend, _folder: folder });
        Ok(OpenMember { survivor, owner, hold })
    }

    /// Opens a state, which nobody else may have open.
    fn open_state(
        &self,
        path: &Path,
        engine: EngineKind,
        disk: Arc<dyn Disk>,
    ) -> Result<Arc<Backend>, StoppedError> {
        let options = BackendOptions { engine, disk, ..BackendOptions::default() };
        self.when_free(|| Backend::open(path, options.clone()))
    }

    /// Keeps a server out of the state while its files are copied.
    fn open_state_lock(&self) -> Result<Option<File>, StoppedError> {
        let options = BackendOptions::default();
        self.when_free(|| super::generation::claim(&self.state(), &options))
    }

    fn when_free<T>(&self, open: impl Fn() -> Result<T, StorageError>) -> Result<T, StoppedError> {
        let deadline = self.patience.map(|patience| Instant::now() + patience);
        loop {
            match open() {
                Err(error)
                    if error.is_in_use()
                        && deadline.is_none_or(|deadline| Instant::now() < deadline) =>
                {
                    std::thread::sleep(RETRY);
                }
                outcome => return Ok(outcome?),
            }
        }
    }
}

impl OpenMember {
    /// Database and log; of a Quorate member opened as an outline, the database lacks the keys.
    pub fn survivor(&self) -> &Survivor {
        &self.survivor
    }

    /// Bytes that its database takes, as far as they are in use.
    pub fn size_bytes(&self) -> u64 {
        match &self.hold {
            Hold::Etcd(_) => self.survivor.database().size(),
            Hold::Quorate(stage) => stage.backend.sizes().in_use_bytes,
        }
    }

    /// Whose it is.
    pub fn owner(&self) -> Owner {
        self.owner
    }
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

/// A view that shows of the keys only the newest row.
struct Outline {
    view: Arc<dyn View>,
    newest: Option<(Vec<u8>, Vec<u8>)>,
}

impl Outline {
    /// Rows lie in the order of their revisions, eight bytes to begin with. The newest is found by halving, since a view is
    /// read forwards only.
    fn of(view: Arc<dyn View>) -> Result<Arc<dyn View>, StorageError> {
        let has_rows_from = |revision: u64| -> Result<bool, StorageError> {
            let mut is_there = false;
            let mut visit = |_: &[u8], _: &[u8]| {
                is_there = true;
                ControlFlow::Break(())
            };
            view.scan(Keyspace::Key, &revision.to_be_bytes(), None, &mut visit)?;
            Ok(is_there)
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
            // The image is made in one sweep; there is nobody to stop it.
            let _ = visit(key, value);
        }
        Ok(())
    }
}
