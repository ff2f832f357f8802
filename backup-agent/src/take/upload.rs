//! Puts the snapshot into the store and reads it back; then the manifest, last. Only then the backup counts.

use std::path::{Path, PathBuf};

use crate::error::{AgentError, Result};
use crate::file_hash::hash_file;
use crate::included;
use crate::keys::Keys;
use crate::manifest::{Manifest, SnapshotFacts};
use crate::packing::{Packing, pack, unpack};
use crate::store::{ObjectFacts, SnapshotStore};

/// How much of the stored snapshot is read back after the upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ReadBack {
    /// Its size and the hash kept beside it.
    Head,
    /// Every byte.
    #[default]
    Full,
}

/// Packs the snapshot file into the spool and notes how; gives the file to store.
pub async fn pack_snapshot(
    snapshot: &mut SnapshotFacts,
    file: &Path,
    packing: &Packing,
    spool: &Path,
) -> Result<PathBuf> {
    if packing.is_plain() {
        return Ok(file.to_owned());
    }
    let packed = spool.join("packed");
    let (source, target, how) = (file.to_owned(), packed.clone(), packing.clone());
    snapshot.stored = Some(blocking(move || pack(&source, &target, &how)).await?);
    snapshot.object.push_str(&packing.suffix());
    Ok(packed)
}

/// Uploads the packed file and reads it back.
pub async fn upload(
    store: &dyn SnapshotStore,
    snapshot: &SnapshotFacts,
    object: &Path,
    read_back: ReadBack,
) -> Result<()> {
    let facts =
        ObjectFacts { size: snapshot.object_bytes(), sha256: snapshot.object_sha256().to_owned() };
    store.put_file(&snapshot.object, object, &facts).await?;
    check_stored(store, snapshot).await?;
    if read_back == ReadBack::Full {
        // Its hash is that of the packed file, which was made of a verified one: no key is needed.
        let sha256 = store.read_sha256(&snapshot.object).await?;
        if sha256 != facts.sha256 {
            return Err(AgentError::damaged(format!(
                "{} reads back with the hash {sha256}, {} was sent",
                snapshot.object, facts.sha256
            )));
        }
    }
    Ok(())
}

/// Copies a backup from one store to another, as it lies there.
pub async fn copy_backup(
    manifest: &Manifest,
    from: &dyn SnapshotStore,
    to: &dyn SnapshotStore,
    spool: &Path,
) -> Result<()> {
    let (snapshot, object) = (&manifest.snapshot, spool.join("copied"));
    from.get_file(&snapshot.object, &object).await?;
    let (size, sha256) = (snapshot.object_bytes(), snapshot.object_sha256());
    check_file(&snapshot.object, &object, size, sha256).await?;
    upload(to, snapshot, &object, ReadBack::Full).await?;
    included::copy(manifest, from, to, spool).await?;
    write_manifest(to, manifest).await
}

/// Compares the store's own facts of the object with the manifest's, without reading it.
pub async fn check_stored(store: &dyn SnapshotStore, snapshot: &SnapshotFacts) -> Result<()> {
    let name = &snapshot.object;
    let Some(stored) = store.stat(name).await? else {
        return Err(AgentError::damaged(format!("{name} is not in {}", store.describe())));
    };
    if stored.size != snapshot.object_bytes() {
        return Err(AgentError::damaged(format!(
            "{name} has {} bytes in the store, {} were sent",
            stored.size,
            snapshot.object_bytes()
        )));
    }
    match stored.sha256 {
        Some(sha256) if sha256 != snapshot.object_sha256() => Err(AgentError::damaged(format!(
            "{name} is marked with the hash {sha256}, {} was sent",
            snapshot.object_sha256()
        ))),
        _ => Ok(()),
    }
}

/// Downloads the snapshot, unpacks it into `target` and checks size and hash of both. Of several stores the first that has
/// it whole gives it.
pub async fn fetch(
    store: &dyn SnapshotStore,
    snapshot: &SnapshotFacts,
    target: &Path,
    keys: &Keys,
) -> Result<()> {
    let places = store.healthy_first();
    let Some((last, others)) = places.split_last() else {
        return fetch_from(store, snapshot, target, keys).await;
    };
    for place in others {
        match fetch_from(place.store.as_ref(), snapshot, target, keys).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let store = place.store.describe();
                tracing::warn!(%store, %error, "backup not read, asking the next store");
            }
        }
    }
    fetch_from(last.store.as_ref(), snapshot, target, keys).await
}

async fn fetch_from(
    store: &dyn SnapshotStore,
    snapshot: &SnapshotFacts,
    target: &Path,
    keys: &Keys,
) -> Result<()> {
    let name = &snapshot.object;
    let Some(stored) = &snapshot.stored else {
        store.get_file(name, target).await?;
        return check_file(name, target, snapshot.size_bytes, &snapshot.sha256).await;
    };
    let mut packed = target.as_os_str().to_owned();
    packed.push(".packed");
    let packed = PathBuf::from(packed);
    store.get_file(name, &packed).await?;
    check_file(name, &packed, stored.size_bytes, &stored.sha256).await?;
    let (source, unpacked) = (packed.clone(), target.to_owned());
    let (facts, keys) = (stored.clone(), keys.clone());
    blocking(move || unpack(&source, &unpacked, &facts, &keys)).await?;
    std::fs::remove_file(&packed).map_err(AgentError::io("remove", &packed))?;
    check_file(name, target, snapshot.size_bytes, &snapshot.sha256).await
}

pub async fn check_file(name: &str, file: &Path, size_bytes: u64, sha256: &str) -> Result<()> {
    let (size, hash) = hash_file(file).await?;
    if size == size_bytes && hash == sha256 {
        return Ok(());
    }
    Err(AgentError::damaged(format!(
        "{name} is damaged: {size} bytes with hash {hash}, expected {size_bytes} bytes with {sha256}"
    )))
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|_| AgentError::Cancelled)?
}

/// Writes the manifest and reads it back.
pub async fn write_manifest(store: &dyn SnapshotStore, manifest: &Manifest) -> Result<()> {
    let name = manifest.id.manifest_object(&manifest.cluster_id);
    let bytes = bytes::Bytes::from(manifest.encode());
    store.put_bytes(&name, bytes.clone()).await?;
    let stored = store.get_bytes(&name, crate::manifest::MANIFEST_SIZE_MAX).await?;
    if stored == bytes {
        return Ok(());
    }
    Err(AgentError::damaged(format!("manifest {name} reads back differently")))
}
