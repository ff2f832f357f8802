//! The private temporary directory of one run. It is removed afterwards, or by the next run after a crash.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use quorate_files::durable::{create_private_dir, create_private_file};
use rustix::fs::{FlockOperation, flock};

use crate::error::{BackupError, Result};

const PREFIX: &str = "quorate-backup-";
const LOCK: &str = "in-use.lock";
/// The lock file has this name until it is locked. Otherwise another run's cleanup could find it unlocked
/// and remove the directory.
const NEW_LOCK: &str = "new.lock";

/// A private directory, locked while it is in use and removed on drop.
#[derive(Debug)]
pub struct Spool {
    path: PathBuf,
    /// The lock tells other runs that this directory is in use.
    _lock: File,
}

impl Spool {
    /// Makes a new directory in `parent` and removes those that a crashed run left there.
    pub fn open(parent: &Path) -> Result<Self> {
        create_private_dir(parent)?;
        sweep(parent);
        let path = parent.join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
        create_private_dir(&path)?;
        let lock = create_private_file(&path.join(NEW_LOCK))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|errno| BackupError::io("lock", &path)(errno.into()))?;
        fs::rename(path.join(NEW_LOCK), path.join(LOCK)).map_err(BackupError::io("lock", &path))?;
        Ok(Self { path, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory that was given to [`Self::open`], if `path` is in a spool.
    pub fn parent_of(path: &Path) -> Option<&Path> {
        Self::containing(path)?.parent()
    }

    pub fn containing(path: &Path) -> Option<&Path> {
        path.ancestors().find(|directory| is_spool(directory))
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove the spool directory");
        }
    }
}

/// The lock file goes last, because [`sweep`] would never finish the removal of a directory without it.
fn remove(spool: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(spool)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if entry.file_name() != LOCK {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir_all(spool)
}

fn is_spool(directory: &Path) -> bool {
    let suffix = directory.file_name().and_then(|name| name.to_str()?.strip_prefix(PREFIX));
    suffix.is_some_and(|suffix| u64::from_str_radix(suffix, 16).is_ok())
}

/// Removes unlocked spool directories. After a failure, the next run tries again.
fn sweep(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for entry in entries.flatten() {
        if !entry.file_name().to_str().is_some_and(|name| name.starts_with(PREFIX)) {
            continue;
        }
        // A directory without its lock file belongs to a run that has not got that far yet.
        let Ok(lock) = File::open(entry.path().join(LOCK)) else { continue };
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok() {
            tracing::info!(path = %entry.path().display(), "removing temporary files of a crashed run");
            let _ = remove(&entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The next run keeps a spool that is in use and removes an abandoned one. Dropping a spool removes it.
    #[test]
    fn only_abandoned_spools_are_removed() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let live = Spool::open(parent.path()).expect("a spool");
        let dead = parent.path().join("quorate-backup-dead");
        fs::create_dir(&dead).expect("a directory");
        fs::write(dead.join(LOCK), b"").expect("a lock file");

        let second = Spool::open(parent.path()).expect("a spool");
        assert!(live.path().exists());
        assert!(!dead.exists());
        let path = second.path().to_owned();
        drop(second);
        assert!(!path.exists());
    }

    #[test]
    fn concurrent_runs_keep_their_spools() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..200 {
                        let spool = Spool::open(parent.path()).expect("a spool");
                        assert!(spool.path().join(LOCK).exists());
                    }
                });
            }
        });
    }
}
