//! Verifies a snapshot file: its digest, the structure of every page, and its content (revision, keys, hashes, versions).
//!
//! The rows are read once; memory grows with the number of live keys and of compacted rows,
//! not with their size.

use std::path::Path;

use quorate_advice::progress::Progress;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::hash::{KvHasher, NewestRevisions};
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::{Inspection, Outline, SnapshotFile, inspect_and_append_digest};
use quorate_etcd_files::{Error as FileError, Result as FileResult};
use serde::{Deserialize, Serialize};

use super::download::{Use, blocking, fetch};
use super::history::{state_of, summarize};
use crate::error::{BackupError, Result};
use crate::format::encryption::Keys;
use crate::format::fingerprint::{RowHash, StateDigest};
use crate::format::manifest::SnapshotFacts;
use crate::store::SnapshotStore;

/// What a verified snapshot file holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotContent {
    /// Newest revision.
    pub revision: i64,
    /// Compact revision, -1 for a store never compacted.
    pub compact_revision: i64,
    /// Live keys.
    pub total_keys: u64,
    /// The hash `etcdutl snapshot status` prints.
    pub status_hash: u32,
    /// HashKV at `revision`.
    pub hash_kv: u32,
    /// Cluster version, empty where not set.
    pub cluster_version: String,
    /// Storage version, empty before 3.6.
    pub storage_version: String,
    /// SHA-256 of the database, equal to the digest at the end.
    pub database_sha256: String,
}

impl SnapshotContent {
    pub fn new(
        Inspection { status, kv, cluster_version }: Inspection,
        digest: Option<[u8; 32]>,
    ) -> Self {
        Self {
            revision: kv.hash_revision,
            compact_revision: kv.compact_revision,
            total_keys: status.readable_keys,
            status_hash: status.hash,
            hash_kv: kv.hash,
            cluster_version,
            storage_version: status.version,
            database_sha256: digest.map(hex::encode).unwrap_or_default(),
        }
    }
}

/// Reads and checks a snapshot file.
///
/// # Errors
/// [`BackupError::Integrity`] for a missing or wrong digest, a damaged page or a malformed row.
pub async fn inspect(path: &Path) -> Result<SnapshotContent> {
    read_blocking(path, |file| {
        Ok(SnapshotContent::new(file.read_verified(SnapshotFile::inspect)?, file.digest()))
    })
    .await
}

/// Downloads a backup into `target`, checks every byte, page and row, and compares its content with the manifest.
pub async fn fetch_verified(
    store: &dyn SnapshotStore,
    expected: &SnapshotFacts,
    target: &Path,
    keys: &Keys,
) -> Result<SnapshotContent> {
    fetch(store, expected, target, keys, Use::Verify).await?;
    let content = inspect_database(target).await?;
    compare(&content, expected)?;
    Ok(content)
}

/// Like [`fetch_verified`], but reads no page: the hash proves that this is the file whose pages the backup has checked.
pub(crate) async fn fetch_hashed(
    store: &dyn SnapshotStore,
    expected: &SnapshotFacts,
    target: &Path,
    keys: &Keys,
    usage: Use,
) -> Result<SnapshotContent> {
    fetch(store, expected, target, keys, usage).await?;
    let Outline { revision, compact_revision, cluster_version, storage_version } = outline(target)?;
    let digest = SnapshotFile::open(target).map_err(file_error)?.digest();
    let content = SnapshotContent {
        revision,
        compact_revision,
        total_keys: expected.total_keys,
        status_hash: expected.status_hash,
        hash_kv: expected.hash_kv,
        cluster_version,
        storage_version,
        database_sha256: digest.map(hex::encode).unwrap_or_default(),
    };
    compare(&content, expected).map(|()| content)
}

pub(crate) fn outline(path: &Path) -> Result<Outline> {
    SnapshotFile::open(path).and_then(|file| file.outline()).map_err(file_error)
}

