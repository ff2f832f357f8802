//! What systems do differently with files: who may read a new one, reading and writing at a place, and names that outlast a power cut.
//!
//! The tools run on Linux, macOS and Windows; nothing else in them asks which.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

#[cfg(unix)]
use unix as system;
#[cfg(windows)]
use windows as system;

/// Makes what is created readable by nobody but its owner. On Windows that is up to the folder: a user's own are private.
pub trait OwnerOnly {
    /// The same options, for the owner alone.
    fn owner_only(&mut self) -> &mut Self;
}

/// Takes a file that is there already from all others than its owner.
///
/// # Errors
/// It belongs to somebody else.
pub fn protect(file: &File) -> io::Result<()> {
    system::protect(file)
}

/// Fills `buffer` from `offset` on.
///
/// # Errors
/// `UnexpectedEof` where the file is shorter.
pub fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    system::read_exact_at(file, buffer, offset)
}

/// Fills `buffer` from the kernel's page cache, without waiting for the disk. Returns false if any part is not cached, or if the
/// system cannot read without waiting: only Linux can, and not on every file system.
pub fn read_cached_at(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    #[cfg(target_os = "linux")]
    {
        let length = buffer.len();
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        rustix::io::preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, flags) == Ok(length)
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = (file, buffer, offset);
        false
    }
}

/// Stops reads from updating the file's access time, where the system allows it. That update goes through the file system's journal,
/// so it could make even [`read_cached_at`] wait for the disk.
pub fn skip_access_times(file: &File) {
    #[cfg(target_os = "linux")]
    if let Ok(flags) = rustix::fs::fcntl_getfl(file) {
        // Only the file's owner may set the flag.
        let _ = rustix::fs::fcntl_setfl(file, flags | rustix::fs::OFlags::NOATIME);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

/// Writes all of `data` at `offset`, growing the file where needed.
///
/// # Errors
/// The system does not take it.
pub fn write_all_at(file: &File, data: &[u8], offset: u64) -> io::Result<()> {
    system::write_all_at(file, data, offset)
}

/// The bytes that hold data, in order. All others read as zeros and take no room. Where the system does not tell, that is the whole file.
///
/// # Errors
/// The file cannot be measured.
pub fn data_ranges(file: &File) -> io::Result<Vec<Range<u64>>> {
    system::data_ranges(file)
}

/// Makes the names in a folder durable. An empty path, which the parent of a bare name is, means the present folder.
///
/// # Errors
/// It is no folder, or the disk fails.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    system::sync_folder(if path.as_os_str().is_empty() { Path::new(".") } else { path })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is written at a place is read there, beyond the end is an error, and a hole is no data.
    #[test]
    fn places_are_kept() {
        let folder = tempfile::tempdir().unwrap();
        let mut options = std::fs::OpenOptions::new();
        options.read(true).write(true).create_new(true).owner_only();
        let file = options.open(folder.path().join("f")).unwrap();
        assert_eq!(data_ranges(&file).unwrap(), []);
        write_all_at(&file, b"there", 1 << 20).unwrap();
        let mut found = [0; 5];
        read_exact_at(&file, &mut found, 1 << 20).unwrap();
        assert_eq!(&found, b"there");
        let past_the_end = read_exact_at(&file, &mut found, (1 << 20) + 1).unwrap_err();
        assert_eq!(past_the_end.kind(), io::ErrorKind::UnexpectedEof);
        let ranges = data_ranges(&file).unwrap();
        assert_eq!(ranges.last().unwrap().end, (1 << 20) + 5);
    }

    /// The parent of `f` is an empty path, which means the folder that the process is in.
    #[test]
    fn the_parent_of_a_bare_name_is_synced() {
        sync_folder(Path::new("f").parent().unwrap()).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn others_read_nothing() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("inner");
        std::fs::DirBuilder::new().owner_only().create(&inner).unwrap();
        let path = inner.join("f");
        let file = File::create(&path).unwrap();
        protect(&file).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&inner), mode(&path)), (0o700, 0o600));
    }
}
