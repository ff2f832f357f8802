//! Status notes in the store, for `check` and other agents: whether pruning works, and how the drills ended. Each
//! timeline has one small object. A missing or damaged one is treated as empty.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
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
    /// The last drill that passed on each other day, oldest first. It includes those of earlier timelines, whose notes are
    /// no longer read once their backups have expired.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier_drills: Vec<PassedDrill>,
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
/// Two quarters of daily drills, because a quarter is audited during the next. They take a third of [`SIZE_MAX`].
const EARLIER_DRILLS_MAX: usize = 184;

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

fn day_of(drill: &PassedDrill) -> Date {
    TimeZone::UTC.to_datetime(drill.at).date()
}

/// Oldest first.
pub(super) fn last_of_each_day(mut drills: Vec<PassedDrill>) -> Vec<PassedDrill> {
    drills.sort_by_key(|drill| std::cmp::Reverse(drill.at));
    drills.dedup_by_key(|drill| day_of(drill));
    drills.reverse();
    drills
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

    /// Adds to `earlier_drills`. Set `proved` first.
    pub fn remember_drills(&mut self, drills: impl IntoIterator<Item = PassedDrill>) {
        let all = self.earlier_drills.drain(..).chain(drills).collect();
        let mut earlier = last_of_each_day(all);
        earlier.retain(|drill| Some(day_of(drill)) != self.proved.as_ref().map(day_of));
        self.earlier_drills = earlier.split_off(earlier.len().saturating_sub(EARLIER_DRILLS_MAX));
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

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    #[test]
    fn a_year_of_hourly_drills_leaves_two_quarters_in_a_readable_object() {
        let start = Timestamp::constant(1_767_225_600, 123_456_789);
        let mut notes = Notes::default();
        for hour in 0..365 * 24 {
            let id = "20260101T000000Z-1000000000000-1c4c047c".to_owned();
            let at = start + SignedDuration::from_hours(hour);
            let previous = notes.proved.replace(PassedDrill { id, at });
            notes.remember_drills(previous);
        }
        let days = Vec::from_iter(notes.earlier_drills.iter().map(|it| day_of(it).to_string()));
        assert_eq!(days.len(), EARLIER_DRILLS_MAX);
        assert_eq!([&days[0], &days[EARLIER_DRILLS_MAX - 1]], ["2026-06-30", "2026-12-30"]);
        assert!(serde_json::to_vec_pretty(&notes).unwrap().len() < SIZE_MAX as usize / 2);
    }
}
