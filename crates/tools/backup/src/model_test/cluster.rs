//! A model of etcd's multi-version store. A copy of it is a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use prost::Message;
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};

use super::oracle::State;
use super::script::Txn;
use crate::error::Result;
use crate::format::delta::revision;
use crate::format::fingerprint::{Fingerprint, RowHash, StateDigest};
use crate::snapshot::History;

/// A new Raft log starts with the membership and an election.
pub const FIRST_RAFT_INDEX: u64 = 4;
/// Keys from this one on have a lease.
pub const FIRST_LEASED_KEY: u8 = 200;

/// Every row counts as this large, so that a short history reaches the quota.
pub const ROW_BYTES: u64 = 1 << 20;
pub const QUOTA_BYTES: u64 = 100 * ROW_BYTES;

#[derive(Clone, Debug)]
pub struct Data {
    pub state: State,
    pub compact_revision: i64,
    pub raft_index: u64,
    /// The uncompacted events, by revision.
    rows: BTreeMap<i64, Vec<Event>>,
}

impl Data {
    pub fn empty() -> Self {
        let state = State { revision: 1, keys: BTreeMap::new() };
        Self { state, compact_revision: -1, raft_index: FIRST_RAFT_INDEX, rows: BTreeMap::new() }
    }

    pub fn write(&mut self, txn: &Txn) {
        self.raft_index += 1;
        let mod_revision = self.state.revision + 1;
        for (key, value) in txn {
            let old = self.state.keys.get(&vec![*key]).map(|(_, numbers)| *numbers);
            let mut kv = KeyValue { key: vec![*key].into(), mod_revision, ..KeyValue::default() };
            let kind = match value {
                Some(value) => {
                    let [created, _, version] = old.unwrap_or([mod_revision, 0, 0]);
                    (kv.create_revision, kv.version) = (created, version + 1);
                    kv.value = vec![*value].into();
                    kv.lease = i64::from(*key >= FIRST_LEASED_KEY);
                    EventType::Put
                }
                None if old.is_some() => EventType::Delete,
                None => continue,
            };
            self.apply(&Event { r#type: kind as i32, kv: Some(kv), prev_kv: None });
        }
    }

    pub fn apply(&mut self, event: &Event) {
        let kv = event.kv.as_ref().expect("a key");
        let numbers = [kv.create_revision, kv.mod_revision, kv.version];
        match event.r#type() {
            EventType::Put => self.state.keys.insert(kv.key.to_vec(), (kv.value.to_vec(), numbers)),
            EventType::Delete => self.state.keys.remove(&kv.key[..]),
        };
        self.state.revision = kv.mod_revision;
        self.rows.entry(kv.mod_revision).or_default().push(event.clone());
    }

    /// Drops all events up to `at`, except the last put of each key that was live at that revision.
    pub fn compact(&mut self, at: i64) {
        if at <= self.compact_revision.max(0) {
            return;
        }
        (self.compact_revision, self.raft_index) = (at, self.raft_index + 1);
        let mut seen = BTreeSet::new();
        for (_, events) in self.rows.range_mut(..=at).rev() {
            events.retain(|event| {
                let is_last = seen.insert(event.kv.as_ref().expect("a key").key.clone());
                is_last && event.r#type() == EventType::Put
            });
        }
        self.rows.retain(|_, events| !events.is_empty());
    }

    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.rows.values().flatten()
    }

    pub fn size_bytes(&self) -> u64 {
        self.events().count() as u64 * ROW_BYTES
    }

    /// What a watch from this revision delivers. `None` if it is rejected as compacted.
    pub fn watch(&self, from: i64) -> Option<Vec<Event>> {
        let events = self.rows.range(from..).flat_map(|(_, events)| events);
        (from >= self.compact_revision).then(|| events.cloned().collect())
    }
}

impl History for Data {
    fn revision(&self) -> i64 {
        self.state.revision
    }

    fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    fn raft_index(&self) -> Option<u64> {
        Some(self.raft_index)
    }

    fn fingerprint_from(&self, revision: i64) -> Result<Option<Fingerprint>> {
        Ok(self.rows.range(revision..).next().map(|(_, events)| Fingerprint::of(events)))
    }

    fn state_at(&self, at: i64, hash: RowHash) -> Result<StateDigest> {
        let rows =
            self.rows.range(..=at).flat_map(|(_, events)| events).flat_map(|event| &event.kv);
        let newest: BTreeMap<_, _> = rows.map(|kv| (&kv.key[..], kv)).collect();
        let live = newest.into_values().filter(|kv| kv.version > 0);
        Ok(live
            .map(|kv| StateDigest::of(kv, hash))
            .fold(StateDigest::default(), StateDigest::merge))
    }

    fn hash_kv(&self, at: i64) -> Result<u32> {
        let mut hasher = DefaultHasher::new();
        let events = self.rows.values().flatten().filter(|event| revision(event) <= at);
        events.for_each(|event| event.encode_to_vec().hash(&mut hasher));
        Ok(hasher.finish() as u32)
    }
}
