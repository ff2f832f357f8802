//! Reads and exports a member of etcd or Quorate that may be damaged, or still running without a
//! quorum. [`quorate_etcd_files::rescue::Salvage`] does the work; this module takes the locks and
//! stages Quorate's state for it.

use super::generation::{
    CURRENT_NEW, LOCK, VALUES, catch_panic, database_path, make_current, sole_generation,
};
use super::overlay_disk::OverlayDisk;
use super::salvage::SkippingView;
use super::stopped_member::{Outline, STATE, stage_view};
use super::{
    Backend, BackendOptions, EngineError, Exported, StoppedError, StoppedMember, View, engine_of,
};
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::datadir::{Access, DataDir, FileLock, TailPolicy};
use quorate_etcd_files::disk::Disk;
use quorate_etcd_files::rescue::{Salvage, SalvageOptions, Staged};
use quorate_files::OwnerOnly;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{fs, io};

/// How often an export is tried while the database keeps changing.
const ATTEMPTS: u32 = 3;
/// The most that a truncated value log is extended by, in bytes. This happens only in memory.
const LOST_VALUES_MAX: u64 = 64 << 30;

/// A member's recoverable data. Its temporary files are removed on drop.
#[derive(Debug)]
pub struct SalvagedMember {
    pub salvage: Salvage,
    pub is_quorate: bool,
    /// Bytes in use in the database.
    pub size_bytes: u64,
    _lock: Option<FileLock>,
    _temp_dir: tempfile::TempDir,
}

impl StoppedMember {
    /// Whether a server holds the lock on the data.
    pub fn is_in_use(&self) -> bool {
        let is_locked =
            |path: &PathBuf| matches!(FileLock::try_take(path, Access::Shared), Ok(None));
        [self.database(), self.state().join(LOCK)].iter().any(is_locked)
    }

    /// Like [`StoppedMember::outline`], but tolerates damage.
    ///
    /// # Errors
    /// A server has the directory open, or nothing can be recovered.
    pub fn salvage_outline(&self) -> Result<SalvagedMember, StoppedError> {
        self.open_damaged(SalvageOptions { is_outline: true, ..SalvageOptions::default() })
    }

    /// Like [`StoppedMember::export`], but saves what is readable, and fills in from the log and
    /// from `backup`, a snapshot file of the same history. See [`Salvage::export`] for `keeps_v2`.
    ///
    /// # Errors
    /// As [`StoppedMember::salvage_outline`], or the database keeps changing.
    pub fn salvage(
        &self,
        policy: TailPolicy,
        backup: Option<&Path>,
        keeps_v2: bool,
        target: &Path,
    ) -> Result<Exported, StoppedError> {
        let export = || -> Result<Exported, StoppedError> {
            let options = SalvageOptions {
                backup: backup.map(Path::to_owned),
                omits_digest: self.omits_digest,
                ..SalvageOptions::default()
            };
            let member = self.open_damaged(options)?;
            let salvaged = member.salvage.export(policy, keeps_v2, target)?;
            Ok(Exported {
                rescued: salvaged.rescued,
                tail: member.salvage.survivor().tail_len(),
                lost: member.salvage.lost(),
                findings: salvaged.findings,
            })
        };
        // Retry if the database changed meanwhile. The log is append-only, so a reader sees a valid prefix.
        for _ in 0..ATTEMPTS {
            let before = fingerprint(&self.data_dir().snap());
            let exported = export();
            if fingerprint(&self.data_dir().snap()) == before {
                return exported;
            }
            if exported.is_ok() {
                fs::remove_file(target).map_err(FileError::io("remove", target))?;
            }
        }
        let advice = "the database changes while it is read; stop the server";
        Err(FileError::InUse { path: self.data_dir().root().to_owned(), advice }.into())
    }

