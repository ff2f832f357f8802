//! Durable changes to files that Quorate does not own. The owner, the mode and the SELinux label are preserved.

use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use quorate_etcd_files::datadir::resolve;
use quorate_files::durable::{set_mode, sync_parent};
use quorate_files::{AtomicWrite, FileError};
use rustix::fs::{XattrFlags, getxattr, lsetxattr};
use similar::{Algorithm, ChangeTag, capture_diff_slices};

type Result<T> = std::result::Result<T, FileError>;

const SELINUX_LABEL: &str = "security.selinux";
const LABEL_BYTES_MAX: usize = 4096;
const NEW_FILE_MODE: u32 = 0o644;

#[derive(Clone, Debug)]
pub struct Attributes {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    label: Option<Vec<u8>>,
}

impl Attributes {
    /// `None` if the file does not exist.
    pub fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        let mut buffer = [0; LABEL_BYTES_MAX];
        let length = getxattr(path, SELINUX_LABEL, &mut buffer[..]).ok();
        Some(Self {
            uid: metadata.uid(),
            gid: metadata.gid(),
            mode: metadata.mode() & 0o7777,
            label: length.map(|length| buffer[..length].to_vec()),
        })
    }

    pub fn apply(&self, path: &Path) -> Result<()> {
        self.apply_owner(path)?;
        set_mode(path, self.mode)
    }

    /// Applies the owner and the label to everything under `root`. The mode is applied only to directories.
    pub fn apply_to_tree(&self, root: &Path) -> Result<()> {
        for entry in fs::read_dir(root).map_err(FileError::of("read", root))? {
            let path = entry.map_err(FileError::of("read", root))?.path();
            match path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
                true => self.apply_to_tree(&path)?,
                false => self.apply_owner(&path)?,
            }
        }
        self.apply(root)
    }

    fn apply_owner(&self, path: &Path) -> Result<()> {
        lchown(path, Some(self.uid), Some(self.gid))
            .map_err(FileError::of("set the owner of", path))?;
        let Some(label) = &self.label else { return Ok(()) };
        lsetxattr(path, SELINUX_LABEL, label, XattrFlags::empty())
            .map_err(|errno| FileError::of("set the SELinux label of", path)(errno.into()))
    }
}

/// `None` if the file does not exist.
pub fn read(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::of("read", path)(error)),
    }
}

/// Replaces or creates a config file atomically.
pub fn write(path: &Path, text: &str) -> Result<()> {
    write_with(&resolve(path), text, Attributes::of(path))
}

fn write_with(path: &Path, text: &str, attributes: Option<Attributes>) -> Result<()> {
    create_parent(path)?;
    // The kubelet ignores names that start with a dot.
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let part = path.with_file_name(format!(".{name}.part"));
    let fill = |file: &mut File| {
        file.write_all(text.as_bytes())?;
        match attributes {
            Some(attributes) => attributes.apply(&part).map_err(std::io::Error::other),
            None => file.set_permissions(Permissions::from_mode(NEW_FILE_MODE)),
        }
    };
    let atomic = AtomicWrite { part: &part, mode: 0o600, is_durable: true };
    atomic.write(path, fill).map_err(FileError::of("write", path))
}

/// Moves a config file, also to another file system.
pub fn move_file(from: &Path, to: &Path) -> Result<()> {
    create_parent(to)?;
    match rename(from, to) {
        Err(FileError { source, .. }) if source.kind() == ErrorKind::CrossesDevices => {
            let text = fs::read_to_string(from).map_err(FileError::of("read", from))?;
            write_with(to, &text, Attributes::of(from))?;
            remove(from)
        }
        renamed => renamed,
    }
}

pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(FileError::of("rename", from))?;
    sync_parent(to)?;
    sync_parent(from)
}

/// Succeeds if the file does not exist.
pub fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_parent(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(FileError::of("remove", path)(error)),
    }
}

pub fn create_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(Path::new("/"));
    let is_missing = |directory: &&Path| directory.file_name().is_some() && !directory.exists();
    let missing = Vec::from_iter(parent.ancestors().take_while(is_missing));
    // Under a permissive umask, others could otherwise replace the config file.
    let created = fs::DirBuilder::new().recursive(true).mode(0o755).create(parent);
    created.map_err(FileError::of("create", parent))?;
    // Under a strict umask, the member's account could otherwise not reach its files.
    missing.into_iter().try_for_each(|directory| set_mode(directory, 0o755))
}

/// Appends `suffix` to the last component of `path`.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.components().collect::<PathBuf>().into_os_string();
    name.push(suffix);
    name.into()
}

/// The removed (`-`) and added (`+`) lines. A line that both texts have is never shown, even if it has moved, because it may
/// hold a secret.
pub fn changed_lines(old: &[String], new: &[String]) -> Vec<(char, String)> {
    let hunks = capture_diff_slices(Algorithm::Myers, old, new);
    let lines = hunks.iter().flat_map(|hunk| hunk.iter_changes(old, new));
    let changed = lines.filter_map(|line| match (line.tag(), line.value()) {
        (ChangeTag::Delete, line) if !new.contains(&line) => Some(('-', line)),
        (ChangeTag::Insert, line) if !old.contains(&line) => Some(('+', line)),
        _ => None,
    });
    changed.collect()
}
