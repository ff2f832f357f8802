//! Tracks whether a member keeps applying entries.
//!
//! A stalled disk leaves no trace in the latency histograms, because an fsync is only counted when it returns. The
//! visible symptom is a backlog: committed entries that are not applied, and proposals that are not committed.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::observation::StatusReply;
use super::snapshot::span;

/// How many recent commit indexes are kept. They must span more time than any rule's threshold for a stall.
const COMMITS_MAX: usize = 128;

/// How a responding member keeps up with the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Whether the member had nothing to apply between the last two polls. Only then do its applied index and its
    /// revision describe the same instant, because Status reads them one after the other.
    pub is_at_rest: bool,
    /// Whether the member itself reports a stalled disk. Only Quorate does.
    pub is_disk_stalled: bool,
    /// How long it has applied nothing although entries were committed. A lower bound.
    #[serde(rename = "apply_stalled_seconds", with = "span")]
    pub apply_stalled: Duration,
    /// How long it has had pending proposals without applying an entry or completing an fsync. A lower bound.
    #[serde(rename = "proposals_stalled_seconds", with = "span")]
    pub proposals_stalled: Duration,
    /// Whether the leader has received messages from it since it stopped applying. `None` if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_heard_by_leader: Option<bool>,
}

/// A member's newest commit index.
pub(super) struct Commit {
    pub index: u64,
    pub seen_at: Duration,
    /// Whether a lower index was seen before.
    pub is_advance: bool,
}

#[derive(Debug, Default)]
pub(super) struct ProgressTracker {
    /// When each recent commit index was first seen.
    commits: VecDeque<(Duration, u64)>,
    last: Option<Position>,
    polled_at: Duration,
    /// When the applied index last changed.
    applied_changed_at: Duration,
    is_at_rest: bool,
    is_disk_stalled: bool,
    pending: Option<Pending>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Position {
    committed: u64,
    applied: u64,
    revision: i64,
}

/// Corrects an outdated applied index. After it has installed a Raft snapshot, etcd reports its previous index until it
/// applies another entry. A successful linearizable read proves that it has applied everything that was committed
/// before the read began.
#[derive(Debug, Default)]
pub(super) struct AppliedProof {
    /// The applied and commit indexes of the last Status response.
    reported: Option<(u64, u64)>,
    /// `reported` as of the end of the last read, and therefore before the start of the next one.
    before_read: Option<(u64, u64)>,
    /// The applied and commit indexes that the last read has proven: the member has applied up to that commit index.
    proven: Option<(u64, u64)>,
}

impl AppliedProof {
    pub(super) fn note_read(&mut self) {
        self.proven = std::mem::replace(&mut self.before_read, self.reported);
    }

    /// The proof holds only for as long as the member reports the same applied index.
    pub(super) fn correct(&mut self, status: &mut StatusReply) {
        self.reported = status.applied_index.map(|applied| (applied, status.commit_index));
        if let Some((applied, committed)) = self.proven
            && status.applied_index == Some(applied)
            && committed <= status.commit_index
        {
            status.applied_index = Some(applied.max(committed));
        }
    }
}

/// Consecutive scrapes with pending proposals and the same number of fsyncs.
#[derive(Debug, Clone, Copy)]
struct Pending {
    from: Duration,
    to: Duration,
    fsyncs: f64,
}

impl ProgressTracker {
    pub(super) fn note_status(&mut self, at: Duration, status: &StatusReply) {
        let committed = status.commit_index;
        let applied = status.applied_index.unwrap_or(committed);
        let position = Position { committed, applied, revision: status.revision };
        if self.last.is_none_or(|last| last.applied != applied) {
            self.applied_changed_at = at;
        }
        if self.last.is_some_and(|last| committed < last.committed) {
            self.commits.clear();
        }
        if self.commits.back().is_none_or(|(_, index)| *index != committed) {
            self.commits.push_back((at, committed));
        }
        if self.commits.len() > COMMITS_MAX {
            self.commits.pop_front();
        }
        self.is_at_rest = self.last == Some(position) && applied == committed;
        self.is_disk_stalled = status.is_disk_stalled;
        (self.last, self.polled_at) = (Some(position), at);
    }

    pub(super) fn note_scrape(&mut self, at: Duration, pending: Option<f64>, fsyncs: Option<f64>) {
        let fsyncs = fsyncs.filter(|_| pending.is_some_and(|pending| pending > 0.0));
        self.pending = fsyncs.map(|fsyncs| {
            let ongoing = self.pending.filter(|before| before.fsyncs == fsyncs);
            Pending { from: ongoing.map_or(at, |before| before.from), to: at, fsyncs }
        });
    }

