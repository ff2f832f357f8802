//! Runs at startup: migrates an etcd directory, or recovers from an interrupted migration.

use super::build::build;
use super::journal::{Origin, failed};
use super::layout::Layout;
use crate::node::error::{Context as _, NodeError, Result, refuse};
use crate::storage::BackendOptions;
use quorate_etcd_files::disk::Disk;
use quorate_etcd_files::snapfile::SnapshotFile;
use std::fs::{File, TryLockError};
use std::path::Path;

/// Migrates etcd's directory, finishes a committed migration, or removes an uncommitted one. Afterwards the directory is
/// Quorate's, empty, or untouched. This copies the whole database, so do not call it from an async task.
///
/// # Errors
/// etcd is running on the directory, the directory is damaged or too new, or the disk failed. Unless the migration was
/// already committed, the directory is unchanged.
pub(in crate::node) fn migrate(layout: &Layout, options: &BackendOptions) -> Result<()> {
    if !layout.is_in_progress() && !layout.is_etcd_dir() {
        return Ok(());
    }
    let disk = options.disk.as_ref();
    let _root_lock = lock_root(&layout.root)?;
    if let Some(origin) = Origin::read(layout)? {
        if origin.is_current(layout)? {
            return finish(&origin, layout, options);
        }
        tracing::warn!("etcd has run since its directory was read; reading it again");
    }
    remove_leftovers(disk, layout)?;
    if !layout.is_etcd_dir() {
        return Ok(());
    }
    reject_snapshot_file(&layout.data_dir().database())?;
    layout.check()?;
    if !layout.data_dir().wal().is_dir() {
        refuse!(
            "{} contains an etcd database, but there is no WAL at {}. Set --wal-dir if the WAL is elsewhere, or restore a \
             snapshot into a new directory.",
            layout.root.display(),
            layout.data_dir().wal().display()
        );
    }
    let locked = layout.data_dir().lock().context("failed to lock etcd's database")?;
    let Some(_lock) = locked else {
        refuse!(
            "{} is in use by a running etcd. Stop it first, or choose another --data-dir.",
            layout.root.display()
        );
    };
    let origin = match build(layout, options, unused_stamp(layout)) {
        Ok(origin) => origin,
        Err(error) => {
            // Return the original error, not the cleanup's.
            if let Err(cleanup) = remove_leftovers(disk, layout) {
                tracing::warn!(error = %cleanup, "failed to remove the partial migration; the next start will retry");
            }
            return Err(note_unchanged(error));
        }
    };
    finish(&origin, layout, options)
}

/// A database that still matches its trailing digest was copied here from `snapshot save`, and no server has opened it.
/// The WAL next to it is from another time or another cluster, so its entries must not be applied to it.
fn reject_snapshot_file(path: &Path) -> Result<()> {
    if SnapshotFile::open(path).and_then(|file| file.verify_digest()).is_ok() {
        refuse!(
            "{} is a snapshot file. Copying a snapshot there does not restore it. Move the file aside. To serve its data, \
             run `quorate-server restore FILE` with a new --data-dir.",
            path.display()
        );
    }
    Ok(())
}

/// Adds to the error that the directory is unchanged, for operators who read only the last log line.
fn note_unchanged(error: NodeError) -> NodeError {
    match error {
        NodeError::Refused(text) => NodeError::Refused(text),
        error => NodeError::Failed {
            step: "failed to migrate etcd's data directory, which is unchanged".to_owned(),
            source: error.into(),
        },
    }
}

fn finish(origin: &Origin, layout: &Layout, options: &BackendOptions) -> Result<()> {
    origin.switch(options.disk.as_ref(), layout)?;
    let kept: Vec<_> = origin.kept.iter().map(|path| path.display().to_string()).collect();
    tracing::info!(
        etcd = origin.etcd,
        kept = kept.join(" "),
        "migrated etcd's data directory; the original is kept. To roll back before the first write: stop all members, \
         move `member` away, rename the kept directories to their original names, and start etcd. After that, restore a snapshot."
    );
    Ok(())
}

/// Excludes concurrent starts. Locks the directory itself, so no lock file is needed.
fn lock_root(root: &Path) -> Result<File> {
    let dir = File::open(root).map_err(failed("open", root))?;
    match dir.try_lock() {
        Ok(()) => Ok(dir),
        Err(TryLockError::WouldBlock) => refuse!(
            "{} is being migrated by another process. Wait for it, or stop it.",
            root.display()
        ),
        Err(TryLockError::Error(error)) => Err(failed("lock", root)(error)),
    }
}

fn remove_leftovers(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let separate = layout.separate_wal().is_some().then(|| layout.staged_wal());
    for path in [Some(layout.staging()), separate].into_iter().flatten() {
        if disk.exists(&path) {
            disk.remove_dir_all(&path).map_err(failed("remove", &path))?;
        }
    }
    Ok(())
}

/// The UTC timestamp for the name of the kept directory, with a numeric suffix if that name is taken.
fn unused_stamp(layout: &Layout) -> String {
    let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let is_free = |stamp: &String| {
        !layout.kept_member(stamp).exists() && !layout.kept_wal(stamp).is_some_and(|p| p.exists())
    };
    let numbered = (2..).map(|n| format!("{now}-{n}"));
    std::iter::once(now.clone()).chain(numbered).find(is_free).unwrap_or(now)
}
