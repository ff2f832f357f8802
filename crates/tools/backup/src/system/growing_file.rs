//! Reads a file while another thread still writes it.
//!
//! Unlike a pipe, this never makes the writer wait, and the reader sees what the file really holds.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use quorate_files::durable::create_private_file;

use crate::error::{BackupError, Result};

/// Creates a private file. Its reader reaches the end only after the [`Growth`] is dropped.
pub(crate) fn create(path: &Path) -> Result<(File, Growth, Tail)> {
    let output = create_private_file(path)?;
    let file = File::open(path).map_err(BackupError::io("open", path))?;
    let (growth, grown) = sync_channel(1);
    Ok((output, Growth(growth), Tail { file, grown }))
}

/// The writer's link to the reader.
pub(crate) struct Growth(SyncSender<()>);

impl Growth {
    /// Wraps the file's unbuffered writer, so that each write wakes the reader.
    pub(crate) fn announcing(self, output: impl Write) -> impl Write {
        Announcing { output, growth: self }
    }
}

struct Announcing<W> {
    output: W,
    growth: Growth,
}

impl<W: Write> Write for Announcing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n_written = self.output.write(bytes)?;
        // This fails only if a wakeup is pending, or the reader is gone.
        let _ = self.growth.0.try_send(());
        Ok(n_written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Reads the file from its start, and waits for more like `tail -f`.
pub(crate) struct Tail {
    file: File,
    grown: Receiver<()>,
}

impl Read for Tail {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let n_read = self.file.read(buffer)?;
            // A pending wakeup is delivered even after the writer is gone, so no write is missed.
            if n_read > 0 || buffer.is_empty() || self.grown.recv().is_err() {
                return Ok(n_read);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reader_gets_every_write_and_ends_with_the_writer() {
        let directory = tempfile::tempdir().unwrap();
        for n_writes in 0..30 {
            let (file, growth, tail) = create(&directory.path().join("file")).unwrap();
            let reader = std::thread::spawn(|| io::read_to_string(tail).unwrap());
            let mut writer = growth.announcing(file);
            for _ in 0..n_writes {
                std::thread::sleep(std::time::Duration::from_micros(1));
                writer.write_all(b"ab").unwrap();
            }
            drop(writer);
            assert_eq!(reader.join().unwrap(), "ab".repeat(n_writes));
        }
    }
}
