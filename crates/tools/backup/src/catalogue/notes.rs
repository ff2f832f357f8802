//! Status notes in the store, for `check` and other agents: whether pruning works, and how the last drill ended. Each
//! timeline has one small object. A missing or damaged one is treated as empty.

use jiff::Timestamp;
pub use quorate_observe::agent_json::PassedDrill;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::store::SnapshotStore;

/// Largest object that is read, in bytes.
const SIZE_MAX: u64 = 64 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// Present while old backups cannot be deleted.
    pub pruning_fails: Option<Failure>,
    /// The last backup that was restored, booted and compared, and when.
    pub proved: Option<PassedDrill>,
    /// Present from a failed scheduled drill until a drill passes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill_fails: Option<Failure>,
    /// IDs of the clusters that `recover` and `restore` created from this one's backups, oldest first.
    pub successors: Vec<String>,
    /// Those of `successors` that `recover` created in this cluster's place. They are no rehearsals, whatever their
    /// addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaced_by: Vec<String>,
    /// The most recently restored members.
    pub restored: Vec<Restored>,
    /// When `recover --undo` rolled this cluster back. An undone cluster is not treated as the replacement of any other
    /// cluster.
    pub undone: Option<Timestamp>,
    /// `recover` made this cluster from a copy of another one's volumes. Neither ever replaces the other.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_copy: bool,
}

/// The maximum number of successors, and of restored members.
const REMEMBERED_MAX: usize = 50;

/// A member that was restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The backup's ID.
    pub id: String,
    /// The cluster token.
    pub token: String,
    pub member: String,
    /// The revision of the restored state.
    #[serde(default)]
    pub revision: i64,
    /// The amount by which that revision was raised.
    #[serde(default)]
    pub bump: u64,
    /// A hash of the new cluster's member names and peer URLs.
    #[serde(default)]
    pub initial_cluster: String,
    pub at: Timestamp,
}

/// A persistent failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub since: Timestamp,
    pub error: String,
}

pub fn notes_object(timeline: &str) -> String {
    format!("{timeline}/notes.json")
}

impl Notes {
    /// Call only if the store's listing contains the notes object.
    ///
    /// # Errors
    /// The store fails. Empty notes would hide a successor or a failed drill.
    pub async fn read(store: &dyn SnapshotStore, timeline: &str) -> Result<Self> {
        match store.get_bytes(&notes_object(timeline), SIZE_MAX).await {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).unwrap_or_default()),
            Err(error) if error.is_unreadable_object() => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }

    /// Records a cluster that was restored from this one's backups.
    pub fn add_successor(&mut self, cluster_id: String) {
        if !self.successors.contains(&cluster_id) {
            self.successors.push(cluster_id);
        }
        let n_old = self.successors.len().saturating_sub(REMEMBERED_MAX);
        self.successors.drain(..n_old);
        self.replaced_by.retain(|id| self.successors.contains(id));
    }

    /// Records a restored member. Returns when it was last restored from the same backup with the same token, if ever.
    pub fn add_restored(&mut self, restored: Restored) -> Option<Timestamp> {
        let is_same = |earlier: &&Restored| {
            (&earlier.id, &earlier.token, &earlier.member)
                == (&restored.id, &restored.token, &restored.member)
        };
        let before = self.restored.iter().filter(is_same).map(|earlier| earlier.at).max();
        self.restored.push(restored);
        let n_old = self.restored.len().saturating_sub(REMEMBERED_MAX);
        self.restored.drain(..n_old);
        before
    }

    pub async fn write(&self, store: &dyn SnapshotStore, timeline: &str) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self).expect("notes are plain data");
        store.put_bytes(&notes_object(timeline), bytes.into()).await
    }
}
