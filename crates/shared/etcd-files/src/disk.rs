//! The file system interface used by all code that needs durability.
//!
//! Production uses [`OsDisk`]. Tests substitute a disk that fails, fills up or loses unsynced data.
//! The contract is POSIX's: data is durable once [`File::sync_data`] returns, and a name is durable
//! once [`Disk::sync_dir`] of its directory returns.

use quorate_files::OwnerOnly;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An open file. Positions are byte offsets from the start; there is no cursor.
pub trait File: Send + Sync + std::fmt::Debug {
    /// Fills `buffer` from `offset`. Fails with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Fills `buffer` from `offset` if the data is in the page cache; otherwise returns false.
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }
    /// Writes all of `data` at `offset`, growing the file if needed.
    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()>;
    /// Makes all bytes written so far, and the length, durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Truncates the file to `length` bytes, or extends it with zeros.
    fn set_len(&self, length: u64) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    /// Reserves blocks for a range, so that writing it is cheaper. Does not change the length or the
    /// contents.
    fn allocate(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// The allocated ranges of a sparse file, in order. Everything else reads as zeros. Returns the
    /// whole file if the file system does not report holes.
    fn data_ranges(&self) -> io::Result<Vec<Range<u64>>> {
        Ok(std::iter::once(0..self.len()?).collect())
    }
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Operations on directories and file names.
pub trait Disk: Send + Sync + std::fmt::Debug + 'static {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Opens an existing file for reading only, so that files of other users and read-only mounts
    /// can be read.
    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.open(path)
    }
    /// Creates a file with mode 0600. Fails with `AlreadyExists` if it exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Atomically renames a file or directory, replacing `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and its parents with mode 0700. Succeeds if it exists.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory recursively, to clean up unfinished work. Only the real disk supports
    /// it.
    fn remove_dir_all(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Names in a directory, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;
    fn exists(&self, path: &Path) -> bool;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Bytes that this user can still write to the file system that holds a directory.
    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}

/// The operating system's disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsDisk;

impl File for fs::File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        quorate_files::read_exact_at(self, buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        quorate_files::read_cached_at(self, buffer, offset)
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        quorate_files::write_all_at(self, data, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        fs::File::sync_data(self)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        fs::File::set_len(self, length)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        quorate_files::allocate(self, range)
    }

    fn data_ranges(&self) -> io::Result<Vec<Range<u64>>> {
        quorate_files::data_ranges(self)
    }
}

impl Disk for OsDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(true).open(path)?;
        quorate_files::skip_access_times(&file);
        Ok(Arc::new(file))
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(fs::File::open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        let file = options.read(true).write(true).create_new(true).owner_only().open(path)?;
        quorate_files::skip_access_times(&file);
        Ok(Arc::new(file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).owner_only().create(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
        let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        Ok(paths)
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        quorate_files::sync_directory(path)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Holes are excluded from the data ranges, including one at the end.
    #[test]
    fn data_ranges_exclude_holes() {
        let temp_dir = tempfile::tempdir().unwrap();
        let file = OsDisk.create(&temp_dir.path().join("f")).unwrap();
        assert_eq!(file.data_ranges().unwrap(), []);
        file.set_len(10 << 20).unwrap();
        file.write_all_at(&[1; 4096], 1 << 20).unwrap();
        file.write_all_at(&[1; 4096], 5 << 20).unwrap();
        let bytes: u64 =
            file.data_ranges().unwrap().iter().map(|range| range.end - range.start).sum();
        assert!((8192..1 << 20).contains(&bytes), "{bytes} bytes");
    }
}
