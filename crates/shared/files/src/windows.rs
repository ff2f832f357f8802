//! The implementation for Windows, where files inherit their directory's permissions.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::windows::fs::FileExt;
use std::path::Path;

use crate::OwnerOnly;

impl OwnerOnly for OpenOptions {
    fn owner_only(&mut self) -> &mut Self {
        self
    }
}

impl OwnerOnly for DirBuilder {
    fn owner_only(&mut self) -> &mut Self {
        self
    }
}

pub fn protect(_file: &File) -> io::Result<()> {
    Ok(())
}

pub fn protect_stdout() -> io::Result<()> {
    Ok(())
}

pub fn read_exact_at(file: &File, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !buffer.is_empty() {
        let n_read = file.seek_read(buffer, offset)?;
        if n_read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buffer = &mut buffer[n_read..];
        offset += n_read as u64;
    }
    Ok(())
}

pub fn write_all_at(file: &File, mut data: &[u8], mut offset: u64) -> io::Result<()> {
    while !data.is_empty() {
        let n_written = file.seek_write(data, offset)?;
        if n_written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        data = &data[n_written..];
        offset += n_written as u64;
    }
    Ok(())
}

pub fn data_ranges(file: &File) -> io::Result<Vec<Range<u64>>> {
    let whole = 0..file.metadata()?.len();
    Ok(std::iter::once(whole).filter(|range| !range.is_empty()).collect())
}

/// NTFS journals directory changes, and a directory cannot be opened for flushing.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    path.metadata().map(drop)
}

/// Files inherit their directory's ACL.
pub fn set_owner(_: &Path, _: &std::fs::Metadata) -> io::Result<()> {
    Ok(())
}
