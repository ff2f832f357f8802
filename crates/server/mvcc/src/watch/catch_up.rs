//! Catches up unsynced watchers. They take turns, each reading one bounded chunk of history without any lock, until
//! they reach the synced watchers' revision.

use super::history::{self, HistoryChunk};
use super::hub::{Hub, State};
use super::message::{Message, Messages};
use super::watcher::{Interest, WatcherKey};
use crate::{MvccError, Store};

/// The revisions to read for a watcher, from `from` to `to` inclusive.
struct Task {
    interest: Interest,
    from: i64,
    to: i64,
}

impl Hub {
    /// Reads one chunk of history for the next unsynced watcher. Returns false if there is none.
    pub(super) fn catch_up_one(&self, store: &Store) -> bool {
        let Some(key) = self.unsynced.lock().pop_front() else { return false };
        let Some(task) = self.plan_catch_up(key, store) else { return true };
        let messages = self.read_messages(&task, store);
        let mut state = self.state.lock();
        self.finish_catch_up(&mut state, key, messages, store);
        true
    }

    /// Decides what to read. Returns `None` if the watcher is gone, compacted, or waiting for room in its queue.
    fn plan_catch_up(&self, key: WatcherKey, store: &Store) -> Option<Task> {
        let mut state = self.state.lock();
        let watcher = state.watchers.get(&key).filter(|watcher| !watcher.is_synced)?;
        let compact = store.compact_revision();
        if watcher.next < compact {
            self.cancel_compacted(&mut state, key, compact);
            return None;
        }
        if !watcher.queue.has_room_for(key) {
            return None;
        }
        Some(Task { interest: watcher.interest.clone(), from: watcher.next, to: state.served })
    }

    /// Reads and encodes the events. Also returns the last revision examined.
    fn read_messages(&self, task: &Task, store: &Store) -> Result<(Vec<Message>, i64), MvccError> {
        if task.from > task.to {
            return Ok((Vec::new(), task.from - 1));
        }
        let n_max = usize::try_from(task.to - task.from + 1).unwrap_or(usize::MAX);
        let n_max = n_max.min(self.limits.chunk_revisions_max);
        let recent = self.recent.lock().since(task.from, n_max);
        let chunk = match recent {
            Some(events) => HistoryChunk::recent(events, task.from),
            None => history::read(store, &task.interest.range, task.from, task.to, &self.limits)?,
        };
        let mut messages = Messages::new(self.limits.message_bytes_max);
        for events in &chunk.events {
            if let Some(encoded) = task.interest.select(events, store) {
                messages.push(events.revision(), encoded);
            }
        }
        Ok((messages.finish(), chunk.reached))
    }

    /// Sends the messages, and marks the watcher as synced if it has caught up.
    fn finish_catch_up(
        &self,
        state: &mut State,
        key: WatcherKey,
        outcome: Result<(Vec<Message>, i64), MvccError>,
        store: &Store,
    ) {
        let Some(watcher) = state.watchers.get_mut(&key) else { return };
        if store.is_retired() {
            // The rows may have come from a snapshot that lacks some of them. The next store's thread reads them again.
            return self.enqueue_unsynced([key]);
        }
        let compact = store.compact_revision();
        if watcher.next < compact {
            // A compaction may have removed rows during the read.
            return self.cancel_compacted(state, key, compact);
        }
        let (messages, reached) = match outcome {
            Ok(read) => read,
            Err(error) => {
                // The backend has reported the failure, so the member stops and the client resumes on another.
                tracing::error!(%error, watch_id = watcher.id, "cannot read history for a watcher");
                return;
            }
        };
        for message in messages {
            if !watcher.send(key, message.events, state.served) {
                watcher.next = message.first_revision;
                return;
            }
        }
        watcher.next = reached + 1;
        // If only a few revisions remain, send them under the hub's lock, so that a fast writer cannot outrun the
        // watcher forever. Otherwise the watcher takes another turn.
        let final_max = self.limits.final_catch_up_revisions_max;
        if state.served - reached > final_max as i64 {
            return self.enqueue_unsynced([key]);
        }
        let rest = self.recent.lock().since(reached + 1, final_max);
        let Some(rest) = rest else { return self.enqueue_unsynced([key]) };
        // Revisions that are published but above `state.served` will reach this watcher through the normal fan-out.
        for events in rest.iter().take_while(|events| events.revision() <= state.served) {
            if let Some(encoded) = watcher.interest.select(events, store)
                && !watcher.send(key, encoded, events.revision())
            {
                watcher.next = events.revision();
                return;
            }
        }
        self.mark_synced(state, key);
    }
}
