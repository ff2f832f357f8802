//! A delta is one object with the watch events between two revisions. Its name states the range, so a store listing is enough to plan
//! a restore.
//!
//! Revisions are consecutive and each has at least one event, so a gap within or between deltas is always detected.

use std::io::{Read, Write};

use bytes::Bytes;
use jiff::Timestamp;
use prost::Message;
use quorate_proto::mvccpb::Event;

use crate::error::{BackupError, Result};
use crate::format::encryption::{KEY_ID_DIGITS, Keys, key_id};
use crate::format::fingerprint::Fingerprint;
use crate::format::packing::ENCRYPTED_SUFFIX;
use crate::system::file_hash::Sha256;

/// The TTL, in seconds, that a restore gives to a lease without [`LeaseFacts`]. This usually happens when the lease
/// expired or was revoked before the agent could read its TTL.
pub const UNKNOWN_LEASE_TTL: i64 = 60;

const SUFFIX: &str = ".delta.zst";
/// The name suffix of a merged object, see [`join`].
const JOINED_SUFFIX: &str = ".joined";
const ZSTD_LEVEL: i32 = 3;
/// Largest object read, in bytes.
pub const DELTA_SIZE_MAX: u64 = 256 << 20;
/// Digits of the content's hash in the name.
const HASH_DIGITS: usize = 16;

/// The fields encoded in a delta's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeltaName {
    /// The revision before its first change.
    pub after: i64,
    /// The last revision in it.
    pub last: i64,
    /// The time up to which `last` is known to have been the newest revision.
    pub until: Timestamp,
    pub object: String,
    pub size: u64,
}

/// Several deltas in one object, each as it was stored.
#[derive(Clone, PartialEq, Message)]
struct Joined {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    parts: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Delta {
    /// The revision before the first change.
    #[prost(int64, tag = "1")]
    pub after: i64,
    /// The changes, in order.
    #[prost(message, repeated, tag = "2")]
    pub batches: Vec<Batch>,
    /// The leases that its keys are attached to.
    #[prost(message, repeated, tag = "3")]
    pub leases: Vec<LeaseFacts>,
    /// The fingerprints of the last revisions up to `after`. They identify the history that the delta continues.
    #[prost(message, repeated, tag = "4")]
    pub previous: Vec<Fingerprint>,
}

/// Changes that arrived together.
#[derive(Clone, PartialEq, Message)]
pub struct Batch {
    /// Arrival time, in Unix milliseconds.
    #[prost(int64, tag = "1")]
    pub at_ms: i64,
    /// The changes, in order.
    #[prost(message, repeated, tag = "2")]
    pub events: Vec<Event>,
    /// True if the changes happened while no agent was connected, possibly long before `at_ms`.
    #[prost(bool, tag = "3")]
    pub is_late: bool,
}

/// A lease as it was granted.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct LeaseFacts {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Its time to live, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

impl Batch {
    /// The revision of the last event.
    pub fn last(&self) -> i64 {
        self.events.last().map_or(0, revision)
    }
}

pub fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

pub fn by_revision(events: &[Event]) -> impl Iterator<Item = &[Event]> {
    events.chunk_by(|a, b| revision(a) == revision(b))
}

/// Recorded times are rounded up, so that a change is never dated before it happened.
pub fn ceil_millis(at: Timestamp) -> i64 {
    at.as_millisecond() + i64::from(at.subsec_nanosecond() % 1_000_000 > 0)
}

impl Delta {
    pub fn last(&self) -> i64 {
        self.batches.last().map_or(self.after, Batch::last)
    }

    pub fn fingerprints(&self) -> impl Iterator<Item = Fingerprint> {
        let own = self.batches.iter().flat_map(|batch| by_revision(&batch.events));
        self.previous.iter().copied().chain(own.map(Fingerprint::of))
    }

