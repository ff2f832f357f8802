//! Encrypts, stores, copies and fetches the archive of a backup's included files.

use std::path::{Path, PathBuf};

use super::reader::Collected;
use crate::error::{BackupError, Result};
use crate::format::encryption::Keys;
use crate::format::included_facts::{IncludedFacts, OBJECT_SUFFIX};
use crate::format::manifest::Manifest;
use crate::format::packing::{self, Compression, ENCRYPTED_SUFFIX, Packing, StoredFacts};
use crate::snapshot::{blocking, check_file};
use crate::store::download::first_intact;
use crate::store::{ObjectFacts, SnapshotStore, repeat_if_damaged};

const PACKED_ARCHIVE: &str = "included.packed";

/// The archive's name in the store.
pub fn object(backup: &Manifest) -> String {
    let Manifest { cluster_id, id, .. } = backup;
    format!("{cluster_id}/{id}{OBJECT_SUFFIX}{}{ENCRYPTED_SUFFIX}", Compression::Zstd.suffix())
}

pub fn check_options(paths: &[PathBuf], keys: &Keys) -> Result<()> {
    if paths.is_empty() || keys.encrypts() {
        return Ok(());
    }
    Err(BackupError::configuration(
        "--include needs encrypted backups, because such files usually hold private keys",
        "Add --encrypt-to with a public key from `age-keygen`, or remove --include.",
    ))
}

/// Writes the encrypted archive into `spool`. `None` if nothing is included.
pub async fn pack(paths: &[PathBuf], keys: &Keys, spool: &Path) -> Result<Option<IncludedFacts>> {
    check_options(paths, keys)?;
    if paths.is_empty() {
        return Ok(None);
    }
    let packing = Packing { compression: Compression::Zstd, keys: keys.clone() };
    let paths = paths.to_vec();
    let packed = spool.join(PACKED_ARCHIVE);
    blocking(move || {
        let Collected { paths, n_files, problems, tar } = Collected::read(&paths);
        let (stored, _) = packing::pack_from(&tar[..], &packed, &packing)?;
        let absolute = paths.iter().filter_map(|path| std::path::absolute(path).ok());
        let paths = absolute.map(|path| path.display().to_string()).collect();
        Ok(Some(IncludedFacts { n_files, paths, missing: problems, stored }))
    })
    .await
}

/// An unreadable file must not prevent the backup, but must be noticed. So the backup is stored first, and then the run fails.
pub fn require_complete(backup: &Manifest) -> Result<()> {
    let Some(included) = backup.included.as_ref().filter(|files| !files.missing.is_empty()) else {
        return Ok(());
    };
    Err(BackupError::configuration(
        format!("backup {} is stored without {}", backup.id, included.missing.join("; ")),
        "Make these paths readable for the agent, or remove them from --include. The service can read private files once `setup` has run with them.",
    ))
}

/// Uploads the archive in `spool` and reads it back, if the backup has one.
pub async fn upload(store: &dyn SnapshotStore, backup: &Manifest, spool: &Path) -> Result<()> {
    let Some(IncludedFacts { stored, .. }) = &backup.included else { return Ok(()) };
    let facts = ObjectFacts { size: stored.size_bytes, sha256: stored.sha256.clone() };
    store.put_file(&object(backup), &spool.join(PACKED_ARCHIVE), &facts).await?;
    download(store, backup, stored, &spool.join("included.read-back")).await
}

/// A missing archive does not prevent the snapshot from being copied.
pub async fn copy(
    backup: &Manifest,
    from: &dyn SnapshotStore,
    to: &dyn SnapshotStore,
    spool: &Path,
) -> Result<()> {
    let Some(included) = &backup.included else { return Ok(()) };
    match download(from, backup, &included.stored, &spool.join(PACKED_ARCHIVE)).await {
        Ok(()) => upload(to, backup, spool).await,
        Err(error @ BackupError::Integrity { .. }) => {
            tracing::error!(id = %backup.id, %error, "copying the backup without its included files");
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Writes the decrypted tar archive to `target`, which must be in a spool directory.
pub async fn fetch<'a>(
    store: &dyn SnapshotStore,
    backup: &'a Manifest,
    keys: &Keys,
    target: &Path,
) -> Result<&'a IncludedFacts> {
    let Some(included) = &backup.included else {
        let what = format!("backup {} has no included files", backup.id);
        return Err(BackupError::NotFound { what });
    };
    let packed = target.with_file_name(PACKED_ARCHIVE);
    let stored = &included.stored;
    let file = packed.as_path();
    first_intact(store, |store| repeat_if_damaged(move |_| download(store, backup, stored, file)))
        .await?;
    let (target, stored, keys) = (target.to_owned(), included.stored.clone(), keys.clone());
    blocking(move || packing::unpack(&packed, &target, &stored, &keys)).await?;
    for problem in &included.missing {
        tracing::warn!(id = %backup.id, "not included when the backup was taken: {problem}");
    }
    Ok(included)
}

async fn download(
    store: &dyn SnapshotStore,
    backup: &Manifest,
    stored: &StoredFacts,
    target: &Path,
) -> Result<()> {
    let name = object(backup);
    let damaged = |what| BackupError::Integrity {
        what,
        hint: "The snapshot is not affected. Take the included files from another backup.".into(),
    };
    if store.stat(&name).await?.is_none() {
        return Err(damaged(format!("{name} is missing")));
    }
    store.get_file(&name, target).await?;
    match check_file(&name, target, stored.size_bytes, &stored.sha256).await {
        Err(BackupError::Integrity { what, .. }) => Err(damaged(what)),
        checked => checked,
    }
}
