//! Delivers published changes to the synced watchers, a few revisions at a time.
//!
//! Watchers of the same range get the same messages, which are built once. A thousand watchers of a busy prefix
//! therefore cost little more than the copies sent to them.

use super::events::RevisionEvents;
use super::hub::{Hub, State};
use super::message::{Message, Messages};
use super::watcher::{EventOptions, Interest, WatcherKey};
use crate::Store;
use std::sync::Arc;

/// A change that matches a group of watchers. Within a group, hits sort in delivery order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hit {
    /// Identifies the group by its first watcher. This is unique, because each watcher has one range.
    group: WatcherKey,
    /// Index of the revision in the batch.
    revision: usize,
    /// Index of the change in the revision.
    position: usize,
}

impl Hub {
    /// Puts the changes of consecutive revisions into the queues of all synced watchers that want them.
    pub(super) fn fan_out(&self, state: &mut State, batch: &[Arc<RevisionEvents>], store: &Store) {
        let mut hits = std::mem::take(&mut state.hits);
        for (revision, events) in batch.iter().enumerate() {
            for (position, change) in events.changes().iter().enumerate() {
                state.synced.find(&change.kv.key, |watchers| {
                    let group = watchers.first().copied();
                    hits.extend(group.map(|group| Hit { group, revision, position }));
                });
            }
        }
        hits.sort_unstable();
        for group_hits in hits.chunk_by(|a, b| a.group == b.group) {
            self.deliver(state, batch, group_hits, store);
        }
        hits.clear();
        state.hits = hits;
    }

    /// Sends the matching events to one group: all synced watchers of the same range. A watcher whose queue is full
    /// becomes unsynced.
    fn deliver(
        &self,
        state: &mut State,
        batch: &[Arc<RevisionEvents>],
        hits: &[Hit],
        store: &Store,
    ) {
        let Some(first) = state.watchers.get(&hits[0].group) else { return };
        let range = first.interest.range.clone();
        let watchers: Vec<WatcherKey> = state.synced.watchers_of(&range).collect();
        let build = |interest: &Interest, hits| self.messages(interest, batch, hits, store);
        let mut shared: Vec<(EventOptions, Vec<Message>)> = Vec::new();
        for key in watchers {
            let Some(watcher) = state.watchers.get_mut(&key) else { continue };
            // Watchers with the same filters and `prev_kv` option share their messages. A watcher whose start
            // revision excludes some of the hits needs dedicated messages.
            let skipped =
                hits.partition_point(|hit| batch[hit.revision].revision() < watcher.start);
            let dedicated;
            let messages = if skipped > 0 {
                dedicated = build(&watcher.interest, &hits[skipped..]);
                &dedicated
            } else {
                let options = watcher.interest.event_options();
                let known = shared.iter().position(|(theirs, _)| *theirs == options);
                let index = known.unwrap_or_else(|| {
                    shared.push((options, build(&watcher.interest, hits)));
                    shared.len() - 1
                });
                &shared[index].1
            };
            let first_unsent = messages
                .iter()
                .find(|message| !watcher.send(key, message.events.clone(), message.last_revision));
            if let Some(message) = first_unsent {
                watcher.is_synced = false;
                watcher.next = message.first_revision;
                state.synced.remove(&range, key);
                self.counters.slow_watchers.add(1);
            }
        }
    }

    fn messages(
        &self,
        interest: &Interest,
        batch: &[Arc<RevisionEvents>],
        hits: &[Hit],
        store: &Store,
    ) -> Vec<Message> {
        let mut messages = Messages::new(self.limits.message_bytes_max);
        for revision_hits in hits.chunk_by(|a, b| a.revision == b.revision) {
            let events = &batch[revision_hits[0].revision];
            let positions: Vec<usize> = revision_hits.iter().map(|hit| hit.position).collect();
            if let Some(encoded) = interest.encode(events, &positions, store) {
                messages.push(events.revision(), encoded);
            }
        }
        messages.finish()
    }
}
