//! A data directory that is built under a temporary name, so that a failed restore leaves nothing
//! that a server would start from.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use quorate_files::OwnerOnly;

use super::layout::DataDir;
use crate::error::{Error, Result};

/// Dropping it removes what was built, unless that has been published.
#[derive(Debug)]
pub(super) struct Unfinished {
    data_dir: DataDir,
    building: PathBuf,
    created_root: bool,
    /// A separate WAL directory may be a server's until then.
    has_claimed_wal: bool,
    /// Its lock marks this restore as running. `None` once it is closed for the rename.
    database: Option<File>,
    is_published: bool,
}

impl Unfinished {
    /// Starts with an empty database file.
    pub(super) fn create(data_dir: &DataDir) -> Result<Self> {
        check_target(data_dir)?;
        let mut unfinished = Self {
            data_dir: data_dir.clone(),
            building: data_dir.root().join(UNFINISHED),
            created_root: !data_dir.root().exists(),
            has_claimed_wal: false,
            database: None,
            is_published: false,
        };
        create_dir(&unfinished.snap())?;
        create_dir(&unfinished.scratch())?;
        let path = unfinished.database_path();
        unfinished.database = Some(lock(create(&path)?, &path)?);
        Ok(unfinished)
    }

    pub(super) fn snap(&self) -> PathBuf {
        self.building.join("snap")
    }

    pub(super) fn scratch(&self) -> PathBuf {
        self.building.join("scratch")
    }

    /// Returns where to create the WAL. Fails if a server has created it since the restore began.
    pub(super) fn claim_wal(&mut self) -> Result<PathBuf> {
        check_no_wal(&self.data_dir)?;
        self.has_claimed_wal = true;
        let inside = self.data_dir.wal_in_member().map(|below| self.building.join(below));
        Ok(inside.unwrap_or_else(|| self.data_dir.wal()))
    }

    pub(super) fn database_path(&self) -> PathBuf {
        self.snap().join("db")
    }

    pub(super) fn database(&self) -> &File {
        self.database.as_ref().expect("only publishing closes the database")
    }

    /// Makes a file on the same file system the database.
    pub(super) fn adopt(&mut self, path: &Path) -> Result<()> {
        let opened = File::options().read(true).write(true).open(path);
        let file = lock(opened.map_err(Error::io("open", path))?, path)?;
        fs::rename(path, self.database_path()).map_err(Error::io("rename", path))?;
        self.database = Some(file);
        Ok(())
    }

    pub(super) fn publish(mut self) -> Result<()> {
        fs::remove_dir_all(self.scratch()).map_err(Error::io("remove", &self.scratch()))?;
        self.database().sync_all().map_err(Error::io("sync", &self.database_path()))?;
        sync_dir(&self.snap())?;
        sync_dir(&self.building)?;
        self.database = None;
        let member = self.data_dir.member();
        fs::rename(&self.building, &member).map_err(Error::io("rename", &self.building))?;
        self.is_published = true;
        sync_dir(self.data_dir.root())?;
        match self.data_dir.root().parent() {
            Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
            _ => sync_dir(Path::new(".")),
        }
    }
}

impl Drop for Unfinished {
    /// Best effort, so that the original error is reported.
    fn drop(&mut self) {
        if self.is_published {
            return;
        }
        self.database = None;
        let _ = fs::remove_dir_all(&self.building);
        if self.created_root {
            let _ = fs::remove_dir(self.data_dir.root());
        }
        if self.has_claimed_wal && self.data_dir.wal_in_member().is_none() {
            let _ = fs::remove_dir_all(self.data_dir.wal());
        }
    }
}

fn check_target(data_dir: &DataDir) -> Result<()> {
    clear_unfinished(data_dir)?;
    if !data_dir.is_empty() {
        let root = data_dir.root().display().to_string();
        return Err(Error::Refused(format!("data-dir {root:?} not empty or could not be read")));
    }
    check_no_wal(data_dir)
}

fn check_no_wal(data_dir: &DataDir) -> Result<()> {
    let wal = data_dir.wal();
    if wal.exists() {
        return Err(Error::Refused(format!("wal-dir {:?} exists", wal.display().to_string())));
    }
    Ok(())
}

/// Removes the files left by a killed restore, if the directory contains nothing else.
fn clear_unfinished(data_dir: &DataDir) -> Result<()> {
    if !has_only_unfinished(data_dir.root()) {
        return Ok(());
    }
    let building = data_dir.root().join(UNFINISHED);
    // A running restore holds the lock on its database.
    let database = File::open(building.join("snap").join("db"));
    if database.is_ok_and(|file| file.try_lock().is_err()) {
        let root = data_dir.root().display();
        return Err(Error::Refused(format!("another restore into {root} is in progress")));
    }
    fs::remove_dir_all(&building).map_err(Error::io("remove", &building))
}

/// Whether the directory contains only an interrupted or running restore.
pub fn has_only_unfinished(root: &Path) -> bool {
    let Ok(entries) = fs::read_dir(root) else { return false };
    let names: Vec<_> = entries.take(2).flatten().map(|entry| entry.file_name()).collect();
    names == [UNFINISHED]
}

/// The directory that a restore builds before renaming it to `member`. If it exists while no
/// restore is running, one was interrupted.
pub const UNFINISHED: &str = "member.tmp";

fn lock(file: File, path: &Path) -> Result<File> {
    file.lock().map_err(Error::io("lock", path))?;
    Ok(file)
}

fn create_dir(path: &Path) -> Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .owner_only()
        .create(path)
        .map_err(Error::io("create", path))
}

pub(super) fn create(path: &Path) -> Result<File> {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true).create_new(true).owner_only();
    options.open(path).map_err(Error::io("create", path))
}

fn sync_dir(path: &Path) -> Result<()> {
    quorate_files::sync_directory(path).map_err(Error::io("sync", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wal_of_a_server_that_started_meanwhile_is_kept() {
        let temp_dir = tempfile::tempdir().unwrap();
        let wal = temp_dir.path().join("wal");
        let mut unfinished =
            Unfinished::create(&DataDir::new(&temp_dir.path().join("data"), Some(&wal))).unwrap();
        fs::create_dir(&wal).unwrap();
        assert!(unfinished.claim_wal().is_err());
        drop(unfinished);
        assert!(wal.exists());
    }

    /// A killed restore's remains are removed. A running restore and unrelated files are kept.
    #[test]
    fn an_interrupted_restore_can_be_retried() {
        let temp_dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::new(temp_dir.path(), None);
        let snap = temp_dir.path().join(UNFINISHED).join("snap");
        fs::create_dir_all(&snap).unwrap();
        let database = File::create(snap.join("db")).unwrap();
        database.lock().unwrap();
        let refused = check_target(&data_dir).unwrap_err().to_string();
        assert!(refused.contains("is in progress"), "{refused}");
        drop(database);
        check_target(&data_dir).unwrap();
        assert!(!snap.exists());
        fs::create_dir_all(&snap).unwrap();
        File::create(temp_dir.path().join("notes")).unwrap();
        let refused = check_target(&data_dir).unwrap_err().to_string();
        assert!(refused.contains("not empty") && snap.exists(), "{refused}");
    }
}
