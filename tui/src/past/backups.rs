//! The parts of the JSON output of `quorate backup list` that the backups screen needs, and the alerts derived
//! from them.
//!
//! A timeline is one unbroken history of a cluster. Its ID is the cluster ID and a number, such as `ID.1`.

use std::cmp::Reverse;

use jiff::Timestamp;
use quorate_observe::agent_json::{Listing, StoreSummary, Timeline};
use serde::Deserialize;

use crate::style::{count, printable, several};

pub type Backups = Listing<Backup, KeyLoss>;

/// The fields of a full backup's manifest that the dashboard uses.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Backup {
    pub id: String,
    /// The timeline's ID. A cluster's first timeline has no number here.
    cluster_id: String,
    pub started_at: Timestamp,
    pub snapshot: Contents,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Contents {
    pub revision: i64,
    pub total_keys: u64,
    pub size_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct KeyLoss {
    keys_before: u64,
    keys_now: u64,
}

/// The backups of a timeline, newest first.
pub fn backups_of<'a>(timeline: &Timeline, all: &'a Backups) -> Vec<&'a Backup> {
    // Backups of the first timeline carry the cluster ID without the `.1`.
    let names = [timeline.id.as_str(), timeline.id.strip_suffix(".1").unwrap_or_default()];
    let is_in = |backup: &&Backup| names.contains(&backup.cluster_id.as_str());
    let mut backups: Vec<&Backup> = all.backups.iter().filter(is_in).collect();
    backups.sort_by_key(|backup| Reverse((backup.snapshot.revision, backup.started_at)));
    backups
}

/// The problems that the operator should know about before choosing a backup.
pub fn alerts(backups: &Backups) -> Vec<String> {
    let losses = backups.key_losses.iter().map(|loss| {
        let (before, now) = (count(loss.keys_before), count(loss.keys_now));
        format!("key loss: the newest backup has {now} keys, down from {before}. The backups from before the loss are pinned")
    });
    let unreadable = backups.stores.iter().filter_map(|StoreSummary { store, error, .. }| {
        Some(printable(format!("cannot read {store}: {}", error.as_ref()?).as_bytes()))
    });
    let damaged = backups.damaged.first().map(|first| {
        let objects = several(backups.damaged.len() as u64, "damaged object");
        format!("{objects} in the store, such as {}", printable(first.object.as_bytes()))
    });
    losses.chain(unreadable).chain(damaged).collect()
}
