//! The record that a recovery leaves for the agents of the cluster that it replaces. They stop that cluster's writes if
//! it returns.
//!
//! It is not part of the notes, because the old cluster's agent rewrites those, and every agent polls this.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Catalogue;
use super::read::read_copies;
use crate::error::Result;
use crate::store::SnapshotStore;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// The ID of the cluster that the recovery has created.
    pub successor_id: String,
    /// The client URLs of its first members.
    pub successor_endpoints: Vec<String>,
    /// The IDs of the old members whose data or addresses the successor has.
    pub taken_members: Vec<String>,
    /// When the recovery found that the old cluster was down.
    pub at: Timestamp,
    /// How far the old cluster had come. The record keeps it, because the old cluster's backups expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_position: Option<LogPosition>,
    pub state: TakeoverState,
}

/// A committed position in a cluster's Raft log.
///
/// A cluster that is created or restored with the same flags gets the same ID, but starts a new log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub revision: i64,
    pub raft_index: u64,
}

impl LogPosition {
    /// Ignores backups without a quorum, because a survivor's export may have entries that were never committed.
    pub fn of_last_backup(catalogue: &Catalogue, cluster_id: &str) -> Option<Self> {
        let timeline = catalogue.current_timeline(cluster_id)?;
        let backups = catalogue.valid_backups(Some(timeline)).filter(|backup| backup.has_quorum());
        let backup = catalogue.newest_among(backups)?;
        let raft_index = backup.lineage.as_ref()?.raft_index?;
        Some(Self { revision: backup.snapshot.revision, raft_index })
    }
}

/// A record only moves to a later state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TakeoverState {
    Confirmed,
    /// An agent has seen that the old cluster stayed whole, as in a rehearsal, that it has outlasted its successor, or that
    /// another cluster has its ID.
    Disproved,
    Undone,
}

fn takeover_object(cluster_id: &str) -> String {
    format!("{cluster_id}/replaced.json")
}

impl Takeover {
    /// The newest record in any store. A damaged one counts as none.
    pub async fn read(store: &dyn SnapshotStore, cluster_id: &str) -> Result<Option<Self>> {
        let copies = read_copies(store, &takeover_object(cluster_id)).await?;
        let records = copies.iter().filter_map(|(_, bytes)| serde_json::from_slice(bytes).ok());
        Ok(records.max_by_key(|record: &Self| (record.at, record.state)))
    }

    pub async fn write(&self, store: &dyn SnapshotStore, cluster_id: &str) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self).expect("a record is plain data");
        store.put_bytes(&takeover_object(cluster_id), bytes.into()).await
    }
}
