//! Status notes in the store, for `check` and other agents: whether pruning works, and when the last drill passed. Each cluster has
//! one small object. A missing or damaged one is treated as empty.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::store::SnapshotStore;

/// Largest object that is read, in bytes.
const SIZE_MAX: u64 = 64 << 10;

/// The notes of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// Present while old backups cannot be deleted.
    pub pruning_fails: Option<Failure>,
    /// The last backup that was restored, booted and compared, and when.
    pub proved: Option<Proved>,
    /// Ids of the clusters that `recover` and `restore` have made of this one's backups, the latest last.
    pub successors: Vec<String>,
    /// The members that were restored from a backup last.
    pub restored: Vec<Restored>,
    /// When `recover --undo` gave this cluster up: it has taken nobody's place.
    pub undone: Option<Timestamp>,
}

/// So many successors and restored members are remembered.
const REMEMBERED_MAX: usize = 50;

/// A member that was restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The backup.
    pub id: String,
    /// The seed of its ids.
    pub token: String,
    /// The member's name.
    pub member: String,
    /// When.
    pub at: Timestamp,
}

/// Something that goes wrong again and again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Since when.
    pub since: Timestamp,
    /// The last error.
    pub error: String,
}

/// A drill that passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proved {
    /// The backup.
    pub id: String,
    /// When.
    pub at: Timestamp,
}

/// The object's name.
pub fn notes_object(timeline: &str) -> String {
    format!("{timeline}/notes.json")
}

impl Notes {
    /// Reads the notes of a cluster, which the store has listed.
    pub async fn read(store: &dyn SnapshotStore, timeline: &str) -> Self {
        let read = store.get_bytes(&notes_object(timeline), SIZE_MAX).await;
        let notes = read.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        notes.unwrap_or_default()
    }

    /// Remembers that a cluster was made of this one's backups.
    pub fn add_successor(&mut self, cluster_id: String) {
        if !self.successors.contains(&cluster_id) {
            self.successors.push(cluster_id);
        }
        let n_old = self.successors.len().saturating_sub(REMEMBERED_MAX);
        self.successors.drain(..n_old);
    }

    /// Remembers that a member was restored; says when the same one was before, with the same ids.
    pub fn add_restored(&mut self, restored: Restored) -> Option<Timestamp> {
        let is_same = |it: &&Restored| {
            (&it.id, &it.token, &it.member) == (&restored.id, &restored.token, &restored.member)
        };
        let before = self.restored.iter().filter(is_same).map(|it| it.at).max();
        self.restored.push(restored);
        let n_old = self.restored.len().saturating_sub(REMEMBERED_MAX);
        self.restored.drain(..n_old);
        before
    }

    /// Stores them.
    pub async fn write(&self, store: &dyn SnapshotStore, timeline: &str) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self).expect("notes are plain data");
        store.put_bytes(&notes_object(timeline), bytes.into()).await
    }
}
