//! State hashes: HashKV, which matches across members and with etcd, and the hash of all keyspaces.
//!
//! Source: `etcd:server/storage/mvcc/hash.go`.

use super::index::KeyIndex;
use super::rows::Rows;
use super::{KeyRange, MvccError, NEVER_COMPACTED, Revision, Store};
use quorate_etcd_files::hash::{KeepSet, KvHash, KvHasher};
use quorate_storage::{Keyspace, PRIVATE_META_PREFIX};
use std::ops::ControlFlow;

/// Rows of `meta` that can legitimately differ between members, so etcd excludes them from `Hash`.
const UNHASHED_META: [&[u8]; 3] = [b"consistent_index", b"term", b"storageVersion"];

/// Rows hashed per scan, which takes a few milliseconds.
const ROWS_PER_SCAN: usize = 10_000;

/// Feeds `hasher` up to [`ROWS_PER_SCAN`] rows, from `from` up to `revision`. Returns where to resume, or `None` at the
/// end.
pub(super) fn hash_some(
    rows: &Rows,
    hasher: &mut KvHasher,
    revision: i64,
    from: Revision,
) -> Result<Option<Revision>, MvccError> {
    let mut n_rows = 0;
    let mut next = None;
    rows.scan(from, revision, |row_key, key, value| {
        if n_rows == ROWS_PER_SCAN {
            next = Some(row_key.revision);
            return ControlFlow::Break(());
        }
        n_rows += 1;
        let is_row = hasher.push(key, value);
        debug_assert!(is_row, "the key was decoded before");
        ControlFlow::Continue(())
    })?;
    Ok(next)
}

impl Store {
    /// The hash of the history up to `revision`, or up to the current revision for 0 (`Maintenance.HashKV`). A negative
    /// revision hashes an empty history, as in etcd.
    ///
    /// The result does not depend on the progress of a physical compaction. Members with the same history and compact
    /// revision return the same hash.
    ///
    /// # Errors
    /// The revision is compacted or in the future, or storage fails.
    pub fn hash_kv(&self, revision: i64) -> Result<KvHash, MvccError> {
        loop {
            if let Some(hash) = self.hash_of_compaction(revision)? {
                return Ok(hash);
            }
            let compact = self.compact_revision();
            let current = self.revision();
            let at = if revision == 0 { current } else { revision };
            if at >= 0 {
                Store::check_revision(at, current, compact)?;
            }
            let mut kept = self.kept_revisions(|history| history.kept_put(at));
            if kept.is_empty() && compact != NEVER_COMPACTED {
                // If no revision is kept, etcd hashes all rows that are still stored. Once its compaction has finished,
                // those are the rows that the compaction kept, so select the same rows here.
                kept = self.kept_revisions(|history| history.kept_row(compact));
            }
            let hash = self.hash_rows(at, compact, kept)?;
            // A new compaction may have removed rows during the scan. In that case, start again.
            if self.compact_revision() == compact {
                return Ok(hash);
            }
        }
    }

    /// The hashes of the most recent compactions, oldest first. The leader compares them with its peers'.
    pub fn compact_hashes(&self) -> Vec<KvHash> {
        self.compact_hashes.all()
    }

    /// The hash of the compaction at exactly `revision`, if there is a recent one. If that compaction is still hashing,
    /// the hash is computed here, so that all members agree immediately.
    fn hash_of_compaction(&self, revision: i64) -> Result<Option<KvHash>, MvccError> {
        if revision <= 0 {
            // A store can be compacted at revision 0. etcd then returns that hash to every request for the current
            // revision, which is a bug that is not reproduced here.
            return Ok(None);
        }
        if let Some(hash) = self.compact_hashes.find(revision) {
            return Ok(Some(hash));
        }
        let Some(previous) = self.compact_hashes.previous_if_unhashed(revision) else {
            return Ok(None);
        };
        let kept = self.kept_revisions(|history| history.kept_row(revision));
        let hash = self.hash_rows(revision, previous, kept)?;
        // The compaction may have started removing rows while they were hashed here. It stores its own hash before it
        // removes any, so prefer that hash if it exists now.
        Ok(Some(self.compact_hashes.find(revision).unwrap_or(hash)))
    }

    fn hash_rows(
        &self,
        revision: i64,
        compact_revision: i64,
        kept: Vec<Revision>,
    ) -> Result<KvHash, MvccError> {
        let kept = KeepSet::new(kept, compact_revision);
        let mut hasher = KvHasher::new(revision, compact_revision, kept);
        let mut from = (revision >= 0).then(Revision::default);
        while let Some(next) = from {
            from = hash_some(&self.rows, &mut hasher, revision, next)?;
        }
        Ok(hasher.finish())
    }

    /// Collects the revision that `select` returns for each key.
    pub(super) fn kept_revisions(
        &self,
        select: impl Fn(&KeyIndex) -> Option<Revision>,
    ) -> Vec<Revision> {
        let mut kept = Vec::new();
        self.index.walk(&KeyRange::all(), |_, history| kept.extend(select(history)));
        kept
    }

    /// The hash of all keyspaces (`Maintenance.Hash`). It is only comparable between members with identical rows,
    /// including rows that await compaction.
    ///
    /// # Errors
    /// Storage fails.
    pub fn hash(&self) -> Result<u32, MvccError> {
        let mut hash = 0;
        for keyspace in Keyspace::ALL {
            if !keyspace.is_optional() {
                hash = crc32c::crc32c_append(hash, keyspace.name().as_bytes());
            }
            self.rows.backend().scan(keyspace, &[], None, &mut |key, value| {
                if !is_unhashed(keyspace, key) {
                    hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value);
                }
                ControlFlow::Continue(())
            })?;
        }
        Ok(hash)
    }
}

fn is_unhashed(keyspace: Keyspace, key: &[u8]) -> bool {
    keyspace == Keyspace::Meta
        && (UNHASHED_META.contains(&key) || key.starts_with(PRIVATE_META_PREFIX))
}
