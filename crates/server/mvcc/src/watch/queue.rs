//! The queue between the hub and one connection. The hub never blocks on a full queue: the watcher becomes unsynced and
//! catches up from history later.

use super::watcher::WatcherKey;
use super::{Delivery, WatchLimits};
use crate::Counters;
use parking_lot::Mutex;
use quorate_threads::{Budget, Part};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Delay before a connection polls again when the memory budget had no room for its events.
const POLL_RETRY: Duration = Duration::from_millis(100);

/// The queued messages, and the watchers that are waiting for room.
#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<QueueState>,
    ready: Notify,
    limits: WatchLimits,
    counters: Arc<Counters>,
    budgets: SharedBudgets,
}

#[derive(Debug, Default)]
struct QueueState {
    /// Each message with its share of the global memory budget.
    deliveries: VecDeque<(Delivery, Option<Part>)>,
    bytes: usize,
    /// Unsynced watchers that found the queue full.
    starved: Vec<WatcherKey>,
    /// The connection has drained the queue and polled for more.
    is_polling: bool,
    /// The message that the connection has received but not yet passed on: its size and its share of the memory budget.
    in_transit: (usize, Option<Part>),
    /// Held for a message that exceeded the memory budget.
    overflow_slot: Option<Part>,
}

/// The budgets that all queues share.
#[derive(Clone, Debug)]
pub(super) struct SharedBudgets {
    /// Bytes of events ([`WatchLimits::all_queues_bytes_max`]).
    memory: Budget,
    /// Overflow slots for messages that exceed `memory` ([`WatchLimits::extra_messages_max`]).
    overflow: Budget,
}

impl SharedBudgets {
    pub(super) fn new(limits: &WatchLimits) -> SharedBudgets {
        let memory = Budget::new(limits.all_queues_bytes_max);
        SharedBudgets { memory, overflow: Budget::new(limits.extra_messages_max) }
    }
}

impl QueueState {
    /// Whether this queue has reached its own limits.
    fn is_full(&self, limits: &WatchLimits) -> bool {
        self.deliveries.len() >= limits.queue_deliveries_max || self.bytes >= limits.queue_bytes_max
    }

    /// Whether there is enough room to make reading history worthwhile.
    fn has_spare_capacity(&self, limits: &WatchLimits) -> bool {
        self.deliveries.len() <= limits.queue_deliveries_max / 2
            && self.bytes <= limits.queue_bytes_max / 2
    }
}

impl Queue {
    pub(super) fn new(
        limits: WatchLimits,
        counters: Arc<Counters>,
        budgets: SharedBudgets,
    ) -> Queue {
        Queue { state: Mutex::default(), ready: Notify::new(), limits, counters, budgets }
    }

    /// Queues events. If there is no room, records that `watcher` is waiting and returns false.
    pub(super) fn push_events(&self, watcher: WatcherKey, delivery: Delivery) -> bool {
        self.push_if_room(Some(watcher), delivery)
    }

    /// Queues a progress message, or drops it if there is no room.
    pub(super) fn push_progress(&self, delivery: Delivery) {
        self.push_if_room(None, delivery);
    }

    fn push_if_room(&self, watcher: Option<WatcherKey>, delivery: Delivery) -> bool {
        let mut state = self.state.lock();
        // The last message may overshoot the shared budget.
        let part = self.budgets.memory.take_up_to(delivery.bytes());
        let has_room = !state.is_full(&self.limits)
            && (delivery.bytes() == 0 || part.is_some() || self.take_overflow_slot(&mut state));
        if !has_room {
            self.mark_starved(&mut state, watcher);
            return false;
        }
        self.counters.pending_events.add(delivery.n_events() as i64);
        self.counters.pending_event_bytes.add(delivery.bytes() as i64);
        state.bytes += delivery.bytes();
        state.deliveries.push_back((delivery, part));
        state.is_polling = false;
        drop(state);
        self.ready.notify_one();
        true
    }

    /// Queues a message that answers a request or ends a watcher. It needs no limit here, because the number of such
    /// messages is bounded by the number of the client's requests.
    pub(super) fn push_control(&self, delivery: Delivery) {
        self.state.lock().deliveries.push_back((delivery, None));
        self.ready.notify_one();
    }

    /// Tries to take an overflow slot when the shared memory budget is exhausted. Only a connection that has drained
    /// its queue and is polling gets a slot, and at most one. If every connection got one, many clients that do not
    /// read could exhaust memory.
    fn take_overflow_slot(&self, state: &mut QueueState) -> bool {
        if state.is_polling && state.overflow_slot.is_none() {
            state.overflow_slot = self.budgets.overflow.try_take(1);
            return state.overflow_slot.is_some();
        }
        false
    }

    /// Records that `watcher` is waiting for room. Wakes a polling connection, so that it polls again.
    fn mark_starved(&self, state: &mut QueueState, watcher: Option<WatcherKey>) {
        state.starved.extend(watcher);
        if state.is_polling {
            self.ready.notify_one();
        }
    }

