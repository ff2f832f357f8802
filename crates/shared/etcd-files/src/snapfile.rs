//! Snapshot files: a bbolt image followed by its SHA-256. Provides verification, status and HashKV.
//!
//! `bbolt::ImageWriter` writes the image, and [`crate::datadir`] restores it. Source:
//! `etcd:etcdutl/snapshot/v3_snapshot.go`, `etcd:server/storage/mvcc/hash.go`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;

use crate::bbolt::{Bucket, Check, Database};
use crate::disk::{Disk, File, OsDisk};
use crate::error::{Error, Result};
use crate::hash::{KeepSet, KvHash, KvHasher, NewestRevisions, StatusHasher};
use crate::rows::{self, Revision, RevisionKey, bucket, meta};

/// Size of the trailing digest.
pub const DIGEST_BYTES: u64 = 32;
/// An image's size is a multiple of this, so the remainder reveals a digest.
const SECTOR: u64 = 512;
/// Bytes hashed at a time.
const CHUNK: u64 = 1 << 20;

/// An open snapshot file, or a database file (which has no digest).
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    path: PathBuf,
    file: Arc<dyn File>,
    image_bytes: u64,
    digest: Option<[u8; 32]>,
}

/// What `snapshot status` shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// CRC-32C over everything in the file; differs between members.
    pub hash: u32,
    /// Newest main revision, or 0 if there are no keys.
    pub revision: i64,
    /// Live keys at that revision: the total that etcd 3.6 and later report.
    pub live_keys: u64,
    /// `live_keys` without the placeholder row of a revision bump.
    pub readable_keys: u64,
    /// Rows in all buckets: the total that etcd up to 3.5 reports.
    pub rows: u64,
    /// Database size in bytes.
    pub size: u64,
    /// Storage version; empty before etcd 3.6.
    pub version: String,
}

impl SnapshotFile {
    /// Opens the file and looks for a digest; verifies nothing yet.
    pub fn open(path: &Path) -> Result<SnapshotFile> {
        let file = OsDisk.open_read(path).map_err(Error::io("open", path))?;
        SnapshotFile::from_file(file, path)
    }

    /// Like [`SnapshotFile::open`], for an open file. `path` is for error messages.
    pub fn from_file(file: Arc<dyn File>, path: &Path) -> Result<SnapshotFile> {
        let length = file.len().map_err(Error::io("stat", path))?;
        let mut digest = None;
        if length % SECTOR == DIGEST_BYTES {
            let mut bytes = [0; 32];
            file.read_exact_at(&mut bytes, length - DIGEST_BYTES)
                .map_err(Error::io("read", path))?;
            digest = Some(bytes);
        }
        let image_bytes = length - digest.map_or(0, |_| DIGEST_BYTES);
        Ok(SnapshotFile { path: path.to_owned(), file, image_bytes, digest })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Size of the image without the digest.
    pub fn image_bytes(&self) -> u64 {
        self.image_bytes
    }

    /// The trailing digest, if present.
    pub fn digest(&self) -> Option<[u8; 32]> {
        self.digest
    }

    pub fn database(&self) -> Result<Database> {
        Database::from_file(self.file.clone(), &self.path, self.image_bytes)
    }

    /// Verifies the image against the digest. Fails with etcd's message if it is wrong or missing.
    pub fn verify_digest(&self) -> Result<()> {
        let (path, offset) = (self.path.clone(), self.image_bytes);
        let Some(expected) = self.digest else {
            return Err(Error::NoDigest { path, offset });
        };
        let found = sha256(&*self.file, offset).map_err(Error::io("read", &path))?;
        if found != expected {
            return Err(Error::WrongDigest { path, offset, expected, found });
        }
        Ok(())
    }

    /// Checks the database's structure. Fails with etcd's message followed by the findings.
    pub fn check(&self) -> Result<()> {
        let Check { findings, count } = self.database()?.check()?;
        if count == 0 {
            return Ok(());
        }
        let lines = findings.iter().map(|f| format!("offset {}: {}", f.offset, f.what));
        let lines = lines.collect::<Vec<_>>().join("\n");
        let text = format!("snapshot file integrity check failed. {count} errors found.\n{lines}");
        Err(Error::Refused(text))
    }

    /// Checks the structure, then reads everything for the status.
    pub fn status(&self) -> Result<Status> {
        self.check()?;
        status(&self.database()?)
    }

    /// HashKV of the state in the file at `revision`, 0 for its newest.
    pub fn hash_kv(&self, revision: i64) -> Result<KvHash> {
        hash_kv(&self.database()?, revision)
    }
}

/// Turns a database file into a snapshot file by appending its digest, and syncs it.
pub fn append_digest(file: &dyn File) -> io::Result<()> {
    let length = file.len()?;
    // The sync waits for the disk and the hash for the CPU, so they can overlap.
    let (synced, digest) = concurrently(|| file.sync_data(), || sha256(file, length));
    synced?;
    file.write_all_at(&digest?, length)?;
    file.sync_data()
}

/// Runs `first` on another thread while `second` runs on this one.
pub(crate) fn concurrently<A: Send, B>(
    first: impl FnOnce() -> A + Send,
    second: impl FnOnce() -> B,
) -> (A, B) {
    std::thread::scope(|scope| {
        let (first, second) = (scope.spawn(first), second());
        (first.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), second)
    })
}

