//! Fingerprints of single revisions. A watch and a snapshot file give the same fingerprint for the same revision. An
//! agent can compare fingerprints even if it cannot decrypt its own backups.

use prost::Message;
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};
use serde::{Deserialize, Serialize};

use crate::system::file_hash::Sha256;

/// How many of the newest revisions are compared. One revision is not enough, because a client may repeat the same
/// write after a rollback and so produce an identical revision.
pub const TAIL_LENGTH: usize = 16;

/// A hash of the events of one revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message, Serialize, Deserialize)]
#[serde(from = "(i64, u32, u32)", into = "(i64, u32, u32)")]
pub struct Fingerprint {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Distinguishes a revision that lost events to compaction from a revision with different content.
    #[prost(uint32, tag = "2")]
    pub n_events: u32,
    #[prost(fixed32, tag = "3")]
    pub hash: u32,
}

impl From<(i64, u32, u32)> for Fingerprint {
    fn from((revision, n_events, hash): (i64, u32, u32)) -> Self {
        Self { revision, n_events, hash }
    }
}

impl From<Fingerprint> for (i64, u32, u32) {
    fn from(fingerprint: Fingerprint) -> Self {
        (fingerprint.revision, fingerprint.n_events, fingerprint.hash)
    }
}

impl Fingerprint {
    /// The fingerprint of events that all have the same revision.
    pub fn of(events: &[Event]) -> Self {
        let mut hasher = Hasher::default();
        events.iter().for_each(|event| hasher.push(event));
        hasher.finish(
            events.first().and_then(|event| event.kv.as_ref()).map_or(0, |kv| kv.mod_revision),
        )
    }
}

/// Computes a fingerprint event by event, because one revision can delete millions of keys.
#[derive(Default)]
pub(crate) struct Hasher {
    sha256: Sha256,
    n_events: u32,
}

impl Hasher {
    pub(crate) fn push(&mut self, event: &Event) {
        let Some(kv) = &event.kv else { return };
        self.n_events += 1;
        self.push_bytes(&kv.key);
        // A tombstone in a snapshot has only a key.
        if event.r#type() == EventType::Put {
            self.push_bytes(&kv.value);
            for number in [kv.create_revision, kv.version, kv.lease] {
                self.sha256.update(number.to_be_bytes());
            }
        }
    }

    fn push_bytes(&mut self, bytes: &[u8]) {
        self.sha256.update((bytes.len() as u64).to_be_bytes());
        self.sha256.update(bytes);
    }

    pub(crate) fn finish(self, revision: i64) -> Fingerprint {
        let digest = self.sha256.finalize();
        let hash = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
        Fingerprint { revision, n_events: self.n_events, hash }
    }
}

/// The fingerprints of the newest revisions of a history, oldest first. None of them has lost events to compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail(Vec<Fingerprint>);

impl Tail {
    pub fn as_slice(&self) -> &[Fingerprint] {
        &self.0
    }

    /// Appends a fingerprint, unless the tail already reaches its revision.
    pub fn push(&mut self, fingerprint: Fingerprint) {
        if self.0.last().is_some_and(|last| last.revision >= fingerprint.revision) {
            return;
        }
        if self.0.len() >= TAIL_LENGTH {
            self.0.remove(0);
        }
        self.0.push(fingerprint);
    }

    /// Whether the tail has different content at the same revision.
    pub fn contradicts(&self, other: &Fingerprint) -> bool {
        self.0.iter().any(|own| own.revision == other.revision && own != other)
    }
}

impl FromIterator<Fingerprint> for Tail {
    fn from_iter<I: IntoIterator<Item = Fingerprint>>(fingerprints: I) -> Self {
        let mut tail = Self::default();
        fingerprints.into_iter().for_each(|fingerprint| tail.push(fingerprint));
        tail
    }
}

/// A summary of the keys that are live at one revision. Unlike HashKV, it does not depend on the compact revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDigest {
    /// The sum of the keys' hashes, so that their order does not matter.
    pub hash: u32,
    /// Keys without a lease.
    pub permanent_keys: u64,
}

/// How a [`StateDigest`] hashes each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowHash {
    Crc32c,
    /// In the backups of 0.3.0 and older.
    Sha256,
}

impl RowHash {
    /// For a pair as a database stores it. Every server encodes a pair to the same bytes, which HashKV relies on too.
    pub(crate) fn of(self, kv: &[u8]) -> u32 {
        match self {
            // A CRC is linear, so the same change to two keys could cancel out in the sum. MurmurHash3's finalizer breaks that.
            Self::Crc32c => {
                let hash = crc32c::crc32c(kv);
                let hash = (hash ^ (hash >> 16)).wrapping_mul(0x85eb_ca6b);
                let hash = (hash ^ (hash >> 13)).wrapping_mul(0xc2b2_ae35);
                hash ^ (hash >> 16)
            }
            Self::Sha256 => {
                let digest = Sha256::digest(kv);
                u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
            }
        }
    }
}

impl StateDigest {
    pub fn of(kv: &KeyValue, hash: RowHash) -> Self {
        Self { hash: hash.of(&kv.encode_to_vec()), permanent_keys: u64::from(kv.lease == 0) }
    }

    pub fn merge(self, other: Self) -> Self {
        let permanent_keys = self.permanent_keys + other.permanent_keys;
        Self { hash: self.hash.wrapping_add(other.hash), permanent_keys }
    }
}
