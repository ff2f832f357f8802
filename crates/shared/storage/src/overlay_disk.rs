//! A copy-on-write disk: reads come from the real files, and writes stay in memory.
//!
//! An engine that opens a killed member's database first repairs it, which needs writes. This disk allows that without
//! modifying the member's files.

use quorate_etcd_files::disk::{Disk, File, OsDisk};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

/// The unit of copy-on-write, in bytes.
const BLOCK_BYTES: u64 = 4096;

#[derive(Debug, Default)]
pub(super) struct OverlayDisk {
    names: Mutex<Names>,
}

#[derive(Debug, Default)]
struct Names {
    /// Files that were opened or created.
    files: BTreeMap<PathBuf, Arc<OverlayFile>>,
    removed: BTreeSet<PathBuf>,
}

impl OverlayDisk {
    fn get_or_open(&self, path: &Path) -> io::Result<Arc<OverlayFile>> {
        let mut names = self.names.lock();
        if let Some(file) = names.files.get(path) {
            return Ok(file.clone());
        }
        if names.removed.contains(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let base = OsDisk.open_read(path)?;
        let file = Arc::new(OverlayFile::over(Some(base))?);
        names.files.insert(path.to_owned(), file.clone());
        Ok(file)
    }
}

impl Disk for OverlayDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.get_or_open(path)?)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if self.exists(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = Arc::new(OverlayFile::over(None)?);
        self.names.lock().files.insert(path.to_owned(), file.clone());
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.get_or_open(from)?;
        let mut names = self.names.lock();
        names.files.remove(from);
        names.removed.insert(from.to_owned());
        names.removed.remove(to);
        names.files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        if !self.exists(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut names = self.names.lock();
        names.files.remove(path);
        names.removed.insert(path.to_owned());
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if path.is_dir() { Ok(()) } else { Err(io::ErrorKind::ReadOnlyFilesystem.into()) }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let mut paths: BTreeSet<PathBuf> = OsDisk.list(path)?.into_iter().collect();
        let names = self.names.lock();
        paths.retain(|path| !names.removed.contains(path));
        paths.extend(names.files.keys().filter(|file| file.parent() == Some(path)).cloned());
        Ok(paths.into_iter().collect())
    }

    fn exists(&self, path: &Path) -> bool {
        let names = self.names.lock();
        names.files.contains_key(path) || (!names.removed.contains(path) && path.exists())
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
}

/// A read-only file, overlaid with the blocks written to it.
#[derive(Debug)]
struct OverlayFile {
    base: Option<Arc<dyn File>>,
    state: Mutex<OverlayState>,
}

#[derive(Debug, Default)]
struct OverlayState {
    blocks: BTreeMap<u64, Vec<u8>>,
    length: u64,
    /// How much of the underlying file is still valid. The overlay may have been truncated and then extended again.
    base_length: u64,
}

impl OverlayFile {
    fn over(base: Option<Arc<dyn File>>) -> io::Result<OverlayFile> {
        let length = base.as_ref().map_or(Ok(0), |file| file.len())?;
        let state = OverlayState { blocks: BTreeMap::new(), length, base_length: length };
        Ok(OverlayFile { base, state: Mutex::new(state) })
    }

    /// Fills `buffer` from the underlying file, with zeros past its valid length.
    fn read_base(&self, state: &OverlayState, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let n_present = state.base_length.saturating_sub(offset).min(buffer.len() as u64) as usize;
        let (present, past_end) = buffer.split_at_mut(n_present);
        past_end.fill(0);
        match &self.base {
            Some(file) if !present.is_empty() => file.read_exact_at(present, offset),
            _ => Ok(()),
        }
    }
}

/// Splits `offset..offset + length` at block boundaries. Yields the block number, offset in the block, offset in the
/// buffer, and length.
fn split_by_block(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, usize, usize)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == length {
            return None;
        }
        let at = offset + done as u64;
        let in_block = (at % BLOCK_BYTES) as usize;
        let n_bytes = (BLOCK_BYTES as usize - in_block).min(length - done);
        let part = (at / BLOCK_BYTES, in_block, done, n_bytes);
        done += n_bytes;
        Some(part)
    })
}

impl File for OverlayFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let state = self.state.lock();
        if offset + buffer.len() as u64 > state.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_base(&state, buffer, offset)?;
        for (number, in_block, start, n_bytes) in split_by_block(offset, buffer.len()) {
            if let Some(block) = state.blocks.get(&number) {
                buffer[start..start + n_bytes]
                    .copy_from_slice(&block[in_block..in_block + n_bytes]);
            }
        }
        Ok(())
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        for (number, in_block, start, n_bytes) in split_by_block(offset, data.len()) {
            if !state.blocks.contains_key(&number) {
                let mut block = vec![0; BLOCK_BYTES as usize];
                if n_bytes < block.len() {
                    self.read_base(&state, &mut block, number * BLOCK_BYTES)?;
                }
                state.blocks.insert(number, block);
            }
            if let Some(block) = state.blocks.get_mut(&number) {
                block[in_block..in_block + n_bytes].copy_from_slice(&data[start..start + n_bytes]);
            }
        }
        state.length = state.length.max(offset + data.len() as u64);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        if length < state.length {
            state.base_length = state.base_length.min(length);
            state.blocks.split_off(&length.div_ceil(BLOCK_BYTES));
            let in_block = (length % BLOCK_BYTES) as usize;
            if let Some(block) = state.blocks.get_mut(&(length / BLOCK_BYTES)) {
                block[in_block..].fill(0);
            }
        }
        state.length = length;
        Ok(())
    }

    /// Called when the file is opened, at which point it still equals the underlying file.
    fn data_ranges(&self) -> io::Result<Vec<Range<u64>>> {
        let state = self.state.lock();
        match &self.base {
            Some(base) if state.blocks.is_empty() => base.data_ranges(),
            _ => Ok(std::iter::once(0..state.length).collect()),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.state.lock().length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes made through the overlay can be read back, and the underlying file is not modified.
    #[test]
    fn writes_never_reach_the_underlying_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let before: Vec<u8> = (0..20_000_u32).map(|n| n as u8).collect();
        std::fs::write(&path, &before).unwrap();
        let disk = OverlayDisk::default();
        let file = disk.open(&path).unwrap();
        let mut model = before.clone();
        let steps: [(u64, usize); 6] =
            [(0, 10), (4090, 20), (8192, 4096), (19_990, 50), (30_000, 5), (4000, 9000)];
        for (step, (offset, length)) in steps.into_iter().enumerate() {
            let data = vec![200 + step as u8; length];
            file.write_all_at(&data, offset).unwrap();
            let end = offset as usize + length;
            model.resize(model.len().max(end), 0);
            model[offset as usize..end].copy_from_slice(&data);
            if step == 3 {
                file.set_len(9000).unwrap();
                model.truncate(9000);
            }
            let mut found = vec![0; file.len().unwrap() as usize];
            file.read_exact_at(&mut found, 0).unwrap();
            assert!(found == model, "step {step}");
        }
        disk.remove_file(&path).unwrap();
        assert!(!disk.exists(&path) && disk.open(&path).is_err());
        assert!(std::fs::read(&path).unwrap() == before);
    }
}
