//! Writes pins, and describes a key loss: the disappearance of most of a cluster's keys.
//!
//! The agent pins the last backups from before a key loss. Those pins also hold the alert's state: the alert lasts
//! until an operator removes them.

use std::fmt;

use jiff::Timestamp;
use quorate_advice::{Call, Flag, Hint};
use serde::Serialize;

use crate::error::Result;
use crate::format::backup_id::BackupId;
use crate::format::manifest::Manifest;
use crate::format::pin::Pin;
use crate::format::timeline_name::selector;
use crate::store::SnapshotStore;

impl Pin {
    pub async fn set(self, store: &dyn SnapshotStore, backup: &Manifest) -> Result<()> {
        let name = self.object(backup);
        // Each retry of a failing backup sets its pins, and must not add a version.
        if self == Self::KeyLoss && matches!(store.stat(&name).await, Ok(Some(_))) {
            return Ok(());
        }
        let content = format!("{{\"pinned_at\":\"{}\"}}\n", Timestamp::now());
        store.put_bytes(&name, content.into()).await
    }
}

/// A key loss that no operator has acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct KeyLoss {
    /// The timeline of the last backup before the loss.
    pub timeline: String,
    pub keys_before: u64,
    /// The pinned backups. The last one in the list is the one to restore.
    pub pinned: Vec<BackupId>,
    /// The keys were lost when the next timeline began, so the last pinned backup is the newest of its timeline.
    pub ended_timeline: bool,
    pub current_timeline: String,
    pub keys_now: u64,
    /// The last recorded revision before a wipe or a rollback. Otherwise `None`: the deltas may contain the deletion.
    #[serde(skip)]
    pub last_good_revision: Option<i64>,
    /// The cluster that a recovery had put in this one's place. A cluster that is set up again gets its first ID back, so
    /// the backups under that ID are then out of date.
    #[serde(skip)]
    pub replaced_by: Option<String>,
    #[serde(skip)]
    pub last_good_backup_at: Timestamp,
}

impl KeyLoss {
    fn last_good(&self) -> &str {
        self.pinned.last().map_or("", BackupId::as_str)
    }

    pub fn with_hint(&self) -> Hint {
        Hint::from(format!("{self}. ")).then(self.hint())
    }

    pub fn hint(&self) -> Hint {
        let ids = self.pinned.iter().map(BackupId::as_str);
        let unpin = Call::new(["backup", "unpin"].into_iter().chain(ids)).with_store();
        if let Some(id) = &self.replaced_by {
            let newer = format!(
                "That backup is out of date, because a recovery has since created cluster {id}. To bring back its data, run "
            );
            let recover = Call::new(["recover"]).as_root().with_store();
            return Hint::from(newer)
                .code(recover)
                .then(". If the loss was intended, run ")
                .code(unpin)
                .then(".");
        }
        let timeline = selector(&self.timeline);
        let in_timeline =
            |call: Call| call.with_value(Flag::ClusterId, &timeline).with_cluster_and_store();
        let restore_all = Call::new(["restore-keys"]).with(Flag::AllKeys);
        let choice = match self.last_good_revision {
            Some(revision) => {
                Hint::from("To restore the last recorded state before the loss, run ")
                    .code(in_timeline(restore_all.with_value(Flag::Revision, revision)))
                    .then(". If the members have lost their data, restore the whole cluster with ")
                    .code(Call::new(["recover"]).as_root().with_store())
            }
            None => {
                let deletions = Call::new(["history", ""]).with(Flag::Deletions);
                Hint::from("To find the deletion and the command that undoes it, run ")
                    .code(in_timeline(deletions.with_value(Flag::Since, self.last_good_backup_at)))
                    .then(". If it is not listed, run ")
                    .code(in_timeline(restore_all.with_value(Flag::FromBackup, self.last_good())))
            }
        };
        choice.then(". If the loss was intended or has been repaired, run ").code(unpin).then(".")
    }
}

impl fmt::Display for KeyLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, keys) = (self.last_good(), self.keys_before);
        write!(f, "the cluster lost most of its keys after backup {id}, which has {keys} keys")?;
        if self.keys_now < self.keys_before {
            write!(f, "; the newest backup has {}", self.keys_now)?;
        }
        Ok(())
    }
}
