//! Counts the leader changes between the runs of a one-shot check. Members count them too, but do not record when.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Dated;
use super::saved::{load, save};
use quorate_observe::{
    ClusterSnapshot, LEADER_CHANGE_WINDOW, LeaderChanges, MemberId, MemberSnapshot,
};

/// What a run leaves for the next one.
#[derive(Debug, Serialize, Deserialize)]
struct History {
    /// The first of the runs that have followed each other within the window.
    began: Timestamp,
    term: u64,
    counters: BTreeMap<MemberId, u64>,
    /// The time of a run, and the changes between it and the next.
    changes: Vec<(Timestamp, u64)>,
}

/// The cluster's leader changes, including those that earlier runs have saved in `dir`.
pub(super) async fn with_earlier_runs(dir: &Path, cluster: &ClusterSnapshot) -> LeaderChanges {
    let Some(id) = cluster.cluster_id.known() else { return cluster.leader_changes };
    let file = dir.join(format!("elections-{id}.json"));
    let Some(history) = History::next(load(&file).await, cluster) else {
        return cluster.leader_changes;
    };
    let total = history.total(cluster);
    drop(save(&file, &Dated { at: cluster.at, result: history }).await);
    total
}

impl History {
    /// `None` during an election, when the term shows no result yet.
    fn next(last: Option<Dated<Self>>, cluster: &ClusterSnapshot) -> Option<Self> {
        let term = *cluster.term.known().filter(|_| cluster.has_leader() == Some(true))?;
        let counter =
            |member: &MemberSnapshot| Some((member.id, *member.leader_changes_seen.known()?));
        let counters = cluster.members.iter().filter_map(counter).collect();
        let mut next = Self { began: cluster.at, term, counters, changes: Vec::new() };
        let is_recent = |at: Timestamp| age(at, cluster) < LEADER_CHANGE_WINDOW;
        if let Some(Dated { at, result: last }) = last.filter(|last| is_recent(last.at)) {
            let counted = next
                .counters
                .iter()
                .filter_map(|(id, now)| now.checked_sub(*last.counters.get(id)?));
            // A member also counts its return to the same leader, and a failed election also ends a term.
            let count = counted.max().unwrap_or(1).max(1).min(term.saturating_sub(last.term));
            let changes = last.changes.into_iter().chain([(at, count)]);
            next.changes = changes.filter(|(at, count)| *count > 0 && is_recent(*at)).collect();
            next.began = last.began;
        }
        Some(next)
    }

    fn total(&self, cluster: &ClusterSnapshot) -> LeaderChanges {
        let count: u64 = self.changes.iter().map(|(_, count)| count).sum();
        let this_run = cluster.leader_changes;
        LeaderChanges {
            count: u32::try_from(count).unwrap_or(u32::MAX).max(this_run.count),
            window: age(self.began, cluster).min(LEADER_CHANGE_WINDOW).max(this_run.window),
        }
    }
}

fn age(at: Timestamp, cluster: &ClusterSnapshot) -> Duration {
    cluster.at.duration_since(at).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Value, samples};

    /// Each run is its minute, the term, and the members' counter. Returns the count after each.
    fn counts<const N: usize>(runs: [(u64, u64, Option<u64>); N]) -> [u32; N] {
        let mut last = None;
        runs.map(|(minute, term, counter)| {
            let mut cluster = samples::healthy();
            (cluster.at, cluster.term) =
                (cluster.at + Duration::from_mins(minute), Value::Known(term));
            for member in &mut cluster.members {
                member.leader_changes_seen =
                    counter.map_or(Value::unknown("no metrics"), Value::Known);
            }
            let result = History::next(last.take(), &cluster).unwrap();
            let count = result.total(&cluster).count;
            last = Some(Dated { at: cluster.at, result });
            count
        })
    }

    #[test]
    fn changes_add_up_and_expire() {
        let runs = [(0, 9, 40), (1, 12, 43), (2, 13, 44), (15, 13, 44), (17, 13, 44), (40, 30, 60)];
        assert_eq!(counts(runs.map(|(at, term, seen)| (at, term, Some(seen)))), [0, 3, 4, 1, 0, 0]);
    }

    #[test]
    fn neither_a_term_nor_a_counter_is_trusted_alone() {
        assert_eq!(counts([(0, 9, Some(1)), (1, 9, Some(7)), (2, 50, Some(8))]), [0, 0, 1]);
        assert_eq!(counts([(0, 9, None), (1, 50, None), (2, 51, None)]), [0, 1, 2]);
    }
}
