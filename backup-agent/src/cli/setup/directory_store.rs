//! Tells whether a directory is the store that another host uses. The same path is another store unless the hosts share it.

use std::path::{Path, PathBuf};

use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::{BackupId, ObjectKind, object_kind};

/// Those of all clusters. A directory that cannot be read has none.
pub(super) fn backups_in(store: &Path) -> Vec<BackupId> {
    let timelines = store.read_dir().into_iter().flatten().flatten();
    let objects = timelines.filter_map(|entry| entry.path().read_dir().ok()).flatten().flatten();
    let kinds = objects.map(|entry| object_kind(&entry.file_name().to_string_lossy()));
    let manifests = kinds.filter_map(|kind| match kind {
        ObjectKind::Manifest(id) => Some(id),
        _ => None,
    });
    manifests.collect()
}

pub(super) fn newest_backup(stores: &[PathBuf]) -> Option<BackupId> {
    stores.iter().flat_map(|store| backups_in(store)).max()
}

/// Fails unless each of `stores` has backups, and one of them has `backup`.
pub(super) fn require_shared(stores: &[PathBuf], backup: Option<&BackupId>) -> Result<()> {
    let refusal = |store: &Path, lack: &str| {
        BackupError::refused(
            format!("{} is not the other hosts' store: it has {lack} here", store.display()),
            "Mount the same directory at this path on every host, or use an S3 store.",
        )
    };
    if let Some(empty) = stores.iter().find(|store| backups_in(store).is_empty()) {
        return Err(refusal(empty, "no backups"));
    }
    match (stores.first(), backup) {
        (Some(first), Some(id)) if !stores.iter().any(|store| backups_in(store).contains(id)) => {
            Err(refusal(first, &format!("no backup {id}")))
        }
        _ => Ok(()),
    }
}