    /// Name and bytes of the object.
    pub fn encode(
        &self,
        timeline: &str,
        until: Timestamp,
        keys: &Keys,
    ) -> Result<(DeltaName, Vec<u8>)> {
        let packed = || -> std::io::Result<Vec<u8>> {
            let compressed = zstd::encode_all(&self.encode_to_vec()[..], ZSTD_LEVEL)?;
            if !keys.encrypts() {
                return Ok(compressed);
            }
            let mut encrypted = keys.encrypt(Vec::new())?;
            encrypted.write_all(&compressed)?;
            encrypted.finish()
        };
        let bytes = packed().map_err(BackupError::io("pack", std::path::Path::new("a delta")))?;
        let encrypted = key_id(&keys.recipients()).map(|id| format!(".{id}{ENCRYPTED_SUFFIX}"));
        let range = (self.after, self.last());
        Ok((DeltaName::of(timeline, range, until, &bytes, &encrypted.unwrap_or_default()), bytes))
    }

    /// Reads one part of an object, see [`parts_of`].
    ///
    /// # Errors
    /// The part is damaged, or no key can decrypt it.
    pub fn decode(name: &DeltaName, part: &[u8], keys: &Keys) -> Result<Self> {
        let damaged = || BackupError::damaged(format!("delta {} is damaged", name.object));
        let input: Box<dyn Read> = match name.is_encrypted() {
            true => keys.decrypt(part, &name.object)?,
            false => Box::new(part),
        };
        let encoded = zstd::decode_all(input).map_err(|_| damaged())?;
        Message::decode(&encoded[..]).map_err(|_| damaged())
    }
}

/// The deltas in an object's bytes, still packed: one, or several that were merged.
///
/// # Errors
/// The bytes are not those that were stored under this name.
pub fn parts_of(name: &DeltaName, bytes: &Bytes) -> Result<Vec<Bytes>> {
    let damaged = || BackupError::damaged(format!("delta {} is damaged", name.object));
    let hash = hex::encode(Sha256::digest(bytes));
    if !name.object.contains(&format!("-{}{SUFFIX}", &hash[..HASH_DIGITS])) {
        return Err(damaged());
    }
    match name.is_merged() {
        true => Joined::decode(bytes.clone()).map(|joined| joined.parts).map_err(|_| damaged()),
        false => Ok(vec![bytes.clone()]),
    }
}

/// Merges deltas of one timeline and one key, which must be in order and without a gap. Returns the new object's name and bytes.
pub fn join(names: &[DeltaName], parts: Vec<Bytes>) -> (DeltaName, Vec<u8>) {
    let bytes = Joined { parts }.encode_to_vec();
    let after = names.iter().map(|name| name.after).min().unwrap_or_default();
    let last = names.iter().map(|name| name.last).max().unwrap_or_default();
    let until = names.iter().map(|name| name.until).max().unwrap_or_default();
    let encrypted = names.first().map_or("", DeltaName::encryption_suffix);
    let timeline = names.first().map_or("", DeltaName::timeline);
    let suffix = format!("{encrypted}{JOINED_SUFFIX}");
    (DeltaName::of(timeline, (after, last), until, &bytes, &suffix), bytes)
}

impl DeltaName {
    fn of(
        timeline: &str,
        (after, last): (i64, i64),
        until: Timestamp,
        bytes: &[u8],
        suffix: &str,
    ) -> Self {
        let hash = hex::encode(Sha256::digest(bytes));
        let until = Timestamp::from_millisecond(ceil_millis(until)).unwrap_or(until);
        let object = format!(
            "{timeline}/deltas/{after:019}-{last:019}-{:015}-{}{SUFFIX}{suffix}",
            until.as_millisecond(),
            &hash[..HASH_DIGITS]
        );
        Self { after, last, until, object, size: bytes.len() as u64 }
    }

    /// Parses an object name. `None` if it is not a delta.
    pub fn parse(object: &str, size: u64) -> Option<Self> {
        let (timeline, file) = object.split_once("/deltas/")?;
        let file = file.strip_suffix(JOINED_SUFFIX).unwrap_or(file);
        let (fields, encryption) = file.split_once(SUFFIX)?;
        if !["", ENCRYPTED_SUFFIX].contains(&encryption) && key_id_in(encryption).is_none() {
            return None;
        }
        let parts: Vec<_> = fields.split('-').collect();
        let [after, last, until, hash] = parts.as_slice() else { return None };
        if timeline.contains('/') || hash.len() != HASH_DIGITS {
            return None;
        }
        Some(Self {
            after: after.parse().ok()?,
            last: last.parse().ok()?,
            until: Timestamp::from_millisecond(until.parse().ok()?).ok()?,
            object: object.to_owned(),
            size,
        })
    }