    pub(super) fn latest_commit(&self) -> Option<Commit> {
        let (seen_at, index) = *self.commits.back()?;
        Some(Commit { index, seen_at, is_advance: self.commits.len() > 1 })
    }

    /// `cluster` yields the trackers of all members. Their commit indexes are needed, because a stalled member may not
    /// learn of new commits itself.
    pub(super) fn progress<'a>(&self, cluster: impl Iterator<Item = &'a Self>) -> Progress {
        let Some(Position { applied, .. }) = self.last else { return Progress::default() };
        let first_unapplied_commit_at = |member: &Self| {
            member.commits.iter().find(|(_, index)| *index > applied).map(|(at, _)| *at)
        };
        let stall_between =
            |from: Duration, to: Duration| to.saturating_sub(from.max(self.applied_changed_at));
        let behind_since = cluster.filter_map(first_unapplied_commit_at).min();
        Progress {
            is_at_rest: self.is_at_rest,
            is_disk_stalled: self.is_disk_stalled,
            apply_stalled: behind_since
                .map_or(Duration::ZERO, |at| stall_between(at, self.polled_at)),
            proposals_stalled: self
                .pending
                .map_or(Duration::ZERO, |pending| stall_between(pending.from, pending.to)),
            is_heard_by_leader: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assemble_tests::status;

    fn tracker(polls: &[(u64, u64, u64)]) -> ProgressTracker {
        let mut tracker = ProgressTracker::default();
        for &(second, commit_index, applied) in polls {
            let reply = StatusReply { commit_index, applied_index: Some(applied), ..status(1) };
            tracker.note_status(Duration::from_secs(second), &reply);
        }
        tracker
    }

    #[test]
    fn a_stall_starts_with_the_first_waiting_entry() {
        let leader = tracker(&[(0, 5, 5), (60, 6, 6), (64, 9, 9)]);
        let stalled =
            |polls| tracker(polls).progress([&leader].into_iter()).apply_stalled.as_secs();
        assert_eq!(stalled(&[(0, 5, 5), (60, 5, 5)]), 0, "idle time does not count");
        assert_eq!(stalled(&[(0, 5, 5), (64, 5, 5)]), 4);
        assert_eq!(stalled(&[(0, 5, 5), (64, 9, 6)]), 0, "slow, but moving");
    }

    #[test]
    fn a_read_proves_only_what_was_committed_before_it() {
        let applied = |proof: &mut AppliedProof, commit_index, applied| {
            let mut reply = StatusReply { commit_index, applied_index: Some(applied), ..status(1) };
            proof.correct(&mut reply);
            reply.applied_index.unwrap()
        };
        let proof = &mut AppliedProof::default();
        assert_eq!(applied(proof, 70, 3), 3);
        proof.note_read();
        assert_eq!(applied(proof, 70, 3), 3, "that read may have begun earlier");
        proof.note_read();
        assert_eq!(applied(proof, 70, 3), 70);
        assert_eq!(applied(proof, 75, 3), 70, "a stall after the read");
        assert_eq!(applied(proof, 75, 2), 2, "a restart");
    }

    #[test]
    fn pending_proposals_count_until_an_fsync_completes() {
        let mut tracker = tracker(&[(0, 5, 5)]);
        let mut stalled = |second, pending, fsyncs| {
            tracker.note_scrape(Duration::from_secs(second), Some(pending), Some(fsyncs));
            tracker.progress([].into_iter()).proposals_stalled.as_secs()
        };
        let seen = [stalled(1, 2.0, 7.0), stalled(5, 3.0, 7.0), stalled(6, 3.0, 8.0)];
        assert_eq!(seen, [0, 4, 0]);
        assert_eq!(stalled(9, 0.0, 8.0), 0);
    }

    #[test]
    fn rest_needs_two_equal_polls_with_nothing_to_apply() {
        let is_at_rest = |polls| tracker(polls).progress([].into_iter()).is_at_rest;
        assert!(is_at_rest(&[(0, 5, 5), (1, 5, 5)]));
        assert!(!is_at_rest(&[(0, 4, 4), (1, 5, 5)]));
        assert!(!is_at_rest(&[(0, 6, 5), (1, 6, 5)]));
    }
}