    /// Whether there is room. If not, records that `watcher` is waiting.
    pub(super) fn has_room_for(&self, watcher: WatcherKey) -> bool {
        let mut state = self.state.lock();
        let may_overflow = || state.is_polling && !self.budgets.overflow.is_exhausted();
        let has_room =
            !state.is_full(&self.limits) && (!self.budgets.memory.is_exhausted() || may_overflow());
        if !has_room {
            self.mark_starved(&mut state, Some(watcher));
        }
        has_room
    }

    /// Takes the oldest message, or marks the connection as polling. Also returns the waiting watchers once there is
    /// room for them.
    pub(super) fn pop(&self) -> (Option<Delivery>, Vec<WatcherKey>) {
        let mut state = self.state.lock();
        // Taking the next message implies that the previous one has been passed on.
        self.release(&mut state);
        let Some((delivery, part)) = state.deliveries.pop_front() else {
            state.is_polling = true;
            return (None, std::mem::take(&mut state.starved));
        };
        state.bytes -= delivery.bytes();
        state.in_transit = (delivery.bytes(), part);
        let starved = match state.has_spare_capacity(&self.limits) {
            true => std::mem::take(&mut state.starved),
            false => Vec::new(),
        };
        drop(state);
        let n_events = delivery.n_events();
        self.counters.pending_events.add(-(n_events as i64));
        self.counters.events.add(n_events as u64);
        (Some(delivery), starved)
    }

    /// Releases the memory budget of the last received message. The caller now accounts for that memory itself.
    pub(super) fn release_in_transit(&self) {
        self.release(&mut self.state.lock());
    }

    fn release(&self, state: &mut QueueState) {
        let (bytes, _) = std::mem::take(&mut state.in_transit);
        self.counters.pending_event_bytes.add(-(bytes as i64));
        if bytes > 0 {
            state.overflow_slot = None;
        }
    }

    /// Waits until there may be a message, or it is time to poll again.
    pub(super) async fn ready(&self) {
        self.ready.notified().await;
        let is_starved = {
            let state = self.state.lock();
            state.deliveries.is_empty() && !state.starved.is_empty()
        };
        if is_starved {
            tokio::time::sleep(POLL_RETRY).await;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.state.lock().deliveries.len()
    }

    /// Discards all messages.
    pub(super) fn clear(&self) {
        let mut state = self.state.lock();
        let n_events: usize = state.deliveries.iter().map(|(queued, _)| queued.n_events()).sum();
        self.counters.pending_events.add(-(n_events as i64));
        self.counters.pending_event_bytes.add(-(state.bytes as i64));
        self.release(&mut state);
        *state = QueueState::default();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DeliveryBody, EncodedEvents};
    use super::*;
    use bytes::Bytes;

    fn delivery(bytes: usize) -> Delivery {
        let mut events = EncodedEvents::default();
        events.push(Bytes::from(vec![0; bytes]));
        let body = DeliveryBody::Events { events: Arc::new(events), may_fragment: false };
        Delivery { watch_id: 0, revision: 1, body }
    }

    /// When the shared budget is exhausted, a connection with queued messages gets no more. A connection with an empty
    /// queue gets one message if it is polling, and none otherwise. Receiving or discarding messages frees the budget.
    #[test]
    fn all_connections_share_a_limit() {
        let limits = WatchLimits {
            all_queues_bytes_max: 100,
            extra_messages_max: 1,
            ..WatchLimits::default()
        };
        let (counters, budgets) = (Arc::new(Counters::default()), SharedBudgets::new(&limits));
        let [slow, other, third] =
            [0; 3].map(|_| Queue::new(limits, Arc::clone(&counters), budgets.clone()));
        let watcher = WatcherKey::new(1);
        assert!(slow.push_events(watcher, delivery(60)));
        assert!(slow.push_events(watcher, delivery(60)));
        assert!(!slow.push_events(watcher, delivery(60)));
        assert!(!other.push_events(watcher, delivery(60)));
        let (nothing, starved) = other.pop();
        assert!(nothing.is_none() && starved == [watcher], "polling returns the waiting watchers");
        assert!(other.push_events(watcher, delivery(60)));
        assert!(!other.push_events(watcher, delivery(60)));
        // There is one overflow slot, and it is held until its message has been passed on.
        assert!(third.pop().0.is_none() && !third.push_events(watcher, delivery(60)));
        assert!(other.pop().0.is_some() && !third.push_events(watcher, delivery(60)));
        other.release_in_transit();
        assert!(third.push_events(watcher, delivery(60)));
        third.clear();
        slow.clear();
        assert_eq!(counters.pending_event_bytes.get(), 0);
        assert!(other.push_events(watcher, delivery(60)));
        while other.pop().0.is_some() {}
        assert_eq!(counters.pending_event_bytes.get(), 0);
    }
}
