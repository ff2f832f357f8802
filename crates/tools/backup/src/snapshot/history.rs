//! Read access to the revisions in a snapshot, for comparing it with a timeline. Each lookup is one B-tree search.

use std::path::Path;

use prost::Message;
use quorate_etcd_files::bbolt::{Database, Rows};
use quorate_etcd_files::hash::{NewestRevisions, Summarize};
use quorate_etcd_files::rows::{PairMetadata, Revision, RevisionKey, bucket, meta};
use quorate_etcd_files::snapfile::{self, SnapshotFile};
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};

use crate::error::{BackupError, Result};
use crate::format::fingerprint::{Fingerprint, Hasher, RowHash, StateDigest, TAIL_LENGTH, Tail};
use crate::snapshot::{SnapshotContent, file_error};

/// The revisions that a copy of a cluster's data holds.
pub trait History {
    fn revision(&self) -> i64;

    /// Revisions up to and including this one may have lost events. -1 if the data was never compacted.
    fn compact_revision(&self) -> i64;

    /// The index of the last applied Raft entry.
    fn raft_index(&self) -> Option<u64>;

    /// The counter of changes to users and roles, if the data has one.
    fn auth_revision(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    /// The fingerprint of the first revision from `revision` on that still has events.
    fn fingerprint_from(&self, revision: i64) -> Result<Option<Fingerprint>>;

    /// HashKV at a revision that is neither compacted nor in the future. Reads all data.
    fn hash_kv(&self, revision: i64) -> Result<u32>;

    /// The live keys at a revision that is not below the compact revision. Reads all data.
    fn state_at(&self, revision: i64, hash: RowHash) -> Result<StateDigest>;

    fn fingerprint(&self, revision: i64) -> Result<Option<Fingerprint>> {
        Ok(self.fingerprint_from(revision)?.filter(|found| found.revision == revision))
    }

    fn tail(&self) -> Result<Tail> {
        let first = (self.revision() - TAIL_LENGTH as i64).max(self.compact_revision()) + 1;
        (first..=self.revision()).filter_map(|at| self.fingerprint(at).transpose()).collect()
    }

    /// Fingerprints of revisions from across the whole history. Compaction keeps the last write of every live key, so
    /// some of the older revisions are likely to outlast the next compaction.
    fn samples(&self) -> Result<Vec<Fingerprint>> {
        let ages = std::iter::successors(Some(1_i64), |age| age.checked_mul(4));
        let starts = ages.map(|age| self.revision() + 1 - age).take_while(|start| *start > 1);
        let mut samples = Vec::new();
        for start in starts.chain([1]) {
            samples.extend(self.fingerprint_from(start)?);
        }
        samples.dedup();
        Ok(samples)
    }
}

/// The history in a verified snapshot file.
pub struct SnapshotHistory {
    database: Database,
    revision: i64,
    compact_revision: i64,
    raft_index: Option<u64>,
    /// The live keys at `revision`, if the inspection has summarized them.
    state: Option<StateDigest>,
}

impl SnapshotHistory {
    pub fn open(path: &Path, content: &SnapshotContent) -> Result<Self> {
        Self::at(path, content.revision, content.compact_revision)
    }

    /// For a file whose revisions are known from its manifest.
    pub fn at(path: &Path, revision: i64, compact_revision: i64) -> Result<Self> {
        let open = || {
            let database = SnapshotFile::open(path)?.database()?;
            let meta = database.bucket(bucket::META)?;
            let index = meta.map(|meta| meta.get(meta::CONSISTENT_INDEX)).transpose()?.flatten();
            let raft_index = index.and_then(|bytes| meta::decode_number(&bytes));
            Ok(Self { database, revision, compact_revision, raft_index, state: None })
        };
        open().map_err(file_error)
    }

    /// Caches `state`, the digest at the newest revision, so that `state_at` need not read the whole file again.
    pub(crate) fn with_state(self, state: StateDigest) -> Self {
        Self { state: Some(state), ..self }
    }