/// Uses aws-lc, which is twice as fast as `sha2` on a CPU without SHA instructions.
fn sha256(file: &dyn File, length: u64) -> io::Result<[u8; 32]> {
    let (mut digest, mut chunk) = (Context::new(&SHA256), Vec::new());
    for at in (0..length).step_by(CHUNK as usize) {
        chunk.resize((length - at).min(CHUNK) as usize, 0);
        file.read_exact_at(&mut chunk, at)?;
        digest.update(&chunk);
    }
    Ok(digest.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// [`SnapshotFile::status`] of any database, without the check.
pub fn status(database: &Database) -> Result<Status> {
    let mut hash = StatusHasher::default();
    let mut newest = NewestRevisions::new(i64::MAX);
    let (mut rows, mut revision, mut version) = (0, 0, String::new());
    for (name, bucket) in database.buckets()? {
        hash.begin_bucket(&name);
        let is_key = name == bucket::KEY.as_bytes();
        let is_meta = name == bucket::META.as_bytes();
        for row in bucket.rows()? {
            let (key, value) = row?;
            hash.push(&key, &value);
            rows += 1;
            if is_key {
                revision = validate(database, &key, &value)?.main;
                if !newest.push(&key, &value) {
                    return Err(damaged(database, &key, NOT_A_PAIR));
                }
            } else if is_meta && key == meta::STORAGE_VERSION {
                version = String::from_utf8_lossy(&value).into_owned();
            }
        }
    }
    let (live_keys, readable_keys) = (newest.live_keys(), newest.readable_keys());
    let size = database.size();
    Ok(Status { hash: hash.finish(), revision, live_keys, readable_keys, rows, size, version })
}

/// HashKV of a database at `revision`; 0 means the latest. Fails with etcd's message for a
/// compacted or future revision.
pub fn hash_kv(database: &Database, revision: i64) -> Result<KvHash> {
    let Some(keys) = database.bucket(bucket::KEY)? else {
        return Err(Error::unsupported(database.path(), "the database has no key bucket"));
    };
    // A scheduled compaction is in effect: a server would complete it and hash accordingly.
    let scheduled =
        compaction_mark(database, meta::SCHEDULED_COMPACT)?.map_or(-1, |revision| revision.main);
    let compact = compact_revision(database)?.max(scheduled);
    let current = current_revision(database)?;
    let refuse = |text: &str| Err(Error::Refused(text.to_owned()));
    match revision {
        0 => {}
        revision if revision < compact => {
            return refuse("mvcc: required revision has been compacted");
        }
        revision if revision > current => {
            return refuse("mvcc: required revision is a future revision");
        }
        _ => {}
    }
    let revision = if revision == 0 { current } else { revision };
    let keep = keep_set(database, &keys, revision, compact)?;
    let mut hasher = KvHasher::new(revision, compact, keep);
    for row in keys.rows()? {
        let (key, value) = row?;
        validate(database, &key, &value)?;
        if !hasher.push(&key, &value) {
            return Err(damaged(database, &key, NOT_A_PAIR));
        }
    }
    Ok(hasher.finish())
}

fn keep_set(database: &Database, keys: &Bucket, revision: i64, compact: i64) -> Result<KeepSet> {
    let mut newest = NewestRevisions::new(revision);
    if compact < 0 {
        return Ok(KeepSet::default());
    }
    for row in keys.rows()? {
        let (key, value) = row?;
        if !newest.push(&key, &value) {
            return Err(damaged(database, &key, NOT_A_PAIR));
        }
    }
    Ok(newest.keep_set(compact))
}

/// Revision up to which the database was compacted, -1 for never.
pub fn compact_revision(database: &Database) -> Result<i64> {
    Ok(compaction_mark(database, meta::FINISHED_COMPACT)?.map_or(-1, |revision| revision.main))
}

/// The revision that a server would start at: the last row's, but at least the compact revision.
pub fn current_revision(database: &Database) -> Result<i64> {
    let last = match database.bucket(bucket::KEY)? {
        Some(keys) => keys.last()?,
        None => None,
    };
    let last = match last {
        Some((key, value)) => validate(database, &key, &value)?.main,
        // An empty store is at revision 1.
        None => 1,
    };
    let scheduled =
        compaction_mark(database, meta::SCHEDULED_COMPACT)?.map_or(0, |revision| revision.main);
    Ok(last.max(scheduled).max(compact_revision(database)?))
}

/// The revision in the row of bucket `meta` for the last scheduled or finished compaction.
fn compaction_mark(database: &Database, key: &[u8]) -> Result<Option<Revision>> {
    let Some(meta) = database.bucket(bucket::META)? else { return Ok(None) };
    let Some(value) = meta.get(key)? else { return Ok(None) };
    match Revision::decode(&value) {
        Some(revision) => Ok(Some(revision)),
        None => {
            let what = format!("meta row {} is not a revision", String::from_utf8_lossy(key));
            Err(Error::unsupported(database.path(), what))
        }
    }
}

const NOT_A_PAIR: &str = "it is not a revision with a key-value pair";

/// Validates a row of bucket `key` and returns its revision.
fn validate(database: &Database, key: &Bytes, value: &Bytes) -> Result<Revision> {
    rows::check(database.path(), bucket::KEY, key, value)?;
    let row = RevisionKey::decode(key);
    row.map(|row| row.revision).ok_or_else(|| damaged(database, key, NOT_A_PAIR))
}

fn damaged(database: &Database, key: &Bytes, what: &'static str) -> Error {
    let (path, bucket) = (database.path().to_owned(), bucket::KEY.to_owned());
    Error::DamagedRow { path, bucket, key: key.to_vec(), what }
}
