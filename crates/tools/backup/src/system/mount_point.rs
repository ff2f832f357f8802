//! Restores into a data directory that is the root of a volume, and detects such directories.
//!
//! A restore needs an empty directory, but a volume's root holds `lost+found` and cannot be renamed. So `member` is
//! built in a staging directory inside the volume, and then moved up.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use quorate_etcd_files::datadir::DataDir;
use quorate_files::durable::sync_parent;

use crate::error::{BackupError, Result};

const LOST_AND_FOUND: &str = "lost+found";
const STAGING: &str = "restore.tmp";
/// The prefix of the name to which `recover --undo` renames the `member` directory.
pub const UNDONE_PREFIX: &str = "member.undone-";

/// Recognizes the root of a file system by its `lost+found` directory.
pub fn is_volume_root(path: &Path) -> bool {
    path.join(LOST_AND_FOUND).is_dir()
}

/// True for a volume root without a member and without anyone else's files.
pub fn is_vacant_volume(path: &Path) -> bool {
    let is_harmless = |name: &OsStr| {
        [LOST_AND_FOUND, STAGING].iter().any(|known| name == *known)
            || name.to_string_lossy().starts_with(UNDONE_PREFIX)
    };
    let Ok(mut entries) = fs::read_dir(path) else { return false };
    is_volume_root(path)
        && entries.all(|entry| entry.is_ok_and(|entry| is_harmless(&entry.file_name())))
}

/// The staging directory, removed on drop.
pub struct Staging {
    pub data_dir: DataDir,
    member: PathBuf,
    _lock: File,
}

impl Staging {
    /// Locks the volume, and removes what an interrupted restore left there. `None` unless the target is a vacant
    /// volume.
    pub fn begin(target: &DataDir) -> Result<Option<Self>> {
        let root = target.root();
        if !is_vacant_volume(root) {
            return Ok(None);
        }
        let lock = File::open(root).map_err(BackupError::io("open", root))?;
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(BackupError::refused(
                format!("another restore into {} is running", root.display()),
                "Wait for it to finish, or stop it.",
            ));
        }
        let staging = root.join(STAGING);
        if staging.exists() {
            fs::remove_dir_all(&staging).map_err(BackupError::io("remove", &staging))?;
        }
        let wal = match target.wal_in_member() {
            Some(below) => DataDir::new(&staging, None).member().join(below),
            None => target.wal(),
        };
        let data_dir = DataDir::new(&staging, Some(&wal));
        Ok(Some(Self { data_dir, member: target.member(), _lock: lock }))
    }

    /// Moves the finished `member` directory up into the volume's root.
    pub fn publish(self) -> Result<()> {
        let built = self.data_dir.member();
        fs::rename(&built, &self.member).map_err(BackupError::io("rename", &built))?;
        Ok(sync_parent(&self.member)?)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next restore removes whatever is left.
        let _ = fs::remove_dir_all(self.data_dir.root());
    }
}
