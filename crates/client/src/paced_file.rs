//! Writes a snapshot to disk without stalling a member that shares that disk.
//!
//! One sync at the end would queue the whole file on the device, and every WAL sync would wait behind it.

use std::fs::File;
use std::io::{self, Write};

/// Bytes written between syncs. A WAL sync waits behind at most this much: 16 ms on a disk of
/// 125 MB/s. Smaller steps would make the syncs' latency dominate.
const STEP_BYTES: usize = 2 << 20;

/// Syncs the file after every few megabytes. The caller must still sync it at the end.
#[derive(Debug)]
pub struct PacedFile<'a> {
    file: &'a File,
    unsynced: usize,
}

impl<'a> PacedFile<'a> {
    /// Writes at the current position of `file`.
    pub fn new(file: &'a File) -> Self {
        Self { file, unsynced: 0 }
    }
}

impl Write for PacedFile<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.unsynced >= STEP_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        let written = self.file.write(data)?;
        self.unsynced += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
