//! Uploads the snapshot and reads it back. The manifest is written last, which makes the backup valid.

use std::path::{Path, PathBuf};

use futures::future::OptionFuture;

use crate::backup::included;
use crate::error::{BackupError, Result};
use crate::format::manifest::{Manifest, SnapshotFacts};
use crate::format::packing::{Packing, StoredFacts, pack};
use crate::snapshot::{blocking, check_file};
use crate::store::{Checksum, ObjectFacts, SnapshotStore, repeat_if_damaged};

/// How much of the stored snapshot is read back after the upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ReadBack {
    /// Compare only the size and the stored hash
    Head,
    /// Download and hash the whole object
    #[default]
    Full,
}

/// Where the compressed or encrypted copy of a spooled file is.
pub fn packed_path(file: &Path) -> PathBuf {
    file.with_added_extension("packed")
}

/// Compresses and encrypts a snapshot into `target`. `None` if it is stored as it is.
pub async fn pack_snapshot(
    file: &Path,
    target: &Path,
    packing: &Packing,
) -> Result<Option<StoredFacts>> {
    if packing.is_plain() {
        return Ok(None);
    }
    let (source, target, how) = (file.to_owned(), target.to_owned(), packing.clone());
    blocking(move || pack(&source, &target, &how)).await.map(Some)
}

/// A file in the form in which it is stored.
#[derive(Clone, Debug)]
pub struct Packed {
    pub file: PathBuf,
    /// Computed while the file was written from a verified one, so comparing it is enough, and needs no key.
    pub checksum: Checksum,
}

impl Packed {
    /// For a file of which only the manifest's hash is known.
    pub fn of(file: &Path, snapshot: &SnapshotFacts) -> Self {
        Self {
            file: file.to_owned(),
            checksum: Checksum::Sha256(snapshot.object_sha256().to_owned()),
        }
    }
}

/// Uploads the packed file and reads it back.
pub async fn upload(
    store: &dyn SnapshotStore,
    snapshot: &SnapshotFacts,
    Packed { file, checksum }: &Packed,
    read_back: ReadBack,
) -> Result<()> {
    let facts =
        ObjectFacts { size: snapshot.object_bytes(), sha256: snapshot.object_sha256().to_owned() };
    store.put_file(&snapshot.object, file, &facts).await?;
    let name = &snapshot.object;
    let reading = (read_back == ReadBack::Full).then(|| checksum.of_object(store, name));
    let (stored, found) = tokio::join!(check_stored(store, snapshot), OptionFuture::from(reading));
    stored?;
    match found.transpose()? {
        Some(found) if found != *checksum => Err(BackupError::damaged(format!(
            "{name} reads back with {found}, but was sent with {checksum}"
        ))),
        _ => Ok(()),
    }
}

/// Copies a backup between stores without unpacking it.
pub async fn copy_backup(
    manifest: &Manifest,
    from: &dyn SnapshotStore,
    to: &dyn SnapshotStore,
    spool: &Path,
) -> Result<()> {
    let (snapshot, file) = (&manifest.snapshot, spool.join("copied"));
    let (size, sha256) = (snapshot.object_bytes(), snapshot.object_sha256());
    repeat_if_damaged(|_| async {
        from.get_file(&snapshot.object, &file).await?;
        check_file(&snapshot.object, &file, size, sha256).await
    })
    .await?;
    upload(to, snapshot, &Packed::of(&file, snapshot), ReadBack::Full).await?;
    included::copy(manifest, from, to, spool).await?;
    write_manifest(to, manifest).await
}

/// Compares the object's size and metadata with the manifest, without downloading it.
pub async fn check_stored(store: &dyn SnapshotStore, snapshot: &SnapshotFacts) -> Result<()> {
    let name = &snapshot.object;
    let Some(stored) = store.stat(name).await? else {
        return Err(BackupError::damaged(format!("{name} is not in {}", store.describe())));
    };
    if stored.size != snapshot.object_bytes() {
        return Err(BackupError::damaged(format!(
            "{name} has {} bytes in the store, {} were sent",
            stored.size,
            snapshot.object_bytes()
        )));
    }
    match stored.sha256 {
        Some(sha256) if sha256 != snapshot.object_sha256() => Err(BackupError::damaged(format!(
            "{name} is marked with the hash {sha256}, {} was sent",
            snapshot.object_sha256()
        ))),
        _ => Ok(()),
    }
}

/// Writes the manifest and reads it back.
pub async fn write_manifest(store: &dyn SnapshotStore, manifest: &Manifest) -> Result<()> {
    let name = manifest.object();
    let bytes = bytes::Bytes::from(manifest.encode());
    store.put_bytes(&name, bytes.clone()).await?;
    let stored = store.get_bytes(&name, crate::format::manifest::MANIFEST_SIZE_MAX).await?;
    if stored == bytes {
        return Ok(());
    }
    Err(BackupError::damaged(format!("manifest {name} reads back differently")))
}
