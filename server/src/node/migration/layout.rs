//! The paths used before, during and after a migration. This module only reads the disk.

use crate::config::Config;
use crate::node::error::{Result, refuse};
use quorate_etcd_files::datadir::{DataDir, resolve};
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(in crate::node) const STAGING: &str = "member.takeover";
/// Appended to the name of a kept directory, followed by a timestamp.
const ORIGINAL_INFIX: &str = ".etcd-";

/// Whether this is the name under which a migration keeps etcd's original directory.
pub(in crate::node) fn is_kept_original(name: &OsStr) -> bool {
    name.to_string_lossy().starts_with("member.etcd-")
}

#[derive(Clone, Debug)]
pub(in crate::node) struct Layout {
    pub(super) root: PathBuf,
    pub(super) log: WalLocation,
    /// The path inside `member` of a symlink to a separate WAL. The migrated directory gets one too.
    pub(super) wal_link: Option<PathBuf>,
    /// `--enable-v2`: the operator relies on v2 keys.
    pub(super) wants_v2: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WalLocation {
    /// At this path inside `member`, so the WAL moves when `member` is renamed.
    Inside(PathBuf),
    /// Outside `member`, so the WAL is moved separately.
    Separate(PathBuf),
}

impl Layout {
    pub(in crate::node) fn of(config: &Config) -> Layout {
        let layout = Layout::with_wal_dir(&config.data_dir, config.wal_dir.as_deref());
        Layout { wants_v2: config.http.enable_v2, ..layout }
    }

    pub(super) fn with_wal_dir(root: &Path, wal_dir: Option<&Path>) -> Layout {
        let data_dir = DataDir::new(root, wal_dir);
        let (log, wal_link) = match data_dir.wal_in_member() {
            None => (WalLocation::Separate(follow_links(&data_dir.wal())), None),
            Some(relative) => match linked_wal(root, &relative) {
                Some(target) => (WalLocation::Separate(target), Some(relative)),
                None => (WalLocation::Inside(relative), None),
            },
        };
        Layout { root: root.to_owned(), log, wal_link, wants_v2: false }
    }

    /// Rejects a layout that cannot be migrated by renaming directories.
    ///
    /// # Errors
    /// The WAL has no dedicated directory, or a directory that must be renamed is a mount point.
    pub(super) fn check(&self) -> Result<()> {
        let (member, wal) = (self.member(), self.wal());
        let is_dedicated = match &self.log {
            WalLocation::Inside(relative) => {
                !relative.as_os_str().is_empty() && !relative.starts_with("snap")
            }
            WalLocation::Separate(wal) => !resolve(&member).starts_with(resolve(wal)),
        };
        if !is_dedicated {
            refuse!(
                "cannot migrate: etcd's WAL in {} is not in a dedicated directory. Stop etcd, move the *.wal files into a \
                 new directory, and pass it as --wal-dir.",
                wal.display()
            );
        }
        for path in [member, wal] {
            if is_mount_point(&path) {
                refuse!(
                    "cannot migrate: {} is a mount point and cannot be renamed. Move its contents into a subdirectory of the \
                     disk, mounting the disk elsewhere if necessary, and set --data-dir or --wal-dir accordingly.",
                    path.display()
                );
            }
        }
        Ok(())
    }

    /// The WAL directory, if it is outside `member`.
    pub(super) fn separate_wal(&self) -> Option<&Path> {
        match &self.log {
            WalLocation::Inside(_) => None,
            WalLocation::Separate(wal) => Some(wal),
        }
    }

    fn wal(&self) -> PathBuf {
        self.wal_of(&self.member())
    }

    /// The WAL that belongs to `member`, which may have been renamed.
    pub(super) fn wal_of(&self, member: &Path) -> PathBuf {
        match &self.log {
            WalLocation::Inside(relative) => member.join(relative),
            WalLocation::Separate(wal) => wal.clone(),
        }
    }

    pub(super) fn data_dir(&self) -> DataDir {
        DataDir::new(&self.root, Some(&self.wal()))
    }

    pub(super) fn member(&self) -> PathBuf {
        self.root.join("member")
    }

    pub(super) fn staging(&self) -> PathBuf {
        self.root.join(STAGING)
    }

    pub(super) fn staged_wal(&self) -> PathBuf {
        match &self.log {
            WalLocation::Inside(relative) => self.staging().join(relative),
            WalLocation::Separate(wal) => with_suffix(wal, ".takeover"),
        }
    }

    pub(super) fn kept_member(&self, stamp: &str) -> PathBuf {
        with_suffix(&self.member(), &format!("{ORIGINAL_INFIX}{stamp}"))
    }

    pub(super) fn kept_wal(&self, stamp: &str) -> Option<PathBuf> {
        self.separate_wal().map(|wal| with_suffix(wal, &format!("{ORIGINAL_INFIX}{stamp}")))
    }

    /// Whether the directory has an etcd database and no Quorate database.
    pub(super) fn is_etcd_dir(&self) -> bool {
        let snap = self.member().join("snap");
        snap.join("db").is_file() && !snap.join("state").join("CURRENT").exists()
    }

    /// Whether an earlier migration left something to finish or remove.
    pub(super) fn is_in_progress(&self) -> bool {
        self.staging().exists() || self.separate_wal().is_some() && self.staged_wal().exists()
    }
}

/// The directory outside `member` that `member/relative` links to, if it is such a link.
fn linked_wal(root: &Path, relative: &Path) -> Option<PathBuf> {
    let member = root.join("member");
    // Between the renames of a migration, `member` or the link's target is missing.
    let holder = if member.join(relative).exists() { &member } else { &root.join(STAGING) };
    let link = holder.join(relative);
    let is_link = relative.file_name().is_some() && link.is_symlink();
    is_link.then(|| follow_links(&link)).filter(|target| !target.starts_with(resolve(&member)))
}

/// The directory that `path` stands for, even while a migration has renamed it. Renaming a link instead would move the
/// WAL to the disk that holds the link.
pub(in crate::node) fn follow_links(path: &Path) -> PathBuf {
    /// Linux's limit.
    const LINKS_MAX: usize = 40;
    let mut path = path.components().as_path().to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = path.read_link() else { break };
        path.pop();
        path = path.join(target).components().as_path().to_owned();
        if !path.is_symlink() {
            return resolve(&path);
        }
    }
    path
}

fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|about| about.dev());
    let is_link = path.symlink_metadata().is_ok_and(|about| about.is_symlink());
    let parent = std::path::absolute(path).ok().and_then(|path| Some(path.parent()?.to_owned()));
    !is_link && device(path).is_some() && device(path) != parent.as_deref().and_then(device)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}
