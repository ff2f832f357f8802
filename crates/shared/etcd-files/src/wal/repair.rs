//! Crash repair when a log is opened for writing. Only touches space after the last complete
//! record.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::hole::is_zero;
use super::reader::Tail;
use super::replay::Repair;
use crate::disk::{Disk, File};
use crate::error::{Error, Result};

/// Bytes copied or examined at a time.
const COPY_CHUNK: u64 = 1 << 20;

/// Appends `suffix` to the last component of `path`.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Removes unfinished segments left by a crashed process.
pub(super) fn remove_leftovers(disk: &dyn Disk, dir: &Path) -> Result<()> {
    for path in disk.list(dir).map_err(Error::io("list", dir))? {
        if path.extension().is_some_and(|extension| extension == "tmp") {
            disk.remove_file(&path).map_err(Error::io("remove", &path))?;
        }
    }
    Ok(())
}

/// Makes the names of the log and its segments durable. The previous process may have been killed between a rename and
/// its sync. A power loss could then remove a segment, with every record synced to it since.
pub(super) fn sync_names(disk: &dyn Disk, dir: &Path) -> Result<()> {
    disk.sync_dir(dir).map_err(Error::io("sync", dir))?;
    let Some(parent) = dir.parent() else { return Ok(()) };
    match disk.sync_dir(parent) {
        // This user cannot have created the log there, because that also syncs the parent.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(Error::io("sync", parent)),
    }
}

/// Copies a torn segment to `<name>.broken`, then truncates it after its last complete record.
pub(super) fn truncate_torn_tail(
    disk: &dyn Disk,
    dir: &Path,
    tail: &Tail,
    file: &dyn File,
) -> Result<Repair> {
    let path = &tail.segment.path;
    let broken = with_suffix(path, ".broken");
    if disk.exists(&broken) {
        disk.remove_file(&broken).map_err(Error::io("remove", &broken))?;
    }
    let copy = disk.create(&broken).map_err(Error::io("create", &broken))?;
    let length = file.len().map_err(Error::io("stat", path))?;
    let mut chunk = Vec::new();
    let mut at = 0;
    while at < length {
        chunk.resize((length - at).min(COPY_CHUNK) as usize, 0);
        file.read_exact_at(&mut chunk, at).map_err(Error::io("read", path))?;
        copy.write_all_at(&chunk, at).map_err(Error::io("write", &broken))?;
        at += chunk.len() as u64;
    }
    copy.sync_data().map_err(Error::io("sync", &broken))?;
    disk.sync_dir(dir).map_err(Error::io("sync", dir))?;
    file.set_len(tail.offset).map_err(Error::io("truncate", path))?;
    Ok(Repair { path: path.clone(), offset: tail.offset, broken })
}

/// Zeroes any crash debris after the last record, so that it is never mistaken for a record.
pub(super) fn zero_after(file: &dyn File, path: &Path, offset: u64) -> Result<()> {
    let mut chunk = Vec::new();
    for data in file.data_ranges().map_err(Error::io("stat", path))? {
        let mut at = data.start.max(offset);
        while at < data.end {
            chunk.resize((data.end - at).min(COPY_CHUNK) as usize, 0);
            file.read_exact_at(&mut chunk, at).map_err(Error::io("read", path))?;
            if !is_zero(&chunk) {
                chunk.fill(0);
                file.write_all_at(&chunk, at).map_err(Error::io("write", path))?;
            }
            at += chunk.len() as u64;
        }
    }
    Ok(())
}
