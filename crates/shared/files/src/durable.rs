//! Crash-safe file writes: write under a temporary name, sync, rename, and sync the directory. The content
//! of the files is opaque to this module.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::{AtomicWrite, FileError, OwnerOnly, rename_durably};

type Result<T> = std::result::Result<T, FileError>;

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
    builder.recursive(true).owner_only().create(path).map_err(FileError::of("create", path))
}

/// Opens a new file with mode 0600, replacing a left-over of the same name.
pub fn create_private_file(path: &Path) -> Result<File> {
    crate::create_private(path).map_err(FileError::of("create", path))
}

/// Syncs a finished part file and renames it into place.
pub fn seal_file(part: &Path, path: &Path) -> Result<()> {
    let file = File::open(part).map_err(FileError::of("open", part))?;
    rename_durably(&file, part, path).map_err(FileError::of("write", path))
}

/// Writes a small file atomically and durably.
pub fn write_atomic(path: &Path, bytes: &[u8]) -> Result<()> {
    let atomic = AtomicWrite { part: &part_path(path), mode: 0o600, is_durable: true };
    atomic.write(path, |file| file.write_all(bytes)).map_err(FileError::of("write", path))
}

/// Makes the name of `path` durable.
pub fn sync_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(Path::new("."));
    crate::sync_directory(parent).map_err(FileError::of("sync the directory of", path))
}

pub fn set_mode(path: &Path, mode: u32) -> Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .map_err(FileError::of("set the mode of", path))
}
