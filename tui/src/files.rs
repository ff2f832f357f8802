//! File I/O for the operator: new owner-only files, temporary files for the editor, and the `--notes` file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use quorate_files::{OwnerOnly, create_private, private_temp_dir};
use tempfile::TempDir;

use crate::style::printable;

/// Writes a new file and returns a status message. Never overwrites an existing file.
pub fn write_new(path: &Path, content: &[u8]) -> String {
    let shown = path.display();
    let opened = OpenOptions::new().write(true).create_new(true).owner_only().open(path);
    match opened.and_then(|mut file| file.write_all(content)) {
        Ok(()) => format!("saved {shown}"),
        Err(error) => format!("cannot write {shown}: {error}"),
    }
}

/// A temporary file for the editor, in memory if possible. It is deleted on drop.
pub struct FileToEdit {
    path: PathBuf,
    /// Editors put swap files and backups beside the file, or replace it, with any permissions.
    _directory: TempDir,
}

impl FileToEdit {
    pub fn create(content: &[u8]) -> io::Result<Self> {
        let parent = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
        let parent = parent.filter(|dir| dir.is_dir()).unwrap_or_else(std::env::temp_dir);
        let directory = private_temp_dir("quorate-edit-", &parent)?;
        // The extension selects the editor's syntax highlighting.
        let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(content).is_ok();
        let path = directory.path().join(if is_json { "value.json" } else { "value.txt" });
        create_private(&path)?.write_all(content)?;
        Ok(Self { path, _directory: directory })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// How much of the end of a followed file is read.
const TAIL_BYTES: u64 = 4096;

/// The last non-blank line of a file. `None` if there is none or the file is missing.
pub fn last_line(path: &Path) -> Option<String> {
    let mut file = File::open(path).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES))).ok()?;
    let mut tail = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut tail).ok()?;
    let line = tail.split(|byte| *byte == b'\n').rfind(|line| !line.trim_ascii().is_empty())?;
    Some(printable(line.trim_ascii()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last line is used, with escape sequences neutralised.
    #[test]
    fn the_last_line_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        assert_eq!(last_line(&path), None);
        std::fs::write(&path, "one\n\n").unwrap();
        assert_eq!(last_line(&path).as_deref(), Some("one"));
        std::fs::write(&path, format!("{}\ntwo \x1b[2J\r\n", "x".repeat(9000))).unwrap();
        let line = last_line(&path).unwrap();
        assert!(line.starts_with("two ") && !line.contains('\x1b'), "{line:?}");
    }
}
