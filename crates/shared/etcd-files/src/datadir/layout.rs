//! The paths inside a data directory, and its lock.

use std::fs;
use std::path::{Component, Path, PathBuf};

use super::lock::{Access, FileLock};
use crate::error::Result;

/// A data directory, and optionally a separate WAL directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataDir {
    root: PathBuf,
    wal: Option<PathBuf>,
}

impl DataDir {
    /// Reads both paths as etcd does. Unless it is empty, `wal` overrides the default WAL directory,
    /// `member/wal`.
    pub fn new(root: &Path, wal: Option<&Path>) -> DataDir {
        let wal = wal.filter(|wal| !wal.as_os_str().is_empty());
        DataDir { root: clean(root), wal: wal.map(clean) }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The `member` directory, which holds all of the member's data.
    pub fn member(&self) -> PathBuf {
        self.root.join("member")
    }

    /// The WAL directory.
    pub fn wal(&self) -> PathBuf {
        self.wal.clone().unwrap_or_else(|| self.member().join("wal"))
    }

    /// The WAL's path relative to `member`, or `None` if the WAL is outside `member`.
    ///
    /// Relative paths, `..` and symlinks are resolved, so that a WAL inside `member` is always
    /// recognized. If it were missed, it would be moved along with `member`, or prevent `member`
    /// from being created.
    pub fn wal_in_member(&self) -> Option<PathBuf> {
        let Some(wal) = &self.wal else { return Some(PathBuf::from("wal")) };
        let member = resolve(&self.member());
        // The WAL path may itself be a symlink, either out of `member` or into it.
        let paths = [resolve_parent(wal), resolve(wal)];
        paths.iter().find_map(|wal| wal.strip_prefix(&member).ok()).map(Path::to_owned)
    }

    /// `member/snap`.
    pub fn snap(&self) -> PathBuf {
        self.member().join("snap")
    }

    /// etcd's database.
    pub fn database(&self) -> PathBuf {
        self.snap().join("db")
    }

    /// A snapshot database fully received from the leader, for log index `index`.
    pub fn received_database(&self, index: u64) -> PathBuf {
        self.snap().join(format!("{index:016x}.snap.db"))
    }

    /// Whether no server has the database open. bbolt holds an exclusive lock while one does.
    pub fn is_idle(&self) -> Result<bool> {
        Ok(FileLock::try_take(&self.database(), Access::Shared)?.is_some())
    }

    /// Takes bbolt's lock, which keeps etcd out without modifying the directory. Returns `None` if
    /// a server holds it.
    pub fn lock(&self) -> Result<Option<FileLock>> {
        FileLock::try_take(&self.database(), Access::Exclusive)
    }

    /// True when the root is absent, or an empty directory.
    pub fn is_empty(&self) -> bool {
        match fs::read_dir(&self.root) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        }
    }
}

/// Removes trailing slashes, and resolves `..` without following symlinks, as Go's `filepath.Join`
/// does for etcd. Earlier releases left `..` to the kernel, so data that is only there still counts.
fn clean(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for part in path.components() {
        match (part, cleaned.components().next_back()) {
            (Component::ParentDir, Some(Component::Normal(_))) => drop(cleaned.pop()),
            _ => cleaned.push(part),
        }
    }
    if cleaned.as_os_str().is_empty() {
        cleaned.push(Component::CurDir);
    }
    // Paths are compared by their components, so only `..` leads to I/O.
    let is_elsewhere = cleaned != path && has_data(path) && !has_data(&cleaned);
    if is_elsewhere { path.components().collect() } else { cleaned }
}

/// Whether `dir` is in use as a data directory or a WAL directory.
fn has_data(dir: &Path) -> bool {
    let mut paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.any(|path| path.ends_with("member") || path.extension().is_some_and(|end| end == "wal"))
}

/// Resolves symlinks, `.` and `..`. Components that do not exist are resolved lexically.
pub fn resolve(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let exists =
        |ancestor: &Path| ancestor.canonicalize().ok().map(|real| (real, ancestor.to_owned()));
    let Some((mut resolved, ancestor)) = absolute.ancestors().find_map(exists) else {
        return absolute;
    };
    for part in absolute.strip_prefix(&ancestor).unwrap_or(Path::new("")).components() {
        match part {
            Component::ParentDir => drop(resolved.pop()),
            Component::Normal(name) => resolved.push(name),
            _ => {}
        }
    }
    resolved
}

/// Like [`resolve`], but does not follow a symlink in the last component.
fn resolve_parent(path: &Path) -> PathBuf {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => resolve(parent).join(name),
        _ => resolve(path),
    }
}
