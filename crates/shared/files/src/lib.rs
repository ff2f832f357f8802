//! File operations for Linux and macOS: owner-only permissions, positioned I/O and directory syncs.

pub mod durable;
mod error;
mod replace;
mod xdg;

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{
    DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown,
};
use std::path::Path;

use rustix::fs::{FileType, Mode, SeekFrom, fchmod, fstat, seek};
use rustix::io::Errno;
use tempfile::TempDir;

pub use error::FileError;
pub use replace::{AtomicWrite, rename_durably};
pub use xdg::{user_config_dir, user_state_dir};

/// Creates files and directories that only their owner can read.
pub trait OwnerOnly {
    fn owner_only(&mut self) -> &mut Self;
}

impl OwnerOnly for OpenOptions {
    fn owner_only(&mut self) -> &mut Self {
        self.mode(0o600)
    }
}

impl OwnerOnly for DirBuilder {
    fn owner_only(&mut self) -> &mut Self {
        self.mode(0o700)
    }
}

/// Creates a file that only its owner can read, in place of any leftover of the same name. Truncating a leftover would keep its
/// permissions, or follow it if it is a symbolic link.
pub fn create_private(path: &Path) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::options().read(true).write(true).create_new(true).owner_only().open(path),
    }
}

/// Creates a temporary directory that only its owner can enter. It is deleted when the result is dropped.
pub fn private_temp_dir(prefix: &str, parent: &Path) -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.permissions(Permissions::from_mode(0o700));
    builder.prefix(prefix).tempdir_in(parent)
}

/// Restricts an existing file to its owner. Fails if another user owns it.
pub fn protect(file: &File) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(0o600))
}

/// Restricts stdout to its owner if it is a regular file, which a shell's `> FILE` usually creates readable by everyone. Fails if
/// that file is shared and another user owns it.
pub fn protect_stdout() -> io::Result<()> {
    let mode = fstat(io::stdout())?.st_mode;
    // Only the owner may change the mode, and under `sudo -u` that is another account.
    let is_shared = Mode::from_raw_mode(mode).intersects(Mode::RWXG | Mode::RWXO);
    if is_shared && FileType::from_raw_mode(mode) == FileType::RegularFile {
        fchmod(io::stdout(), Mode::RUSR | Mode::WUSR)?;
    }
    Ok(())
}

/// Gives a file or a tree the owner and group of `original`, so that a server can open what root has written for it. Follows
/// no symbolic link. Does nothing if this user may not give files away.
pub fn keep_owner(path: &Path, original: &Metadata) -> io::Result<()> {
    match set_owner(path, original) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
        outcome => outcome?,
    }
    if !path.symlink_metadata()?.is_dir() {
        return Ok(());
    }
    path.read_dir()?.try_for_each(|entry| keep_owner(&entry?.path(), original))
}

fn set_owner(path: &Path, original: &Metadata) -> io::Result<()> {
    let now = path.symlink_metadata()?;
    // A file with a second name was not written for the server, and may be anyone's.
    if (now.uid(), now.gid()) == (original.uid(), original.gid())
        || (now.is_file() && now.nlink() > 1)
    {
        return Ok(());
    }
    lchown(path, Some(original.uid()), Some(original.gid()))
}

/// Fails with `UnexpectedEof` if the file is too short.
pub fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    file.read_exact_at(buffer, offset)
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

/// Reserves disk blocks for a range of the file, without changing its length or contents. Does nothing except on Linux.
pub fn allocate(file: &File, range: Range<u64>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        let flags = rustix::fs::FallocateFlags::KEEP_SIZE;
        Ok(rustix::fs::fallocate(file, flags, range.start, range.end - range.start)?)
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = (file, range);
        Ok(())
    }
}

/// Extends the file if needed.
pub fn write_all_at(file: &File, data: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(data, offset)
}

/// The byte ranges of a sparse file that hold data, in order. If the OS cannot report holes, returns the whole file.
pub fn data_ranges(file: &File) -> io::Result<Vec<Range<u64>>> {
    let (length, mut ranges, mut at) = (file.metadata()?.len(), Vec::new(), 0);
    while at < length {
        match (seek(file, SeekFrom::Data(at)), seek(file, SeekFrom::Hole(at))) {
            // The rest of the file is a hole.
            (Err(Errno::NXIO), _) => break,
            (Ok(start), Ok(end)) if start == at => {
                ranges.push(start..end);
                at = end;
            }
            (Ok(start), Ok(_)) => at = start,
            (Err(_), _) | (_, Err(_)) => {
                ranges.push(at..length);
                break;
            }
        }
    }
    Ok(ranges)
}

/// Makes a directory's entries durable. An empty path, which is the parent of a bare file name, means the current directory.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positioned_writes_are_read_back() {
        let temp_dir = tempfile::tempdir().unwrap();
        let file = create_private(&temp_dir.path().join("f")).unwrap();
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

    /// The parent of `f` is the empty path.
    #[test]
    fn the_parent_of_a_bare_name_is_synced() {
        sync_directory(Path::new("f").parent().unwrap()).unwrap();
    }

    #[test]
    fn only_the_owner_has_access() {
        let temp_dir = tempfile::tempdir().unwrap();
        let inner = temp_dir.path().join("inner");
        DirBuilder::new().owner_only().create(&inner).unwrap();
        let path = inner.join("f");
        let file = File::create(&path).unwrap();
        protect(&file).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&inner), mode(&path)), (0o700, 0o600));
    }

    #[test]
    fn a_leftover_link_is_replaced_by_a_private_file() {
        use std::os::unix::fs::symlink;
        let temp_dir = tempfile::tempdir().unwrap();
        let (path, other) = (temp_dir.path().join("f"), temp_dir.path().join("other"));
        fs::write(&other, "kept").unwrap();
        symlink(&other, &path).unwrap();
        create_private(&path).unwrap();
        assert_eq!(fs::read(other).unwrap(), b"kept");
        assert_eq!(path.symlink_metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