    /// True if a key is needed to read it.
    pub fn is_encrypted(&self) -> bool {
        !self.encryption_suffix().is_empty()
    }

    /// The [`key_id`] of its recipients. `None` if it is not encrypted, or an older release wrote it.
    pub fn key_id(&self) -> Option<&str> {
        key_id_in(self.encryption_suffix())
    }

    /// Empty, `.age`, or `.KEY_ID.age`.
    fn encryption_suffix(&self) -> &str {
        let name = self.object.strip_suffix(JOINED_SUFFIX).unwrap_or(&self.object);
        name.rsplit_once(SUFFIX).map_or("", |(_, suffix)| suffix)
    }

    pub fn is_merged(&self) -> bool {
        self.object.ends_with(JOINED_SUFFIX)
    }

    pub fn timeline(&self) -> &str {
        self.object.split('/').next().unwrap_or_default()
    }
}

fn key_id_in(suffix: &str) -> Option<&str> {
    let id = suffix.strip_prefix('.')?.strip_suffix(ENCRYPTED_SUFFIX)?;
    (id.len() == KEY_ID_DIGITS).then_some(id)
}

#[cfg(test)]
mod tests {
    use quorate_proto::mvccpb::KeyValue;

    use super::*;

    fn batch(revisions: &[i64]) -> Batch {
        let event = |mod_revision: &i64| Event {
            kv: Some(KeyValue { mod_revision: *mod_revision, ..KeyValue::default() }),
            ..Event::default()
        };
        Batch { at_ms: 5, events: revisions.iter().map(event).collect(), is_late: false }
    }

    #[test]
    fn a_delta_round_trips_and_detects_corruption() {
        let batches = vec![batch(&[8, 8, 9]), batch(&[10])];
        let delta = Delta { after: 7, batches, ..Delta::default() };
        let until = "2026-06-01T00:00:00Z".parse().expect("a time");
        let (name, bytes) = delta.encode("c1", until, &Keys::default()).expect("encoded");
        assert_eq!((name.after, name.last), (7, 10));
        assert_eq!(DeltaName::parse(&name.object, name.size), Some(name.clone()));
        assert_eq!(Delta::decode(&name, &bytes, &Keys::default()).expect("reads"), delta);
        let mut bad = bytes;
        bad[9] ^= 1;
        assert!(parts_of(&name, &bad.into()).is_err());
        assert_eq!(DeltaName::parse("c1/x.snapshot.db", 0), None);
    }

    #[test]
    fn a_name_tells_the_key() {
        let parse = |suffix: &str| {
            let name =
                DeltaName::parse(&format!("c/deltas/1-2-3-0123456789abcdef.delta.zst{suffix}"), 0)?;
            Some((name.is_encrypted(), name.key_id().map(str::to_owned)))
        };
        assert_eq!(parse(".joined"), Some((false, None)));
        assert_eq!(parse(".age.joined"), Some((true, None)));
        assert_eq!(parse(".0123abcd.age"), Some((true, Some("0123abcd".into()))));
        assert_eq!(
            [".damaged", ".0123abcd.age.damaged", ".age.part"].map(parse),
            [None, None, None]
        );
    }

    #[test]
    fn merged_deltas_split_into_their_parts() {
        let (mut names, mut parts, keys) = (Vec::new(), Vec::new(), Keys::default());
        let until = "2026-06-01T00:00:00Z".parse().expect("a time");
        for after in [7, 8, 9] {
            let delta = Delta { after, batches: vec![batch(&[after + 1])], ..Delta::default() };
            let (name, bytes) = delta.encode("c1", until, &keys).expect("encoded");
            parts.extend(parts_of(&name, &bytes.into()).expect("one part"));
            names.push(name);
        }
        let (first, bytes) = join(&names[..2], parts[..2].to_vec());
        assert_eq!(DeltaName::parse(&first.object, first.size), Some(first.clone()));
        let mut again = parts_of(&first, &bytes.into()).expect("two parts");
        again.push(parts[2].clone());
        let (all, bytes) = join(&[first, names[2].clone()], again);
        assert_eq!((all.after, all.last, all.is_encrypted()), (7, 10, false));
        assert_eq!(parts_of(&all, &bytes.into()).expect("three parts"), parts);
    }
}
