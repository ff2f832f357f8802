//! Selects the backups of a timeline, and derives the alerts of the backups screen.
//!
//! A timeline is one unbroken history of a cluster. Its ID is the cluster ID and a number, such as `ID.1`.

use std::cmp::Reverse;

use quorate_observe::agent_json::{Backup, Backups, StoreSummary, Timeline};

use crate::style::{count, printable, several};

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
