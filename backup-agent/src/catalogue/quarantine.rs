//! Backups that were found damaged when downloaded. They are listed in one small object per timeline, so that `latest` and retention
//! do not rely on them.

use std::collections::BTreeMap;

use crate::catalogue::Catalogue;
use crate::error::{AgentError, Result};
use crate::format::backup_id::BackupId;
use crate::format::manifest::Manifest;
use crate::store::SnapshotStore;

/// Largest object that is read, in bytes.
const SIZE_MAX: u64 = 1 << 20;

/// What is wrong with each.
pub type Quarantine = BTreeMap<BackupId, String>;

/// The object's name.
pub fn quarantine_object(timeline: &str) -> String {
    format!("{timeline}/damaged.json")
}

/// Reads what is remembered of a cluster, whose object the store has listed.
pub async fn read_quarantine(store: &dyn SnapshotStore, timeline: &str) -> Quarantine {
    let read = store.get_bytes(&quarantine_object(timeline), SIZE_MAX).await;
    read.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// Passes on how reading a backup whole has ended, and has the store remember damage, or forget it where the backup is
/// whole. A store that takes no note is no reason to fail.
pub async fn judged<T>(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    backup: &Manifest,
    outcome: Result<T>,
) -> Result<T> {
    let found = match &outcome {
        Ok(_) => None,
        Err(error @ AgentError::Integrity { .. }) => Some(error.to_string()),
        Err(_) => return outcome,
    };
    if catalogue.suspicion(&backup.id) == found.as_deref() {
        return outcome;
    }
    let mut suspects = read_quarantine(store, &backup.cluster_id).await;
    match found {
        Some(what) => suspects.insert(backup.id.clone(), what),
        None => suspects.remove(&backup.id),
    };
    let bytes = serde_json::to_vec_pretty(&suspects).expect("names and texts are plain data");
    if let Err(error) = store.put_bytes(&quarantine_object(&backup.cluster_id), bytes.into()).await
    {
        tracing::warn!(%error, id = %backup.id, "the store does not remember how this backup is");
    }
    outcome
}
