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
    fn find(&self, path: &Path) -> io::Result<Arc<OverlayFile>> {
        let mut names = self.names.lock();
        if let Some(file) = names.files.get(path) {
            return Ok(file.clone());
        }
        if names.removed.contains(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let below = OsDisk.open_read(path)?;
        let file = Arc::new(OverlayFile::over(Some(below))?);
        names.files.insert(path.to_owned(), file.clone());
        Ok(file)
    }
}

impl Disk for OverlayDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.find(path)?)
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
        let file = self.find(from)?;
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
    below: Option<Arc<dyn File>>,
    above: Mutex<OverlayState>,
}

#[derive(Debug, Default)]
struct OverlayState {
    blocks: BTreeMap<u64, Vec<u8>>,
    length: u64,
    /// How much of the underlying file is still valid. The overlay may have been truncated and then extended again.
    below_length: u64,
}

impl OverlayFile {
    fn over(below: Option<Arc<dyn File>>) -> io::Result<OverlayFile> {
        let length = below.as_ref().map_or(Ok(0), |file| file.len())?;
        let above = OverlayState { blocks: BTreeMap::new(), length, below_length: length };
        Ok(OverlayFile { below, above: Mutex::new(above) })
    }

    /// Fills `buffer` from the underlying file, with zeros past its valid length.
    fn read_below(&self, above: &OverlayState, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let n_present = above.below_length.saturating_sub(offset).min(buffer.len() as u64) as usize;
        let (there, behind) = buffer.split_at_mut(n_present);
        behind.fill(0);
        match &self.below {
            Some(file) if !there.is_empty() => file.read_exact_at(there, offset),
            _ => Ok(()),
        }
    }
}

/// Splits `offset..offset + length` at block boundaries. Yields the block number, offset in the block, offset in the
/// buffer, and length.
fn parts(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, usize, usize)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == length {
            return None;
        }
        let at = offset + done as u64;
        let inside = (at % BLOCK_BYTES) as usize;
        let n_bytes = (BLOCK_BYTES as usize - inside).min(length - done);
        let part = (at / BLOCK_BYTES, inside, done, n_bytes);
        done += n_bytes;
        Some(part)
    })
}

impl File for OverlayFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let above = self.above.lock();
        if offset + buffer.len() as u64 > above.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_below(&above, buffer, offset)?;
        for (number, inside, start, n_bytes) in parts(offset, buffer.len()) {
            if let Some(block) = above.blocks.get(&number) {
                buffer[start..start + n_bytes].copy_from_slice(&block[inside..inside + n_bytes]);
            }
        }
        Ok(())
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut above = self.above.lock();
        for (number, inside, start, n_bytes) in parts(offset, data.len()) {
            if !above.blocks.contains_key(&number) {
                let mut block = vec![0; BLOCK_BYTES as usize];
                if n_bytes < block.len() {
                    self.read_below(&above, &mut block, number * BLOCK_BYTES)?;
                }
                above.blocks.insert(number, block);
            }
            if let Some(block) = above.blocks.get_mut(&number) {
                block[inside..inside + n_bytes].copy_from_slice(&data[start..start + n_bytes]);
            }
        }
        above.length = above.length.max(offset + data.len() as u64);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut above = self.above.lock();
        if length < above.length {
            above.below_length = above.below_length.min(length);
            above.blocks.split_off(&length.div_ceil(BLOCK_BYTES));
            let inside = (length % BLOCK_BYTES) as usize;
            if let Some(block) = above.blocks.get_mut(&(length / BLOCK_BYTES)) {
                block[inside..].fill(0);
            }
        }
        above.length = length;
        Ok(())
    }

    /// Called when the file is opened, at which point it still equals the underlying file.
    fn data_ranges(&self) -> io::Result<Vec<Range<u64>>> {
        let above = self.above.lock();
        match &self.below {
            Some(below) if above.blocks.is_empty() => below.data_ranges(),
            _ => Ok(std::iter::once(0..above.length).collect()),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.above.lock().length)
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
