//! Checks that key-value requests are linearizable: no stale reads, and no lost, duplicated or unrequested writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_proto::mvccpb::KeyValue;
use quorate_proto::mvccpb::event::EventType;

use super::history::History;
use super::revisions::pair_of;
use crate::world::{now, trace};

pub const KEYS: [&str; 3] = ["k/a", "k/b", "k/c"];
/// Every successful swap writes this key too, so that the checks can verify that the transaction is atomic.
const SWAP_KEY: &str = "k/swapped";
pub(super) const PREFIX: &[u8] = b"k/";

pub fn key_range() -> (Bytes, Bytes) {
    (PREFIX.into(), "k0".into())
}

/// The value that request `id` writes. No other request writes it.
pub fn value_of(id: usize) -> Bytes {
    format!("{id:<200}").into()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KvRequest {
    Put(&'static str),
    Delete(&'static str),
    /// Puts if the key's mod revision is the expected one.
    Swap {
        key: &'static str,
        expected: i64,
    },
    /// Reads all keys.
    Read,
}

impl KvRequest {
    /// The keys that the request changes if it succeeds.
    pub fn keys(self) -> Vec<&'static str> {
        match self {
            KvRequest::Put(key) | KvRequest::Delete(key) => vec![key],
            KvRequest::Swap { key, .. } => vec![key, SWAP_KEY],
            KvRequest::Read => Vec::new(),
        }
    }
}

pub struct KvOutcome {
    pub revision: i64,
    pub has_written: bool,
    /// The keys that a read returned.
    pub pairs: Option<Vec<KeyValue>>,
}

pub(super) struct KvOperation {
    request: KvRequest,
    /// The highest revision that existed when the request was sent.
    floor: i64,
    /// The response and its time. Without a response, the request may or may not have taken effect.
    outcome: Option<(u64, KvOutcome)>,
}

impl History {
    pub fn mod_revision(&self, key: &str) -> i64 {
        self.mod_revision_at(key, self.latest_revision())
    }

    fn mod_revision_at(&self, key: &str, revision: i64) -> i64 {
        self.pairs_at(revision).get(key.as_bytes()).map_or(0, |pair| pair.mod_revision)
    }

    pub fn begin_kv(&mut self, request: KvRequest) -> usize {
        let floor = self.acknowledged.max(self.latest_revision());
        self.kv.push(KvOperation { request, floor, outcome: None });
        self.kv.len() - 1
    }

    pub fn complete_kv(&mut self, id: usize, outcome: KvOutcome) {
        let (floor, revision) = (self.kv[id].floor, outcome.revision);
        if revision < floor + i64::from(outcome.has_written) {
            trace::fail(&format!(
                "request #{id} was served at revision {revision}, but revision {floor} existed before it was sent"
            ));
        }
        self.acknowledged = self.acknowledged.max(revision);
        self.kv[id].outcome = Some((now(), outcome));
    }

    pub(super) fn check_kv(&self) {
        // Maps a revision to the acknowledged write that created it.
        let mut authors = BTreeMap::new();
        for (id, operation) in self.kv.iter().enumerate() {
            let Some((time, outcome)) = &operation.outcome else { continue };
            let revision = outcome.revision;
            let is_explained = match outcome.has_written {
                true => {
                    self.could_have_created(id, revision) && authors.insert(revision, id).is_none()
                }
                false => self.explains_read(operation.request, outcome),
            };
            if !is_explained {
                let what = if outcome.has_written {
                    "an acknowledged write is lost"
                } else {
                    "a read is wrong"
                };
                trace::fail_at(*time, &format!("{what}: request #{id} at revision {revision}"));
            }
        }
        // Every other revision of these keys must come from a request that got no response, and
        // each such request can explain only one revision.
        let mut pending: Vec<_> =
            (0..self.kv.len()).filter(|id| self.kv[*id].outcome.is_none()).collect();
        for (number, revision) in (2..).zip(&self.revisions) {
            if authors.contains_key(&number)
                || !pair_of(&revision.events[0]).key.starts_with(PREFIX)
            {
                continue;
            }
            let Some(index) = pending.iter().position(|id| self.could_have_created(*id, number))
            else {
                let reason = format!("revision {number} was not requested, or repeats a write");
                trace::fail_at(revision.applied_at, &reason);
            };
            pending.remove(index);
        }
    }

    /// Whether `revision` is exactly the effect of request `id`.
    fn could_have_created(&self, id: usize, revision: i64) -> bool {
        let KvOperation { request, floor, .. } = self.kv[id];
        let Some(created) = self.revision(revision).filter(|_| revision > floor) else {
            return false;
        };
        let effect = match request {
            KvRequest::Delete(_) => (EventType::Delete, Bytes::new()),
            KvRequest::Swap { key, expected }
                if self.mod_revision_at(key, revision - 1) != expected =>
            {
                return false;
            }
            _ => (EventType::Put, value_of(id)),
        };
        let events = created.events.iter();
        events.clone().map(|event| &pair_of(event).key).eq(request.keys())
            && events
                .into_iter()
                .all(|event| (event.r#type(), pair_of(event).value.clone()) == effect)
    }

    /// Whether the state at the outcome's revision matches the outcome of this read-only request.
    fn explains_read(&self, request: KvRequest, outcome: &KvOutcome) -> bool {
        let revision = outcome.revision;
        let pairs = self.pairs_at(revision).values().filter(|pair| pair.key.starts_with(PREFIX));
        revision <= self.latest_revision()
            && match request {
                KvRequest::Read => pairs.eq(outcome.pairs.iter().flatten()),
                KvRequest::Delete(key) => self.mod_revision_at(key, revision) == 0,
                KvRequest::Swap { key, expected } => {
                    self.mod_revision_at(key, revision) != expected
                }
                KvRequest::Put(_) => false,
            }
    }
}
