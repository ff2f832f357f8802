//! Snapshot files: a bbolt image followed by its SHA-256. Provides verification, status and HashKV.
//!
//! `bbolt::ImageWriter` writes the image, and [`crate::datadir`] restores it. Source:
//! `etcd:etcdutl/snapshot/v3_snapshot.go`, `etcd:server/storage/mvcc/hash.go`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::bbolt::{Bucket, Check, Database, Visitor};
use crate::digest::{sha256, sha256_during};
use crate::disk::{Disk, File, OsDisk};
use crate::error::{Error, Result};
use crate::hash::{DeferredKvHasher, KvHash, NewestRevisions, Span, StatusHasher, Summarize};
use crate::rows::{Revision, bucket, check_pair, meta};

/// Size of the trailing digest.
pub const DIGEST_BYTES: u64 = 32;
/// An image's size is a multiple of this, so the remainder reveals a digest.
const SECTOR: u64 = 512;

/// An open snapshot file, or a database file (which has no digest).
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    path: PathBuf,
    file: Arc<dyn File>,
    image_bytes: u64,
    digest: Option<[u8; 32]>,
}

/// What `snapshot status` shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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

/// The content of a file whose structure is intact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    pub status: Status,
    /// HashKV at the newest revision.
    pub kv: KvHash,
    /// Empty if it is not set.
    pub cluster_version: String,
}

/// What a few lookups show, without a pass over the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    pub revision: i64,
    /// As in [`KvHash`].
    pub compact_revision: i64,
    /// Empty if it is not set, like `storage_version`.
    pub cluster_version: String,
    pub storage_version: String,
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
        self.read_verified(|_| Ok(()))
    }

    /// Verifies the digest while `read` runs, from the same reads if possible. A wrong digest is
    /// reported first, because it explains any other damage.
    pub fn read_verified<T>(&self, read: impl FnOnce(&SnapshotFile) -> Result<T>) -> Result<T> {
        let (path, offset) = (self.path.clone(), self.image_bytes);
        let Some(expected) = self.digest else {
            return Err(Error::NoDigest { path, offset });
        };
        let (found, result) = self.hash_during(read);
        let found = found.map_err(Error::io("read", &path))?;
        if found != expected {
            return Err(Error::WrongDigest { path, offset, expected, found });
        }
        result
    }

    fn hash_during<T>(&self, read: impl FnOnce(&SnapshotFile) -> T) -> (io::Result<[u8; 32]>, T) {
        match self.database().is_ok_and(|database| database.is_sequential()) {
            true => sha256_during(&self.file, self.image_bytes, |file| {
                read(&SnapshotFile { file, ..self.clone() })
            }),
            false => concurrently(|| sha256(&*self.file, self.image_bytes), || read(self)),
        }
    }

    /// Checks the database's structure. Fails with etcd's message followed by the findings.
    pub fn check(&self) -> Result<()> {
        check(&self.database()?, &mut ())
    }

    /// Checks the structure, and computes the status in the same pass.
    pub fn status(&self) -> Result<Status> {
        status(&self.database()?)
    }

    /// Checks the structure and every key's row, and computes the status and HashKV, in one pass.
    pub fn inspect(&self) -> Result<Inspection> {
        Ok(self.inspect_with(|_, _| ())?.0)
    }

    /// Like [`SnapshotFile::inspect`], but also summarizes the row of each live key.
    pub fn inspect_with<T>(
        &self,
        summarize: Summarize<T>,
    ) -> Result<(Inspection, NewestRevisions<T>)> {
        let database = &self.database()?;
        // The check's findings explain a failure here better.
        let Outline { revision, compact_revision, cluster_version, .. } =
            self.outline().or_else(|error| self.check().and(Err(error)))?;
        let hasher = DeferredKvHasher::new(revision, compact_revision);
        let mut scan = Scan::new(database, Some(hasher), summarize);
        check(database, &mut scan)?;
        let (status, kv, live) = scan.finish()?;
        Ok((Inspection { status, kv: kv.expect("the scan has a hasher"), cluster_version }, live))
    }

    pub fn outline(&self) -> Result<Outline> {
        let database = &self.database()?;
        let text = |name, key| -> Result<String> {
            let row = database.bucket(name)?.map(|rows| rows.get(key)).transpose()?.flatten();
            Ok(String::from_utf8_lossy(&row.unwrap_or_default()).into_owned())
        };
        let (_, revision, compact_revision) = hash_range(database, 0)?;
        Ok(Outline {
            revision,
            compact_revision,
            cluster_version: text(bucket::CLUSTER, meta::CLUSTER_VERSION)?,
            storage_version: text(bucket::META, meta::STORAGE_VERSION)?,
        })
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

/// Like [`append_digest`], but inspects the database in the same pass. Also returns the digest.
pub fn inspect_and_append_digest(
    file: Arc<dyn File>,
    path: &Path,
) -> Result<(Inspection, [u8; 32])> {
    let image = SnapshotFile::from_file(file.clone(), path)?;
    let (synced, (digest, inspection)) =
        concurrently(|| file.sync_data(), || image.hash_during(SnapshotFile::inspect));
    let digest = digest.map_err(Error::io("read", path))?;
    let appended = synced.and_then(|()| file.write_all_at(&digest, image.image_bytes));
    appended.and_then(|()| file.sync_data()).map_err(Error::io("write", path))?;
    Ok((inspection?, digest))
}

/// Computes the status, and optionally HashKV, from the rows that a check visits.
struct Scan<'a, T> {
    database: &'a Database,
    bucket: Vec<u8>,
    hash: StatusHasher,
    kv: Option<DeferredKvHasher>,
    newest: NewestRevisions<T>,
    status: Status,
    /// The first malformed row.
    result: Result<()>,
}

