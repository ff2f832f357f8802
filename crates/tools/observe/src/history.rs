//! Counts the leader changes observed during this session.

use std::collections::VecDeque;
use std::time::Duration;

use super::{LeaderChanges, MemberId, Value};

/// The window of the upstream alert "high number of leader changes".
pub const LEADER_CHANGE_WINDOW: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Clone, Default)]
pub(super) struct LeaderHistory {
    /// The last known term and leader.
    last: Option<(u64, MemberId)>,
    changes: VecDeque<Duration>,
}

impl LeaderHistory {
    /// Records the current leader and returns the count within the window. Re-election in a new term counts as a
    /// change. `now` is the time since the session began.
    pub(super) fn note(
        &mut self,
        now: Duration,
        term: &Value<u64>,
        leader: &Value<Option<MemberId>>,
    ) -> LeaderChanges {
        if let (Some(term), Some(Some(leader))) = (term.known(), leader.known()) {
            let present = (*term, *leader);
            if self.last.is_some_and(|last| last != present) {
                self.changes.push_back(now);
            }
            self.last = Some(present);
        }
        while self.changes.front().is_some_and(|at| now.saturating_sub(*at) > LEADER_CHANGE_WINDOW)
        {
            self.changes.pop_front();
        }
        LeaderChanges {
            count: u32::try_from(self.changes.len()).unwrap_or(u32::MAX),
            window: now.min(LEADER_CHANGE_WINDOW),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leader changes count, leaderless periods do not, and old changes expire.
    #[test]
    fn changes_are_counted_inside_the_window() {
        let mut history = LeaderHistory::default();
        let mut note = |seconds, term, leader: Option<u64>| {
            let at = Duration::from_secs(seconds);
            history.note(at, &Value::Known(term), &Value::Known(leader.map(MemberId))).count
        };
        assert_eq!(note(0, 2, Some(1)), 0);
        assert_eq!(note(1, 2, None), 0);
        assert_eq!(note(2, 3, Some(2)), 1);
        assert_eq!(note(3, 4, Some(2)), 2, "re-elected in a new term");
        assert_eq!(note(1000, 4, Some(2)), 0);
    }
}