/// Compares a file's content with its manifest.
pub fn compare(content: &SnapshotContent, expected: &SnapshotFacts) -> Result<()> {
    let pairs = [
        ("revision", content.revision, expected.revision),
        ("compact revision", content.compact_revision, expected.compact_revision),
        ("hash", content.status_hash.into(), expected.status_hash.into()),
        ("HashKV", content.hash_kv.into(), expected.hash_kv.into()),
    ];
    for (what, found, in_manifest) in pairs {
        if found != in_manifest {
            return Err(BackupError::damaged(format!(
                "the snapshot has {what} {found}, its manifest says {in_manifest}"
            )));
        }
    }
    Ok(())
}

/// HashKV of a verified file at `revision`, as it would be after a compaction at `compact_revision`.
pub fn hash_after_compaction(path: &Path, revision: i64, compact_revision: i64) -> FileResult<u32> {
    let database = SnapshotFile::open(path)?.database()?;
    let Some(keys) = database.bucket(bucket::KEY)? else { return Ok(0) };
    let invalid_row = || FileError::unsupported(path, "invalid revision in bucket key");
    let mut newest = NewestRevisions::new(revision);
    for row in keys.rows()? {
        let (key, value) = row?;
        newest.push(&key, &value).then_some(()).ok_or_else(invalid_row)?;
    }
    let mut hasher = KvHasher::new(revision, compact_revision, newest.keep_set(compact_revision));
    for row in keys.rows()? {
        let (key, value) = row?;
        hasher.push(&key, &value).then_some(()).ok_or_else(invalid_row)?;
    }
    Ok(hasher.finish().hash)
}

/// Inspects a database, and turns it into a snapshot file in the same pass.
pub async fn inspect_and_seal(path: &Path) -> Result<SnapshotContent> {
    read_blocking(path, |file| {
        let writable = OsDisk.open(file.path()).map_err(FileError::io("open", file.path()))?;
        let (inspection, digest) = inspect_and_append_digest(writable, file.path())?;
        Ok(SnapshotContent::new(inspection, Some(digest)))
    })
    .await
}

/// Like [`inspect`], for a file that has no digest, or whose digest is already verified.
pub async fn inspect_database(path: &Path) -> Result<SnapshotContent> {
    read_blocking(path, |file| Ok(SnapshotContent::new(file.inspect()?, file.digest()))).await
}

/// Like [`inspect_database`], but also summarizes the live keys in the same pass.
pub(crate) async fn inspect_with_state(path: &Path) -> Result<(SnapshotContent, StateDigest)> {
    read_blocking(path, content_and_state).await
}

fn content_and_state(file: &SnapshotFile) -> FileResult<(SnapshotContent, StateDigest)> {
    let (inspection, live) = file.inspect_with(summarize(RowHash::Crc32c))?;
    Ok((SnapshotContent::new(inspection, file.digest()), state_of(&live)))
}

async fn read_blocking<T: Send + 'static>(
    path: &Path,
    read: fn(&SnapshotFile) -> FileResult<T>,
) -> Result<T> {
    let _progress = Progress::work("checking every page and row");
    let path = path.to_owned();
    blocking(move || SnapshotFile::open(&path).and_then(|file| read(&file)).map_err(file_error))
        .await
}

/// Reports corruption as a damaged backup, and any other error as a local I/O error.
pub fn file_error(error: FileError) -> BackupError {
    match error {
        FileError::Io { action, path, source } => BackupError::Io { action, path, source },
        other => BackupError::damaged(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::tests::sample;

    /// The error names the first value that differs from the manifest.
    #[test]
    fn an_intact_file_that_differs_from_its_manifest_is_rejected() {
        let content = SnapshotContent {
            revision: 7,
            compact_revision: -1,
            status_hash: 1,
            hash_kv: 2,
            ..Default::default()
        };
        let facts = sample("20261121T085857Z-7-0123abcd").snapshot;
        compare(&content, &facts).expect("the same");
        type Change = fn(&mut SnapshotContent);
        let others: [(&str, Change); 4] = [
            ("revision 8", |content| content.revision = 8),
            ("compact revision 4", |content| content.compact_revision = 4),
            ("hash 9,", |content| content.status_hash = 9),
            ("HashKV 9,", |content| content.hash_kv = 9),
        ];
        for (named, change) in others {
            let mut other = content.clone();
            change(&mut other);
            let error = compare(&other, &facts).expect_err(named).to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
