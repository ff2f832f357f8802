//! The `ORIGIN` file, which is the commit point of a migration, and the renames that follow it.

use super::layout::Layout;
use crate::node::error::{Context as _, NodeError, Result, refuse};
use quorate_etcd_files::disk::Disk;
use quorate_etcd_files::wal;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(in crate::node) const ORIGIN: &str = "ORIGIN";

/// Describes the original directory and where it is kept. The file stays in `member` as a record for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The timestamp in the name of the kept directory.
    pub(super) stamp: String,
    /// The etcd release that wrote the directory, for example `3.5`.
    pub(super) etcd: String,
    /// Where the original is kept.
    pub(super) kept: Vec<PathBuf>,
    /// The fingerprint of the original when it was read.
    #[serde(rename = "look")]
    pub(super) fingerprint: u32,
}

impl Origin {
    /// Returns `None` unless an earlier start committed a migration.
    pub(super) fn read(layout: &Layout) -> Result<Option<Origin>> {
        let path = layout.staging().join(ORIGIN);
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed("read", &path)(error)),
        };
        let origin = serde_json::from_slice(&text);
        origin.map(Some).with_context(|| format!("{} is damaged", path.display()))
    }

    /// Commits the migration, atomically and durably.
    pub(super) fn write(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let staging = layout.staging();
        let (path, new) = (staging.join(ORIGIN), staging.join("ORIGIN.new"));
        let text = serde_json::to_vec_pretty(self).context("failed to serialize ORIGIN")?;
        let file = disk.create(&new).map_err(failed("create", &new))?;
        file.write_all_at(&text, 0).map_err(failed("write", &new))?;
        file.sync_data().map_err(failed("sync", &new))?;
        disk.rename(&new, &path).map_err(failed("rename", &new))?;
        disk.sync_dir(&staging).map_err(failed("sync", &staging))
    }

    /// Moves the original aside and the staging directory into its place. Safe to repeat after a crash.
    pub(super) fn switch(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        if let (Some(wal), Some(kept)) = (layout.separate_wal(), layout.kept_wal(&self.stamp)) {
            // The copied WAL is identical to the original. If a crash follows this swap, etcd can therefore still
            // start on the directory.
            replace_dir(disk, wal, &kept, &layout.staged_wal())?;
        }
        let kept = layout.kept_member(&self.stamp);
        replace_dir(disk, &layout.member(), &kept, &layout.staging())
    }

    /// Whether the original is unchanged since it was read, that is, etcd has not run on it since.
    pub(super) fn is_current(&self, layout: &Layout) -> Result<bool> {
        let (member, kept) = (layout.member(), layout.kept_member(&self.stamp));
        if member.exists() && kept.exists() {
            refuse!(
                "both {} and {} exist, but an interrupted migration was renaming the first to the second. Move away the one \
                 that does not belong here.",
                member.display(),
                kept.display()
            );
        }
        let member = if member.exists() { member } else { kept };
        let kept_wal = layout.kept_wal(&self.stamp).filter(|kept| kept.exists());
        let wal = kept_wal.unwrap_or_else(|| layout.wal_of(&member));
        Ok(fingerprint(&member, &wal)? == self.fingerprint)
    }
}

/// Renames `live` to `kept` and `built` to `live`, skipping the steps that are already done.
fn replace_dir(disk: &dyn Disk, live: &Path, kept: &Path, built: &Path) -> Result<()> {
    if !disk.exists(built) {
        return Ok(());
    }
    let parent = live.parent().unwrap_or(Path::new("/"));
    if disk.exists(live) && !disk.exists(kept) {
        disk.rename(live, kept).map_err(failed("move", live))?;
        disk.sync_dir(parent).map_err(failed("sync", parent))?;
    }
    disk.rename(built, live).map_err(failed("move", built))?;
    disk.sync_dir(parent).map_err(failed("sync", parent))
}

/// A checksum of the names, sizes and modification times of etcd's databases and WAL. It changes whenever etcd writes.
pub(super) fn fingerprint(member: &Path, wal: &Path) -> Result<u32> {
    let mut crc = 0;
    for dir in [&member.join("snap"), wal] {
        let entries = std::fs::read_dir(dir).map_err(failed("list", dir))?;
        let mut paths = Vec::new();
        for entry in entries {
            paths.push(entry.map_err(failed("list", dir))?.path());
        }
        paths.sort();
        for path in paths {
            let is_data = wal::Segment::from_path(&path).is_some()
                || path.file_name().is_some_and(|name| name == "db")
                || path.extension().is_some_and(|ending| ending == "db" || ending == "snap");
            if !is_data {
                continue;
            }
            let meta = std::fs::metadata(&path).map_err(failed("stat", &path))?;
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let text = format!("{name} {} {} {}\n", meta.len(), meta.mtime(), meta.mtime_nsec());
            crc = crc32c::crc32c_append(crc, text.as_bytes());
        }
    }
    Ok(crc)
}

/// For `map_err`: adds the action and the path to an I/O error.
pub(super) fn failed(action: &str, path: &Path) -> impl FnOnce(std::io::Error) -> NodeError {
    let step = format!("failed to {action} {}", path.display());
    move |source| NodeError::Failed { step, source: source.into() }
}
