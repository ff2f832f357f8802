//! Checks that watches deliver every event exactly once, in order, and never split a revision.

use std::ops::Range;

use quorate_proto::mvccpb::Event;

use super::history::History;
use super::kv::PREFIX;
use super::revisions::pair_of;
use crate::world::{now, trace};

/// A watch response: the claim that `events` are all that happened in `revisions`.
pub(super) struct Delivery {
    time: u64,
    revisions: Range<i64>,
    events: Vec<Event>,
}

impl History {
    pub fn record_watched(&mut self, revisions: Range<i64>, events: Vec<Event>) {
        self.deliveries.push(Delivery { time: now(), revisions, events });
    }

    /// Checks that a compaction justifies cancelling a watch that awaited `next`. Returns the revision to resume at.
    pub fn check_watch_compacted(&self, next: i64, compact_revision: i64) -> i64 {
        if compact_revision <= next || compact_revision > self.compacted {
            trace::fail(&format!(
                "a watch from revision {next} was cancelled as compacted at {compact_revision}"
            ));
        }
        // The events of the compact revision itself may be incomplete.
        compact_revision + 1
    }

    pub fn watchers_are_current(&self) -> bool {
        let next = self.deliveries.iter().map(|delivery| delivery.revisions.end).max();
        let next = next.unwrap_or(1).max(self.compacted + 1);
        self.events_in(next..self.latest_revision() + 1).next().is_none()
    }

    fn events_in(&self, revisions: Range<i64>) -> impl Iterator<Item = &Event> {
        let events = revisions
            .filter_map(|revision| self.revision(revision))
            .flat_map(|revision| &revision.events);
        events.filter(|event| pair_of(event).key.starts_with(PREFIX))
    }

    pub(super) fn check_watches(&self) {
        for Delivery { time, revisions, events } in &self.deliveries {
            if !self.events_in(revisions.clone()).eq(events) {
                trace::fail_at(
                    *time,
                    &format!("a watch delivered the wrong events for revisions {revisions:?}"),
                );
            }
        }
    }
}
