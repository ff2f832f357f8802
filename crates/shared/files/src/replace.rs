//! Replaces a file atomically: write under a temporary name, then rename.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// How to write the file that takes the place of another.
#[derive(Clone, Copy, Debug)]
pub struct AtomicWrite<'a> {
    /// The temporary name, in the target's directory. A leftover of that name is removed, and never followed.
    pub part: &'a Path,
    /// The umask applies.
    pub mode: u32,
    /// Whether the new file must survive a power loss.
    pub is_durable: bool,
}

impl AtomicWrite<'_> {
    /// `fill` writes the content, and may change the owner or the mode. After an error, no temporary file is left.
    pub fn write(
        self,
        path: &Path,
        fill: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        // If the leftover stays, creating the file reports it.
        let _ = fs::remove_file(self.part);
        let mut file =
            File::options().write(true).create_new(true).mode(self.mode).open(self.part)?;
        let written = fill(&mut file).and_then(|()| {
            if self.is_durable {
                rename_durably(&file, self.part, path)
            } else {
                fs::rename(self.part, path)
            }
        });
        written.inspect_err(|_| drop(fs::remove_file(self.part)))
    }
}

/// Syncs `file`, which is open at `part`, renames it to `path`, and syncs the directory.
pub fn rename_durably(file: &File, part: &Path, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(part, path)?;
    crate::sync_directory(path.parent().unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_file_is_replaced_whole_or_not_at_all() {
        for is_durable in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let [path, part, other] = ["f", "f.part", "other"].map(|name| dir.path().join(name));
            fs::write(&other, "kept").unwrap();
            symlink(&other, &part).unwrap();
            let atomic = AtomicWrite { part: &part, mode: 0o600, is_durable };
            atomic.write(&path, |file| file.write_all(b"first")).unwrap();
            atomic.write(&path, |_| Err(io::ErrorKind::StorageFull.into())).unwrap_err();
            assert_eq!(fs::read(&path).unwrap(), b"first");
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            assert_eq!(fs::read(&other).unwrap(), b"kept");
            assert!(!part.exists());
        }
    }
}
