//! Keeps the values that a plan has read. Nothing is then read twice, and a later compaction cannot take them away.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::SEGMENT_BYTES;

use crate::{Entry, Error, Result};

/// Beyond this, the values move to a file.
const MEMORY_BYTES: usize = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct Stash {
    directory: PathBuf,
    /// It has no name, so it cannot be left behind.
    file: Option<File>,
    n_in_file: u64,
    /// What follows the file.
    recent: Vec<u8>,
}

impl Stash {
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), ..Self::default() }
    }

    pub fn keep(&mut self, entry: &mut Entry, value: &[u8]) -> Result<()> {
        if self.recent.len() + value.len() > MEMORY_BYTES {
            self.spill().map_err(Error::Scratch)?;
        }
        entry.stashed_at = Some(self.n_in_file + self.recent.len() as u64);
        self.recent.extend_from_slice(value);
        Ok(())
    }

    /// `None` if the entry's value was not kept.
    pub fn value(&self, entry: &Entry) -> Result<Option<Bytes>> {
        let Some(offset) = entry.stashed_at else { return Ok(None) };
        let mut value = vec![0; entry.size as usize];
        match &self.file {
            Some(file) if offset < self.n_in_file => {
                quorate_files::read_exact_at(file, &mut value, offset).map_err(Error::Scratch)?;
            }
            _ => {
                let start = (offset - self.n_in_file) as usize;
                value.copy_from_slice(&self.recent[start..][..entry.size as usize]);
            }
        }
        Ok(Some(value.into()))
    }

    fn spill(&mut self) -> io::Result<()> {
        std::fs::create_dir_all(&self.directory)?;
        // The disk may be a member's, which exits if it cannot create its next WAL segment.
        if OsDisk.free_bytes(&self.directory)? < SEGMENT_BYTES + self.recent.len() as u64 {
            let what = format!("{} has too little free space", self.directory.display());
            return Err(io::Error::new(io::ErrorKind::StorageFull, what));
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(&self.directory)?),
        };
        file.write_all(&self.recent)?;
        self.n_in_file += self.recent.len() as u64;
        self.recent.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn values_come_back_from_the_file_and_from_memory() {
        let directory = tempfile::tempdir().unwrap();
        let mut stash = Stash::new(directory.path());
        let sizes = [0, MEMORY_BYTES - 1, 2, 0, MEMORY_BYTES - 1, 3];
        let mut kept = Vec::new();
        for (size, letter) in sizes.into_iter().zip(b'a'..) {
            let mut entry = Entry { size: size as u64, ..Entry::of(&KeyValue::default()) };
            stash.keep(&mut entry, &vec![letter; size]).unwrap();
            kept.push((entry, letter));
        }
        assert!(stash.n_in_file > 0 && stash.recent.len() <= MEMORY_BYTES);
        for (entry, letter) in kept {
            let value = stash.value(&entry).unwrap().unwrap();
            assert!(value == vec![letter; entry.size as usize]);
        }
    }
}
