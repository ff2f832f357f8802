//! One watcher: its range and filters, its position in the history, and its stream's queue.

use super::delivery::{Delivery, DeliveryBody};
use super::events::{EncodedEvents, FindPrevious, RevisionEvents};
use super::queue::Queue;
use super::stream::WatchCreate;
use crate::{ChangeKind, KeyRange, Store};
use std::collections::HashMap;
use std::sync::Arc;

/// An internal watcher ID that is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WatcherKey(u64);

impl WatcherKey {
    pub(super) fn new(number: u64) -> WatcherKey {
        WatcherKey(number)
    }
}

/// An internal stream ID that is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct StreamKey(u64);

impl StreamKey {
    pub(super) fn new(number: u64) -> StreamKey {
        StreamKey(number)
    }
}

/// A watcher's key range, filters and `prev_kv` option.
#[derive(Clone, Debug)]
pub(super) struct Interest {
    pub(super) range: KeyRange,
    pub(super) no_put: bool,
    pub(super) no_delete: bool,
    pub(super) prev_kv: bool,
}

/// A watcher's two filters and its `prev_kv` option, which gives eight possible combinations.
pub(super) type EventOptions = [bool; 3];

impl Interest {
    pub(super) fn event_options(&self) -> EventOptions {
        [self.no_put, self.no_delete, self.prev_kv]
    }

    fn wants(&self, kind: ChangeKind) -> bool {
        match kind {
            ChangeKind::Put => !self.no_put,
            ChangeKind::Delete => !self.no_delete,
        }
    }

    /// Encodes the changes of a revision that match the range and the filters.
    pub(super) fn select(
        &self,
        events: &RevisionEvents,
        store: &Store,
    ) -> Option<Arc<EncodedEvents>> {
        let changes = events.changes().iter().enumerate();
        let hits = changes.filter(|(_, change)| self.range.contains(&change.kv.key));
        let hits: Vec<usize> = hits.map(|(position, _)| position).collect();
        self.encode(events, &hits, store)
    }

    /// Encodes the changes in `hits` that pass the filters. All `hits` must be in the range.
    pub(super) fn encode(
        &self,
        events: &RevisionEvents,
        hits: &[usize],
        store: &Store,
    ) -> Option<Arc<EncodedEvents>> {
        let find = |key: &[u8], revision| store.pair_before(key, revision);
        let previous: Option<FindPrevious<'_>> = if self.prev_kv { Some(&find) } else { None };
        if !self.no_put && !self.no_delete {
            return (!hits.is_empty()).then(|| events.encode(hits, previous));
        }
        let wanted = hits.iter().copied();
        let wanted = wanted.filter(|position| self.wants(events.changes()[*position].kind));
        let wanted: Vec<usize> = wanted.collect();
        (!wanted.is_empty()).then(|| events.encode(&wanted, previous))
    }
}

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) stream: StreamKey,
    pub(super) queue: Arc<Queue>,
    pub(super) id: i64,
    pub(super) interest: Interest,
    /// The first revision that the watcher wants, possibly a future one.
    pub(super) start: i64,
    /// The start revision as the client sent it. 0 means "from now", which counts as already reached.
    requested_start: i64,
    /// While unsynced: the next revision to deliver.
    pub(super) next: i64,
    /// Whether the watcher is in the registry and has all events up to `State::served`.
    pub(super) is_synced: bool,
    may_fragment: bool,
    wants_progress: bool,
    /// Whether events were sent since the last tick of the progress timer.
    was_busy: bool,
}

impl Watcher {
    /// Creates a watcher, initially unsynced.
    pub(super) fn new(
        stream: StreamKey,
        queue: Arc<Queue>,
        id: i64,
        start: i64,
        request: WatchCreate,
    ) -> Watcher {
        Watcher {
            stream,
            queue,
            id,
            interest: request.interest,
            start,
            requested_start: request.start_revision,
            next: start,
            is_synced: false,
            may_fragment: request.may_fragment,
            wants_progress: request.progress_notify,
            was_busy: false,
        }
    }

    /// Whether the watcher has all events up to `served` and did not request a later start
    /// (`etcd:server/storage/mvcc/watchable_store.go`, progressIfSync).
    pub(super) fn is_current(&self, served: i64) -> bool {
        self.is_synced && self.requested_start <= served
    }

    /// Whether a periodic progress message is due. A watcher that received events skips one tick.
    pub(super) fn take_progress_due(&mut self) -> bool {
        let was_busy = std::mem::take(&mut self.was_busy);
        self.wants_progress && !was_busy
    }

    /// Queues events. Returns false if the queue is full; the watcher then waits for room.
    pub(super) fn send(
        &mut self,
        key: WatcherKey,
        events: Arc<EncodedEvents>,
        revision: i64,
    ) -> bool {
        let body = DeliveryBody::Events { events, may_fragment: self.may_fragment };
        let is_sent = self.queue.push_events(key, Delivery { watch_id: self.id, revision, body });
        self.was_busy |= is_sent;
        is_sent
    }
}

/// The watchers of a stream, by the watch IDs that its client uses.
#[derive(Debug, Default)]
pub(super) struct StreamIds {
    pub(super) watchers: HashMap<i64, WatcherKey>,
    /// Progress was requested while a watcher was unsynced. It is sent once all have caught up.
    pub(super) owes_progress: bool,
    next_id: i64,
}

impl StreamIds {
    /// Returns the requested ID if it is free, or the next free ID if 0 was requested.
    pub(super) fn allocate(&mut self, requested: i64) -> Option<i64> {
        if requested != 0 {
            return (!self.watchers.contains_key(&requested)).then_some(requested);
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Some(self.next_id - 1)
    }
}
