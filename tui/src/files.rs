//! File I/O for the operator: new owner-only files, temporary files for the editor, and the `--notes` file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use quorate_files::{OwnerOnly, create_private, private_temp_dir};
use rustix::fs::{Mode, OFlags};
use tempfile::TempDir;

use crate::style::printable;
use crate::system::sudo_user;

/// Writes a new file and returns a status message. Never overwrites an existing file.
pub fn write_new(path: &Path, content: &[u8]) -> String {
    let shown = path.display();
    let opened = OpenOptions::new().write(true).create_new(true).owner_only().open(path);
    match opened.and_then(|mut file| file.write_all(content)) {
        Ok(()) => {
            give_to_sudo_user(path);
            format!("saved {shown}")
        }
        Err(error) => format!("cannot write {shown}: {error}"),
    }
}

/// Gives a new owner-only file to the user who ran `sudo`, who could not read it otherwise.
pub fn give_to_sudo_user(path: &Path) {
    if let Some(owner) = sudo_user() {
        // Some file systems reject a change of owner. The file is still saved, and root can read it.
        let _ = set_owner(path, owner);
    }
}

/// Leaves links alone: whoever can write to the directory could have replaced the file with a link to one of root's.
fn set_owner(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.nlink() != 1 {
        return Err(io::Error::other("the file was replaced"));
    }
    fchown(&file, Some(user), Some(group))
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

    #[test]
    fn a_file_changes_its_owner_but_a_link_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("export");
        std::fs::write(&path, "keys").unwrap();
        let owner_of = |path: &Path| path.metadata().map(|it| (it.uid(), it.gid())).unwrap();
        // Only root can give a file away.
        let owner =
            if rustix::process::geteuid().is_root() { (1000, 1000) } else { owner_of(&path) };
        set_owner(&path, owner).unwrap();
        assert_eq!(owner_of(&path), owner);

        let symbolic = dir.path().join("symbolic");
        std::os::unix::fs::symlink(&path, &symbolic).unwrap();
        assert!(set_owner(&symbolic, owner).is_err());
        let hard = dir.path().join("hard");
        std::fs::hard_link(&path, &hard).unwrap();
        assert!(set_owner(&hard, owner).is_err());
    }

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
