//! The implementation for Linux and macOS.

use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{
    DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown,
};
use std::path::Path;

use rustix::fs::{FileType, Mode, SeekFrom, fchmod, fstat, seek};
use rustix::io::Errno;

use crate::OwnerOnly;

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

pub fn protect(file: &File) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(0o600))
}

pub fn protect_stdout() -> io::Result<()> {
    let mode = fstat(io::stdout())?.st_mode;
    // Only the owner may change the mode, and under `sudo -u` that is another account.
    let is_shared = Mode::from_raw_mode(mode).intersects(Mode::RWXG | Mode::RWXO);
    if is_shared && FileType::from_raw_mode(mode) == FileType::RegularFile {
        fchmod(io::stdout(), Mode::RUSR | Mode::WUSR)?;
    }
    Ok(())
}

pub fn set_owner(path: &Path, original: &Metadata) -> io::Result<()> {
    let now = path.symlink_metadata()?;
    // A file with a second name was not written for the server, and may be anyone's.
    if (now.uid(), now.gid()) == (original.uid(), original.gid())
        || (now.is_file() && now.nlink() > 1)
    {
        return Ok(());
    }
    lchown(path, Some(original.uid()), Some(original.gid()))
}

pub fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    file.read_exact_at(buffer, offset)
}

pub fn write_all_at(file: &File, data: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(data, offset)
}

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

pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
