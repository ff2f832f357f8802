//! The hashes computed by compactions. With them, members can still be compared at a revision after a compaction has
//! removed part of its history.
//!
//! Source: `etcd:server/storage/mvcc/hash.go` (`hashStorage`).

use parking_lot::Mutex;
use quorate_etcd_files::hash::KvHash;
use std::collections::VecDeque;

/// Number of hashes to keep, as in etcd.
const REMEMBERED_MAX: usize = 10;

/// The most recent hashes in ascending order of revision, and those still being computed.
#[derive(Debug, Default)]
pub(super) struct CompactHashes {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    hashes: VecDeque<KvHash>,
    /// Revision and previous compact revision of compactions that have not stored their hash yet.
    unhashed: Vec<(i64, i64)>,
}

impl CompactHashes {
    /// The hash of the compaction at exactly this revision.
    pub(super) fn find(&self, revision: i64) -> Option<KvHash> {
        self.state.lock().hashes.iter().find(|hash| hash.hash_revision == revision).copied()
    }

    /// All stored hashes, oldest first. The leader compares them with its peers' after a compaction.
    pub(super) fn all(&self) -> Vec<KvHash> {
        self.state.lock().hashes.iter().copied().collect()
    }

    /// Announces that the compaction at `revision` will store its hash.
    pub(super) fn expect(&self, revision: i64, previous: i64) {
        self.state.lock().unhashed.push((revision, previous));
    }

    /// If the compaction at exactly `revision` has yet to store its hash, returns the compact revision before it.
    pub(super) fn previous_if_unhashed(&self, revision: i64) -> Option<i64> {
        let state = self.state.lock();
        state.unhashed.iter().find(|(at, _)| *at == revision).map(|(_, previous)| *previous)
    }

    /// Stores a hash, and evicts the oldest if there are too many.
    pub(super) fn store(&self, hash: KvHash) {
        let mut state = self.state.lock();
        state.unhashed.retain(|(at, _)| *at != hash.hash_revision);
        let position = state.hashes.partition_point(|old| old.hash_revision < hash.hash_revision);
        state.hashes.insert(position, hash);
        if state.hashes.len() > REMEMBERED_MAX {
            state.hashes.pop_front();
        }
    }
}
