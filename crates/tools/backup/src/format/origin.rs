//! The part of a manifest that says how its timeline started, and holds the evidence that links it to the next backup.
//! Manifests of older releases have none of this.

use std::fmt;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::timeline_name::selector;
use crate::format::fingerprint::{Fingerprint, RowHash, StateDigest, Tail};

/// A backup's position in its timeline, and the evidence that lets the next backup prove that it follows this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// Repeated in every manifest, so that it survives pruning. Absent if an older release started the timeline.
    pub origin: Option<Origin>,
    /// The backup holds no change from after this time.
    pub captured_at: Timestamp,
    /// A quorum confirmed that the backup holds every change from before its start.
    pub has_quorum: bool,
    pub raft_index: Option<u64>,
    /// Lets a recorder notice that users or roles changed while it was not running.
    pub auth_revision: Option<u64>,
    pub tail: Tail,
    /// Fingerprints from across the whole history, because a compaction may remove the revisions of `tail`.
    pub samples: Vec<Fingerprint>,
    /// With [`RowHash::Sha256`]. Only older releases write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<StateDigest>,
    /// With [`RowHash::Crc32c`]. Under the old name, an older agent would take it for other data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live_keys: Option<StateDigest>,
    /// The previous backup's key count, if this one shows a key loss.
    pub keys_before_loss: Option<u64>,
}

impl Lineage {
    /// `None` for the oldest backups.
    pub fn digest(&self) -> Option<(RowHash, StateDigest)> {
        let current = self.live_keys.map(|digest| (RowHash::Crc32c, digest));
        current.or(self.state.map(|digest| (RowHash::Sha256, digest)))
    }
}

/// How a timeline started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub cause: Cause,
    /// The timeline that was current before this one.
    pub parent: Option<String>,
    /// The newest revision that this timeline and its parent are known to share. The actual fork may be later.
    pub fork_revision: Option<i64>,
    pub began_at: Timestamp,
    /// Retention counts this timeline's backups together with those of the timeline named here. Otherwise, every
    /// timeline that started only because continuity could not be verified would keep a full set of backups.
    pub series: String,
    /// Repeats how the cluster's first timeline started, because that one may be pruned. Absent in the first timeline, and
    /// if an older release started this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterOrigin>,
}

/// How a cluster first appeared in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterOrigin {
    /// The ID of the cluster that its data came from.
    pub source: Option<String>,
    pub began_at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    FirstBackup,
    /// A new cluster was restored from the parent. Older releases also used this for one with the parent's addresses.
    NewCluster,
    /// The cluster's history differs from the parent's, because the cluster was restored or restarted with empty
    /// data.
    Diverged,
    /// Nothing contradicts the parent, but nothing proves that the cluster continues it.
    Unproved,
}

impl Origin {
    pub fn is_break(&self) -> bool {
        matches!(self.cause, Cause::NewCluster | Cause::Diverged)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parent = self.parent.as_deref().map(selector).unwrap_or_default();
        match (self.cause, self.fork_revision) {
            (Cause::FirstBackup, _) => write!(f, "first backup"),
            (Cause::Unproved, _) => write!(f, "follows {parent}, no sign of a rollback"),
            (Cause::NewCluster, _) => write!(f, "new cluster after {parent}"),
            (Cause::Diverged, Some(fork)) => {
                write!(f, "forked from {parent} at or after revision {fork}")
            }
            (Cause::Diverged, None) => write!(f, "replaced {parent}, no common history found"),
        }
    }
}