    /// Locks the member and opens it for a salvage. Quorate's state is first copied to a temporary
    /// bbolt file; if that fails, the salvage continues without it.
    fn open_damaged(&self, mut options: SalvageOptions) -> Result<SalvagedMember, StoppedError> {
        let member = self.data_dir().member();
        fs::read_dir(&member).map_err(FileError::io("read", &member))?;
        let is_quorate = self.state().is_dir();
        let lock_path = if is_quorate { self.state().join(LOCK) } else { self.database() };
        let lock = (!self.ignores_lock && lock_path.exists())
            .then(|| FileLock::take(&lock_path, Access::Shared, self.lock_timeout));
        let lock = lock.transpose()?;
        let temp_dir = self.temp_dir()?;
        (options.scratch, options.log_cache) = (temp_dir.path().to_owned(), self.log_cache);
        let (mut data_dir, mut size_bytes) = (self.data_dir().clone(), 0);
        if is_quorate {
            data_dir = DataDir::new(temp_dir.path(), Some(&data_dir.wal()));
            // An engine may panic on damaged pages.
            let staged = catch_panic(|| {
                Ok::<_, EngineError>(self.stage_damaged(&data_dir, options.is_outline))
            });
            let damage = match staged {
                Ok(Ok((staged, size))) => {
                    (options.staged, size_bytes) = (Some(staged), size);
                    None
                }
                Ok(Err(StoppedError::State(error))) if !error.is_denied() => {
                    Some(error.without_advice())
                }
                Ok(Err(error)) => return Err(error),
                Err(panic) => Some(format!("{}: {panic}", self.state().display())),
            };
            if let Some(damage) = damage {
                // There may be a partial copy.
                let _ = fs::remove_file(data_dir.database());
                let (mirror, state) = (temp_dir.path().join(MIRROR), self.state());
                let damage = damage.replace(&*mirror.to_string_lossy(), &state.to_string_lossy());
                options.staged = Some(Staged { damage: Some(damage), ..Staged::default() });
            }
        }
        let salvage = Salvage::open(&data_dir, options).map_err(|error| match error {
            FileError::Unsupported { path, what } if path == data_dir.root() => {
                FileError::unsupported(self.data_dir().root(), what)
            }
            other => other,
        })?;
        let size_bytes = size_bytes.max(salvage.size_bytes());
        Ok(SalvagedMember { salvage, is_quorate, size_bytes, _lock: lock, _temp_dir: temp_dir })
    }

    /// Copies the readable part of Quorate's state to `stage`. Also returns the state's size.
    fn stage_damaged(
        &self,
        stage: &DataDir,
        is_outline: bool,
    ) -> Result<(Staged, u64), StoppedError> {
        let mirror = stage.root().join(MIRROR);
        link_without_lock(&self.state(), &mirror).map_err(StoppedError::Room)?;
        let mut damage = None;
        let engine = match (engine_of(&mirror), sole_generation(&mirror)) {
            (Ok(Some(engine)), _) => engine,
            (Err(error), _) if error.is_denied() => return Err(error.into()),
            (_, Some((engine, number))) => {
                damage = Some(format!(
                    "{} is damaged or missing",
                    self.state().join("CURRENT").display()
                ));
                make_current(
                    &mirror,
                    &BackendOptions { engine, ..BackendOptions::default() },
                    number,
                )?;
                engine
            }
            (Err(error), None) => return Err(error.into()),
            (Ok(None), None) => {
                let damage = Some(format!("{} has no database", self.state().display()));
                return Ok((Staged { damage, ..Staged::default() }, 0));
            }
        };
        let backend = match self.open_unchanged(&mirror, engine, &stage.root().join(STATE)) {
            Ok(backend) => backend,
            Err(error) => {
                let Some(backend) = self.open_extended(&mirror) else { return Err(error) };
                damage = Some(format!("the value log in {} is truncated", self.state().display()));
                backend
            }
        };
        let skipping = Arc::new(SkippingView::new(backend.view()?));
        let view: Arc<dyn View> = skipping.clone();
        stage_view(if is_outline { Outline::of(view)? } else { view }, stage)?;
        let mut staged = skipping.skipped();
        let in_state = |what: String| format!("{} is damaged: {what}", self.state().display());
        staged.damage = damage.or(staged.damage.map(in_state));
        Ok((staged, backend.sizes().in_use_bytes))
    }

    /// Opens a state whose value log is truncated. The lost values read as zeros, and so as damaged.
    fn open_extended(&self, state: &Path) -> Option<Arc<Backend>> {
        let (disk, (engine, number)) = (OverlayDisk::default(), sole_generation(state)?);
        let values =
            disk.open(&database_path(state, engine, number).with_extension(VALUES)).ok()?;
        let length = values.len().ok().filter(|length| *length > 0)?;
        values.set_len(length + LOST_VALUES_MAX).ok()?;
        self.open_state(state, engine, Arc::new(disk)).ok()
    }
}

/// The directory, among the temporary files, that mirrors Quorate's state.
const MIRROR: &str = "mirror";

/// Mirrors a directory with symbolic links. The reader never writes through them, and locks a
/// separate file.
fn link_without_lock(from: &Path, to: &Path) -> io::Result<()> {
    fs::DirBuilder::new().owner_only().create(to)?;
    for entry in fs::read_dir(std::path::absolute(from)?)? {
        let entry = entry?;
        let link = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            link_without_lock(&entry.path(), &link)?;
        } else if entry.file_name() != LOCK && entry.file_name() != CURRENT_NEW {
            std::os::unix::fs::symlink(entry.path(), link)?;
        }
    }
    Ok(())
}

/// The size and modification time of every file below `dir`.
fn fingerprint(dir: &Path) -> Vec<(PathBuf, u64, Option<SystemTime>)> {
    let mut files = Vec::new();
    for path in fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_dir() => files.extend(fingerprint(&path)),
            Ok(metadata) => files.push((path, metadata.len(), metadata.modified().ok())),
            Err(_) => {}
        }
    }
    files.sort();
    files
}
