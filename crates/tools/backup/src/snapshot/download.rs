//! Streams a stored snapshot into a file, and checks its size and hash.

use std::io::{self, BufReader, Read, Write};
use std::path::Path;

use quorate_etcd_files::snapfile::DIGEST_BYTES;

use crate::error::{BackupError, Result};
use crate::format::encryption::Keys;
use crate::format::manifest::SnapshotFacts;
use crate::format::packing::unpack_into;
use crate::store::download::{Download, consume, first_intact};
use crate::store::{Cache, Checksum, SnapshotStore, repeat_if_damaged};
use crate::system::file_hash::{Sha256, hash_file};
use crate::system::growing_file;
use crate::system::space::Job;

const BUFFER_BYTES: usize = 128 << 10;

/// What a download is for. The snapshot's hash is always checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    Read,
    /// The file is synced while it is hashed.
    Keep,
    /// The stored object is hashed too, which finds damage that does not change the snapshot.
    Verify,
}

/// Unpacks the snapshot into `target` as it arrives. With several stores, the first intact copy is used.
pub async fn fetch(
    store: &dyn SnapshotStore,
    snapshot: &SnapshotFacts,
    target: &Path,
    keys: &Keys,
    usage: Use,
) -> Result<()> {
    Job::Download.require_space(snapshot.sizes(), target.parent().unwrap_or(target))?;
    first_intact(store, |store| {
        repeat_if_damaged(move |cache| fetch_from(store, cache, snapshot, target, keys, usage))
    })
    .await
}

async fn fetch_from(
    store: &dyn SnapshotStore,
    cache: Cache,
    snapshot: &SnapshotFacts,
    target: &Path,
    keys: &Keys,
    usage: Use,
) -> Result<()> {
    let (file, growth, tail) = growing_file::create(target)?;
    let (facts, own_keys, path) = (snapshot.clone(), keys.clone(), target.to_owned());
    let unpacking = consume(store, &snapshot.object, cache, move |download| {
        unpack(download, (growth.announcing(&file), &path), &facts, &own_keys, usage)?;
        if usage == Use::Keep {
            file.sync_data().map_err(BackupError::io("sync", &path))?;
        }
        Ok(())
    });
    // A full disk or a missing key also leaves a wrong hash, but must not mark the backup as damaged.
    let checking = async { Ok(check_snapshot(tail, target, snapshot).await) };
    match tokio::try_join!(unpacking, checking) {
        Ok(((), checked)) => checked,
        // Damage to age's header looks like a wrong key.
        Err(error @ BackupError::Refused { .. }) if keys.decrypts() => {
            let expected = Checksum::Sha256(snapshot.object_sha256().to_owned());
            let found = expected.of_object(store, &snapshot.object).await?;
            if found != expected {
                let name = &snapshot.object;
                let what = format!("{name} is damaged: it has {found}, expected {expected}");
                return Err(BackupError::damaged(what));
            }
            Err(error)
        }
        Err(error) => Err(error),
    }
}

fn unpack(
    mut download: Download,
    output: (impl Write, &Path),
    snapshot: &SnapshotFacts,
    keys: &Keys,
    usage: Use,
) -> Result<()> {
    let SnapshotFacts { object, stored, size_bytes, .. } = snapshot;
    if usage == Use::Verify && stored.is_some() {
        download.start_hashing();
    }
    // One byte too many is enough to fail the check of the size.
    let size_max = size_bytes.saturating_add(1);
    unpack_into((&mut download, object), output, stored.as_ref(), keys, size_max)?;
    let Some(stored) = stored else { return Ok(()) };
    match download.finish() {
        (size, Some(hash)) => check_hash(object, (size, hash), stored.size_bytes, &stored.sha256),
        (size, None) if size == stored.size_bytes => Ok(()),
        (size, None) => Err(BackupError::damaged(format!(
            "{object} is damaged: {size} bytes, expected {}",
            stored.size_bytes
        ))),
    }
}

/// Checks the manifest's hash of the file, and the digest at its end, in one pass: the digest covers a prefix.
async fn check_snapshot(
    input: impl Read + Send + 'static,
    path: &Path,
    snapshot: &SnapshotFacts,
) -> Result<()> {
    let (path, SnapshotFacts { object, size_bytes, sha256, .. }) =
        (path.to_owned(), snapshot.clone());
    blocking(move || {
        let failed = || BackupError::io("read", &path);
        let database = input.take(size_bytes.saturating_sub(DIGEST_BYTES));
        let mut database = BufReader::with_capacity(BUFFER_BYTES, database);
        let (mut hasher, mut trailer) = (Sha256::new(), Vec::new());
        let mut size = io::copy(&mut database, &mut hasher).map_err(failed())?;
        let digest = hasher.clone().finalize();
        let mut rest = database.into_inner().into_inner();
        rest.by_ref().take(DIGEST_BYTES).read_to_end(&mut trailer).map_err(failed())?;
        size += io::copy(&mut trailer.chain(rest), &mut hasher).map_err(failed())?;
        check_hash(&object, (size, hex::encode(hasher.finalize())), size_bytes, &sha256)?;
        match trailer == digest {
            true => Ok(()),
            false => Err(BackupError::damaged(format!("{object} does not end with its digest"))),
        }
    })
    .await
}

pub async fn check_file(name: &str, file: &Path, size_bytes: u64, sha256: &str) -> Result<()> {
    check_hash(name, hash_file(file).await?, size_bytes, sha256)
}

fn check_hash(
    name: &str,
    (size, hash): (u64, String),
    size_bytes: u64,
    sha256: &str,
) -> Result<()> {
    if size == size_bytes && hash == sha256 {
        return Ok(());
    }
    Err(BackupError::damaged(format!(
        "{name} is damaged: {size} bytes with hash {hash}, expected {size_bytes} bytes with {sha256}"
    )))
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|_| BackupError::Cancelled)?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::tests::sample;

    async fn check(file: &[u8], in_manifest: &[u8]) -> Result<()> {
        let facts = SnapshotFacts {
            size_bytes: in_manifest.len() as u64,
            sha256: hex::encode(Sha256::digest(in_manifest)),
            ..sample("20261121T085857Z-7-0123abcd").snapshot
        };
        check_snapshot(io::Cursor::new(file.to_vec()), Path::new("file"), &facts).await
    }

    #[tokio::test]
    async fn one_pass_checks_the_size_the_hash_and_the_digest() {
        let sealed = |byte| [&[byte; 512][..], &Sha256::digest([byte; 512])].concat();
        let file = sealed(1);
        check(&file, &file).await.unwrap();
        for other in [&sealed(2), &file[..543], &file[..9], &[&file[..], &[0]].concat()] {
            assert!(check(other, &file).await.unwrap_err().to_string().contains("is damaged"));
        }
        let error = check(&[1; 544], &[1; 544]).await.unwrap_err();
        assert!(error.to_string().contains("its digest"), "{error}");
    }
}
