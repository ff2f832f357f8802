//! The options and the result of a space usage measurement. The dashboard's recordings store the
//! result.

use std::ops::AddAssign;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug)]
pub struct Options {
    pub prefix: Bytes,
    /// How many `/`-separated levels below the prefix are itemised.
    pub depth: usize,
    /// How many keys each ranking holds.
    pub top_keys: usize,
    /// Beyond this many prefixes, the smallest are counted only in their parents.
    pub prefixes_max: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub revision: i64,
    /// False for a live cluster, which does not report the size of old versions.
    pub has_history: bool,
    pub root: Node,
    /// Largest first.
    pub largest_keys: Vec<LargeKey>,
    /// Keys with more than one version, most first.
    pub most_versions: Vec<VersionedKey>,
    /// `None` if the size of the database is unknown. A note then says why.
    pub breakdown: Option<Breakdown>,
    /// Limits of this measurement, as sentences for the operator.
    pub notes: Vec<String>,
}

/// Bytes are those of keys and values, without the database's overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Keys that currently exist.
    pub keys: u64,
    pub live_bytes: u64,
    /// Old versions and deletions, which a compaction removes.
    pub history_bytes: u64,
}

/// A prefix with the total of all keys that start with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub prefix: Vec<u8>,
    pub size: Size,
    /// Largest first.
    pub children: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LargeKey {
    pub key: Vec<u8>,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionedKey {
    pub key: Vec<u8>,
    /// In a file, the stored versions and deletions. In a live cluster, the writes since the key was created.
    pub versions: u64,
    /// The bytes of all stored versions. `None` for a live cluster.
    pub bytes: Option<u64>,
}

/// The database file, divided into parts that add up to `total_bytes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breakdown {
    pub total_bytes: u64,
    pub parts: Vec<(Part, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    Live,
    History,
    /// Live data and history outside the prefix.
    OtherKeys,
    Overhead,
    /// History and overhead of a live cluster.
    Unmeasured,
    /// The same, together with the keys outside the prefix.
    UnmeasuredWithOtherKeys,
    Free,
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Self::Live => "live data",
            Self::History => "history",
            Self::OtherKeys => "other keys",
            Self::Overhead => "overhead",
            Self::Unmeasured => "history + overhead",
            Self::UnmeasuredWithOtherKeys => "everything else",
            Self::Free => "free pages",
        }
    }

    pub fn description(self) -> &'static str {
        match self {
            Self::Live => "current keys and values",
            Self::History => "old versions; compaction frees them",
            Self::OtherKeys => "live data and history outside the prefix",
            Self::Overhead => "revisions, partly filled pages, leases, users",
            Self::Unmeasured => "not measured: size in use minus live data",
            Self::UnmeasuredWithOtherKeys => "not measured: other keys, history, overhead",
            Self::Free => "defragmentation releases them",
        }
    }
}

impl Size {
    pub fn total_bytes(self) -> u64 {
        self.live_bytes + self.history_bytes
    }

    pub(super) fn live(bytes: u64) -> Self {
        Self { keys: 1, live_bytes: bytes, history_bytes: 0 }
    }

    pub(super) fn history(bytes: u64) -> Self {
        Self { history_bytes: bytes, ..Self::default() }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.live_bytes += other.live_bytes;
        self.history_bytes += other.history_bytes;
    }
}

impl Node {
    /// The size of the keys that are in none of the children.
    pub fn rest(&self) -> Size {
        self.children.iter().fold(self.size, |rest, child| Size {
            keys: rest.keys - child.size.keys,
            live_bytes: rest.live_bytes - child.size.live_bytes,
            history_bytes: rest.history_bytes - child.size.history_bytes,
        })
    }

    /// Keeps only the `count` largest children on every level.
    pub fn truncate(&mut self, count: usize) {
        self.children.truncate(count);
        self.children.iter_mut().for_each(|child| child.truncate(count));
    }

    /// This node or its descendant with exactly this prefix.
    pub fn find(&self, prefix: &[u8]) -> Option<&Node> {
        if self.prefix == prefix {
            return Some(self);
        }
        self.children.iter().find(|child| prefix.starts_with(&child.prefix))?.find(prefix)
    }
}
