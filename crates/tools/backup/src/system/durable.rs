//! Crash-safe file writes: write under a temporary name, sync, rename, and sync the directory. The content
//! of the files is opaque to this module.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_files::{OwnerOnly, Replacement, rename_durably};

use crate::error::{BackupError, Result};

/// Suffix of a file that is still being written.
pub const PART_SUFFIX: &str = ".part";

/// The temporary name of a file that is being written.
pub fn part_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(PART_SUFFIX);
    name.into()
}

/// Creates a directory and its parents with mode 0700. An existing directory is left unchanged.
pub fn create_private_dir(path: &Path) -> Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).owner_only().create(path).map_err(BackupError::io("create", path))
}

/// Opens a new file with mode 0600, replacing a left-over of the same name.
pub fn create_private_file(path: &Path) -> Result<File> {
    quorate_files::create_private(path).map_err(BackupError::io("create", path))
}

/// Syncs a finished part file and renames it into place.
pub fn seal_file(part: &Path, path: &Path) -> Result<()> {
    let file = File::open(part).map_err(BackupError::io("open", part))?;
    rename_durably(&file, part, path).map_err(BackupError::io("write", path))
}

/// Writes a small file atomically and durably.
pub fn write_atomic(path: &Path, bytes: &[u8]) -> Result<()> {
    let replacement = Replacement { part: &part_path(path), mode: 0o600, is_durable: true };
    replacement.write(path, |file| file.write_all(bytes)).map_err(BackupError::io("write", path))
}

/// Makes the name of `path` durable.
pub fn sync_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(Path::new("."));
    quorate_files::sync_directory(parent).map_err(BackupError::io("sync the directory of", path))
}

/// Bytes free for this user on the file system that holds `path`, or would hold it.
pub fn free_bytes(path: &Path) -> Result<u64> {
    let path = existing_ancestor(path);
    OsDisk.free_bytes(path).map_err(BackupError::io("stat", path))
}

/// `path` if it exists, or else the nearest directory above it that does.
pub fn existing_ancestor(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_relative_path_is_in_the_current_directory() {
        assert_eq!(existing_ancestor(Path::new("absent/data")), Path::new("."));
    }
}