impl<'a, T> Scan<'a, T> {
    fn new(database: &'a Database, kv: Option<DeferredKvHasher>, summarize: Summarize<T>) -> Self {
        let (hash, newest) =
            (StatusHasher::default(), NewestRevisions::with_summaries(i64::MAX, summarize));
        let status = Status { size: database.size(), ..Status::default() };
        Scan { database, bucket: Vec::new(), hash, kv, newest, status, result: Ok(()) }
    }

    fn push_pair(&mut self, key: &[u8], value: &[u8], span: Span) -> Result<()> {
        let (row, pair) = check_pair(self.database.path(), key, value)?;
        self.status.revision = row.revision.main;
        self.kv.iter_mut().for_each(|kv| kv.push(row, span));
        self.newest.push_parsed(row, pair, value);
        Ok(())
    }

    fn finish(self) -> Result<(Status, Option<KvHash>, NewestRevisions<T>)> {
        self.result?;
        let (live_keys, readable_keys) = (self.newest.live_keys(), self.newest.readable_keys());
        let status = Status { hash: self.hash.finish(), live_keys, readable_keys, ..self.status };
        Ok((status, self.kv.map(|kv| kv.finish(&self.newest)), self.newest))
    }
}

impl<T> Visitor for Scan<'_, T> {
    fn bucket(&mut self, name: &[u8]) {
        self.hash.begin_bucket(name);
        self.bucket = name.to_vec();
    }

    fn row(&mut self, key: &[u8], value: &[u8]) {
        let span = self.hash.push(key, value);
        self.status.rows += 1;
        if self.bucket == bucket::KEY.as_bytes() && self.result.is_ok() {
            self.result = self.push_pair(key, value, span);
        } else if self.bucket == bucket::META.as_bytes() && key == meta::STORAGE_VERSION {
            self.status.version = String::from_utf8_lossy(value).into_owned();
        }
    }
}

/// [`SnapshotFile::status`] of any database.
pub fn status(database: &Database) -> Result<Status> {
    let mut scan = Scan::new(database, None, |_, _| ());
    check(database, &mut scan)?;
    Ok(scan.finish()?.0)
}

/// Checks the structure, and returns only [`Status::hash`], which needs no memory for each key.
pub(crate) fn status_hash(database: &Database) -> Result<u32> {
    let mut hasher = StatusHasher::default();
    check(database, &mut hasher)?;
    Ok(hasher.finish())
}

fn check(database: &Database, visitor: &mut dyn Visitor) -> Result<()> {
    let Check { findings, count } = database.check_with(visitor)?;
    if count == 0 {
        return Ok(());
    }
    let lines = findings.iter().map(|f| format!("offset {}: {}", f.offset, f.what));
    let lines = lines.collect::<Vec<_>>().join("\n");
    let text = format!("snapshot file integrity check failed. {count} errors found.\n{lines}");
    Err(Error::Refused(text))
}

/// HashKV of a database at `revision`; 0 means the latest. Fails with etcd's message for a
/// compacted or future revision.
pub fn hash_kv(database: &Database, revision: i64) -> Result<KvHash> {
    let (keys, revision, compact) = hash_range(database, revision)?;
    let (mut hasher, mut newest) =
        (DeferredKvHasher::new(revision, compact), NewestRevisions::new(revision));
    let mut stream = StatusHasher::default();
    for row in keys.rows()? {
        let (key, value) = row?;
        let (row, pair) = check_pair(database.path(), &key, &value)?;
        hasher.push(row, stream.push(&key, &value));
        // Without a compaction, every row counts.
        if compact >= 0 {
            newest.push_parsed(row, pair, &value);
        }
    }
    Ok(hasher.finish(&newest))
}

/// The bucket, the revision and the compact revision for [`hash_kv`].
fn hash_range(database: &Database, revision: i64) -> Result<(Bucket, i64, i64)> {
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
    Ok((keys, if revision == 0 { current } else { revision }, compact))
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
        Some((key, value)) => check_pair(database.path(), &key, &value)?.0.revision.main,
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
