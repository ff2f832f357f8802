//! A private temporary directory for a downloaded snapshot or the export of a stopped member.

use std::path::Path;

use quorate_files::private_temp_dir;
use tempfile::TempDir;

/// A temporary directory that is removed on drop. Callers drop it right after opening the file in it, which stays
/// readable through the open handle. From then on, even a killed dashboard leaves no unencrypted data behind.
pub struct Scratch(TempDir);

impl Scratch {
    pub fn new() -> Result<Self, String> {
        private_temp_dir("quorate-tui-", &std::env::temp_dir()).map(Self).map_err(|error| {
            format!("cannot create a temporary directory: {error}. Set TMPDIR to a writable one.")
        })
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// The size of all files in it.
    pub fn bytes(&self) -> u64 {
        bytes_under(self.path())
    }
}

fn bytes_under(dir: &Path) -> u64 {
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_under(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}
