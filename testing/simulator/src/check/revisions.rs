//! Records the sequence of revisions, and checks that all members apply the same one.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::etcdserverpb::WatchCreateRequest;
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};
use quorate_server::apply::State;
use quorate_server::mvcc::watch::{DeliveryBody, WatchCreate};

use super::HISTORY;
use super::history::History;
use crate::world::{now, random, trace};

pub(super) type Pairs = BTreeMap<Bytes, KeyValue>;

pub(super) struct Revision {
    pub(super) events: Vec<Event>,
    /// All keys after the events.
    pub(super) pairs: Pairs,
    /// When a member was first seen to have applied it.
    pub(super) applied_at: u64,
}

static EMPTY: Pairs = Pairs::new();

/// Records every revision that a member applies, from inside its process.
pub async fn record_revisions(machine: usize, state: Arc<State>) {
    let mut generation = state.generation();
    loop {
        let store = state.store();
        let start_revision = store.revision().min(HISTORY.lock().latest_revision()) + 1;
        let everything = Bytes::from_static(&[0]);
        let (key, range_end) = (everything.clone(), everything);
        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let stream = store.watch_stream();
        WatchCreate::from_request(&request)
            .and_then(|create| stream.create(create))
            .expect("valid");
        loop {
            let delivery = tokio::select! {
                delivery = stream.recv() => delivery,
                _ = generation.changed() => break,
            };
            if let DeliveryBody::Events { events, .. } = delivery.body {
                let events = events.decode().expect("the server encoded them");
                for events in events.chunk_by(|a, b| revision_of(a) == revision_of(b)) {
                    HISTORY.lock().record_applied(machine, events);
                }
            }
            stream.release_in_transit();
        }
    }
}

pub(super) fn pair_of(event: &Event) -> &KeyValue {
    event.kv.as_ref().expect("every event has a pair")
}

pub(super) fn revision_of(event: &Event) -> i64 {
    pair_of(event).mod_revision
}

impl History {
    pub fn latest_revision(&self) -> i64 {
        self.revisions.len() as i64 + 1
    }

    pub(super) fn revision(&self, revision: i64) -> Option<&Revision> {
        self.revisions.get(usize::try_from(revision - 2).ok()?)
    }

    pub(super) fn pairs_at(&self, revision: i64) -> &Pairs {
        self.revision(revision).map_or(&EMPTY, |revision| &revision.pairs)
    }

    /// Chooses a revision to compact to. It has been recorded already, so the compaction hides
    /// nothing from the checks.
    pub fn choose_compaction(&mut self) -> i64 {
        let revision = (self.latest_revision() - random::between(0..=10).cast_signed()).max(1);
        self.compacted = self.compacted.max(revision);
        revision
    }

    /// Compares a known revision with its first recording. A new revision must follow from the
    /// previous one, and is then recorded.
    fn record_applied(&mut self, machine: usize, events: &[Event]) {
        let revision = revision_of(&events[0]);
        if let Some(known) = self.revision(revision) {
            if known.events != events {
                trace::fail(&format!(
                    "m{machine} applied a different revision {revision} than before"
                ));
            }
            return;
        }
        if revision != self.latest_revision() + 1 {
            trace::fail(&format!("m{machine} skipped to revision {revision}"));
        }
        let mut pairs = self.pairs_at(revision - 1).clone();
        for event in events {
            let pair = pair_of(event);
            let old = pairs.remove(&pair.key);
            // The create revision and version that the event must have. Deleting a missing key is never valid.
            let expected = match (event.r#type(), old) {
                (EventType::Put, None) => Some((revision, 1)),
                (EventType::Put, Some(old)) => Some((old.create_revision, old.version + 1)),
                (EventType::Delete, old) => old.map(|_| (0, 0)),
            };
            if expected != Some((pair.create_revision, pair.version)) {
                trace::fail(&format!(
                    "revision {revision} does not follow from the one before: {event:?}"
                ));
            }
            if event.r#type() == EventType::Put {
                pairs.insert(pair.key.clone(), pair.clone());
            } else {
                self.record_deleted(&pair.key);
            }
        }
        self.revisions.push(Revision { events: events.to_vec(), pairs, applied_at: now() });
    }
}