    fn rows_from(&self, revision: i64) -> quorate_etcd_files::Result<Option<Rows>> {
        let start = Revision { main: revision.max(0), sub: 0 }.encode();
        self.database.bucket(bucket::KEY)?.map(|keys| keys.rows_from(&start)).transpose()
    }
}

impl History for SnapshotHistory {
    fn revision(&self) -> i64 {
        self.revision
    }

    fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    fn raft_index(&self) -> Option<u64> {
        self.raft_index
    }

    fn auth_revision(&self) -> Result<Option<u64>> {
        let auth = self.database.bucket(bucket::AUTH).map_err(file_error)?;
        let row = auth.map(|auth| auth.get(meta::AUTH_REVISION)).transpose().map_err(file_error)?;
        Ok(row.flatten().and_then(|bytes| meta::decode_number(&bytes)))
    }

    fn fingerprint_from(&self, revision: i64) -> Result<Option<Fingerprint>> {
        let (mut hasher, mut found) = (Hasher::default(), None);
        for row in self.rows_from(revision).map_err(file_error)?.into_iter().flatten() {
            let (key, value) = row.map_err(file_error)?;
            let (key, kv) = decode_row(&key, value)?;
            // A revision bump writes a row with an empty key. Skip it, because servers differ in how they treat it.
            if kv.key.is_empty() {
                continue;
            }
            if *found.get_or_insert(key.revision.main) != key.revision.main {
                break;
            }
            let kind = if key.is_tombstone { EventType::Delete } else { EventType::Put };
            hasher.push(&Event { r#type: kind as i32, kv: Some(kv), prev_kv: None });
        }
        Ok(found.map(|revision| hasher.finish(revision)))
    }

    fn hash_kv(&self, revision: i64) -> Result<u32> {
        Ok(snapfile::hash_kv(&self.database, revision).map_err(file_error)?.hash)
    }

    fn state_at(&self, revision: i64, hash: RowHash) -> Result<StateDigest> {
        if let Some(state) =
            self.state.filter(|_| revision == self.revision && hash == RowHash::Crc32c)
        {
            return Ok(state);
        }
        let mut live = NewestRevisions::with_summaries(revision, summarize(hash));
        for row in self.rows_from(0).map_err(file_error)?.into_iter().flatten() {
            let (key, value) = row.map_err(file_error)?;
            live.push(&key, &value).then_some(()).ok_or_else(malformed_row)?;
        }
        Ok(state_of(&live))
    }
}

/// What a live key adds to a [`StateDigest`]. It is half the size of one, and one is kept for each key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RowSummary {
    hash: u32,
    is_permanent: bool,
}

impl RowSummary {
    /// The row of a revision bump has no key, and adds nothing.
    fn of(pair: PairMetadata<'_>, value: &[u8], hash: RowHash) -> Self {
        match pair.key {
            [] => Self::default(),
            _ => Self { hash: hash.of(value), is_permanent: pair.lease == 0 },
        }
    }
}

pub(super) fn summarize(hash: RowHash) -> Summarize<RowSummary> {
    match hash {
        RowHash::Crc32c => |pair, value| RowSummary::of(pair, value, RowHash::Crc32c),
        RowHash::Sha256 => |pair, value| RowSummary::of(pair, value, RowHash::Sha256),
    }
}

pub(super) fn state_of(live: &NewestRevisions<RowSummary>) -> StateDigest {
    let digest =
        |row: &RowSummary| StateDigest { hash: row.hash, permanent_keys: row.is_permanent.into() };
    live.summaries().map(digest).fold(StateDigest::default(), StateDigest::merge)
}

fn decode_row(key: &[u8], value: impl bytes::Buf) -> Result<(RevisionKey, KeyValue)> {
    let row = RevisionKey::decode(key).zip(KeyValue::decode(value).ok());
    row.ok_or_else(malformed_row)
}

fn malformed_row() -> BackupError {
    BackupError::damaged("the snapshot has a malformed key-value row")
}
