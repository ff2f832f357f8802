//! The format of an undo file: [`MAGIC`], then frames of length, CRC-32C and a protobuf message.
//!
//! An undo file is the journal of a key restore. A step is the planned write of one key.
//!
//! The file holds one `Record` per step, then a `Seal` that ends the plan, then a `Mark` for each change of status.
//! Released files must stay readable, so fields and statuses may be added but never renumbered.

use std::io::{self, Read};

use bytes::Bytes;
use prost::Message;
use quorate_proto::mvccpb::KeyValue;

use crate::Entry;

pub(super) const MAGIC: &[u8] = b"quorate undo file, version 1\n";
/// Starts the file of a rename, whose steps are pairs. A release that would write them separately must reject it.
pub(super) const MAGIC_PAIRED: &[u8] = b"quorate undo file, version 2\n";
/// The length and the checksum, both little-endian.
const HEADER_BYTES: u64 = 8;

/// Exactly one field is set.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Frame {
    #[prost(message, optional, tag = "1")]
    pub record: Option<Record>,
    #[prost(message, optional, tag = "2")]
    pub seal: Option<Seal>,
    #[prost(message, optional, tag = "3")]
    pub mark: Option<Mark>,
    /// An undo of this restore has begun.
    #[prost(bool, tag = "4")]
    pub undone: bool,
}

/// A step with its values. `before` and `after` are `None` for an absent key.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(message, optional, tag = "2")]
    pub before: Option<KeyValue>,
    /// Only the value, the lease and the modification revision in the source are set. Older files lack that revision.
    #[prost(message, optional, tag = "3")]
    pub after: Option<KeyValue>,
    /// A revision at which the key was as in `before`.
    #[prost(int64, tag = "4")]
    pub seen_at: i64,
}

/// Follows the last record. Nothing is written to the cluster before this is on disk.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Seal {
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The revision of the plan.
    #[prost(int64, tag = "2")]
    pub revision: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Mark {
    #[prost(uint64, repeated, tag = "1")]
    pub steps: Vec<u64>,
    #[prost(enumeration = "Status", tag = "2")]
    pub status: i32,
    /// For written steps, the revision of the write.
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Status {
    Pending = 0,
    /// The step was sent or was about to be sent, and its outcome is unknown.
    InDoubt = 1,
    Written = 2,
    Conflict = 3,
    LeaseExpired = 4,
    TooLarge = 5,
}

impl Status {
    /// Whether the step has no final status yet.
    pub fn is_unsettled(self) -> bool {
        matches!(self, Self::Pending | Self::InDoubt)
    }

    /// Whether a resume would attempt the step.
    pub fn is_remaining(self) -> bool {
        matches!(self, Self::Pending | Self::InDoubt | Self::TooLarge)
    }
}

impl Record {
    /// The modification revision that guards the write. 0 stands for an absent key.
    pub fn guard(&self) -> i64 {
        self.before.as_ref().map_or(0, |kv| kv.mod_revision)
    }

    /// For a key to create, a revision at which it was absent.
    pub fn absent_at(&self) -> Option<i64> {
        self.before.is_none().then_some(self.seen_at)
    }

    /// Whether `current` is exactly the result of this step, with no other write to the key.
    pub fn is_result(&self, current: Option<&Entry>) -> bool {
        let (Some(after), Some(current)) = (&self.after, current) else {
            return self.after.is_none() && current.is_none();
        };
        let (created, version) = match &self.before {
            Some(before) => (before.create_revision, before.version + 1),
            None => (current.mod_revision, 1),
        };
        (current.create_revision, current.version) == (created, version)
            && current.has_same_content(&Entry::of(after))
    }
}

impl Frame {
    pub fn to_bytes(&self) -> Vec<u8> {
        let body = self.encode_to_vec();
        let header = [body.len() as u32, crc32c::crc32c(&body)].map(u32::to_le_bytes);
        [header.as_flattened(), &body].concat()
    }

    /// Reads a frame from `input`, which has `remaining` bytes left, and returns it with its length. Returns `None` at
    /// the end, and for a last frame that a crash has torn.
    pub fn read(input: &mut impl Read, remaining: u64) -> io::Result<Option<(Self, u64)>> {
        if remaining < HEADER_BYTES {
            return Ok(None);
        }
        let mut header = [[0; 4]; 2];
        input.read_exact(header.as_flattened_mut())?;
        let [body_bytes, checksum] = header.map(u32::from_le_bytes);
        let length = HEADER_BYTES + u64::from(body_bytes);
        if length > remaining {
            return Ok(None);
        }
        let mut body = vec![0; body_bytes as usize];
        input.read_exact(&mut body)?;
        match crc32c::crc32c(&body) == checksum {
            true => Ok(Some((Self::decode(Bytes::from(body))?, length))),
            false if length == remaining => Ok(None),
            false => Err(invalid("it is damaged")),
        }
    }
}

/// Whether `tail`, which reads as a torn frame, starts with a whole frame whose length field is damaged. If so, some
/// prefix of the body matches the checksum.
pub(super) fn has_damaged_length(tail: &[u8]) -> bool {
    let Some(([_, _, _, _, checksum @ ..], body)) = tail.split_first_chunk::<8>() else {
        return false;
    };
    let mut running = 0;
    body.iter().any(|byte| {
        running = crc32c::crc32c_append(running, &[*byte]);
        running == u32::from_le_bytes(*checksum)
    })
}

pub(super) fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
