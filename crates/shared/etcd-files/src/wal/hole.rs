//! Distinguishes a torn tail from a hole in synced records, by scanning past the apparent end of
//! the log. A cleanly ended log has only zeros there.
//!
//! A power loss drops unsynced sectors in any order, and the resulting torn tail is truncated. A
//! sector of synced, acknowledged records that is lost later looks the same at first. The records
//! after it tell the two apart, because both writers (etcd's `wal.Save` and Quorate's) follow two
//! rules:
//!
//! - Records are written in batches: any number of entries, then at most one hard state.
//! - A batch that contains an entry is synced before the next batch is written. A batch with only a
//!   hard state (an advanced commit index) is not.
//!
//! The commit index alone proves nothing, because a hard state can share a batch with the entries
//! that it commits. A follower receives both together, a leader may learn the index before its own
//! sync, and a single-node etcd up to 3.5 commits immediately. But a hard state does end its batch.
//! So suppose that these records follow the tear, in this order:
//!
//! 1. An entry, either intact or the torn record itself.
//! 2. The first hard state after it, by which the entry's batch has ended.
//! 3. Any further record, which must belong to a later batch.
//!
//! The third record was written after a sync that covered the first record, and so also covered the unreadable
//! sector. That sector was therefore lost to corruption. With less evidence, the tear is treated as crash damage
//! and repaired. As a result, corruption in the last one or two batches is indistinguishable from a crash.
//!
//! Checksums form a chain: each record is verified against the checksum stored in the record before it. The first
//! record after a tear has no readable predecessor, so it counts only if the next record continues its chain.
//! Only an unbroken chain is evidence, so leftovers of an older torn tail are never mistaken for later records.
//!
//! With `--unsafe-no-fsync`, a power loss can also leave a log with a hole. Rejecting that log is correct,
//! because acknowledged writes are gone.

use bytes::Bytes;

use super::frame::{HEADER, Kind, split_length};
use super::reader::{CHUNK, Reader};
use crate::error::{Error, Result};
use std::path::PathBuf;

/// Frames begin at multiples of this.
const ALIGNMENT: u64 = 8;
/// Enough bytes to hold any record's length, kind, checksum and data length.
const HEAD_MAX: u64 = HEADER as u64 + 24;

static ZEROS: [u8; 4096] = [0; 4096];

/// A gap in a log where synced records were lost, with intact records after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The segment.
    pub path: PathBuf,
    /// Offset of the first record that cannot be read.
    pub offset: u64,
    /// Offset of a later record that was written after the lost ones had been synced.
    pub proof: u64,
}

impl Hole {
    /// Reports the hole as corruption.
    pub fn error(&self) -> Error {
        let what = format!(
            "the record is unreadable and was not torn by a crash: the intact record at offset {} \
             was written after the unreadable record had been synced. Acknowledged writes from here on are lost on \
             this disk",
            self.proof
        );
        Error::damaged(&self.path, self.offset, what)
    }
}

/// A frame that looks complete. Its checksum is not verified yet.
pub(super) struct ScannedRecord {
    pub(super) kind: u8,
    pub(super) crc: u32,
    data: Bytes,
    pub(super) frame_len: u64,
}

impl ScannedRecord {
    /// Whether its checksum continues `previous_crc`.
    pub(super) fn follows(&self, previous_crc: u32) -> bool {
        self.crc == crc32c::crc32c_append(previous_crc, &self.data)
    }
}

/// Whether records 1 and 2 of the module comment have been seen.
#[derive(Clone, Copy, Default)]
struct Evidence {
    has_entry: bool,
    is_batch_over: bool,
}

impl Reader {
    /// Finds a record at or after `from` that proves that the bytes before `from` were synced.
    /// `loses_entry` means that the lost record is known to be an entry.
    pub(super) fn find_proof(&mut self, from: u64, loses_entry: bool) -> Result<Option<u64>> {
        let mut at = from.next_multiple_of(ALIGNMENT);
        let allocated = self.data_ranges()?;
        loop {
            let chunk = self.read(at, CHUNK)?;
            if chunk.len() < HEADER {
                return Ok(None);
            }
            let mut next = at + chunk.len() as u64 / ALIGNMENT * ALIGNMENT;
            if is_zero(&chunk) {
                // Skip unallocated ranges, to avoid reading up to 64 MB of zeros on every start.
                let Some(data) = allocated.iter().find(|data| data.end > next) else {
                    return Ok(None);
                };
                at = next.max(data.start / ALIGNMENT * ALIGNMENT);
                continue;
            }
            for (word, here) in chunk.chunks_exact(HEADER).zip((at..).step_by(HEADER)) {
                if !is_length_field(word) {
                    continue;
                }
                let (end, proof) = self.follow_chain(here, loses_entry)?;
                if proof.is_some() {
                    return Ok(proof);
                }
                if end > here + ALIGNMENT {
                    next = end;
                    break;
                }
            }
            at = next;
        }
    }

    /// Finds the first record at or after `at` whose stored checksum verifies the next record.
    pub(super) fn find_chain(&mut self, mut at: u64) -> Result<Option<(u64, ScannedRecord)>> {
        loop {
            let chunk = self.read(at, CHUNK)?;
            if chunk.len() < HEADER {
                return Ok(None);
            }
            let words = if is_zero(&chunk) { &[] } else { &chunk[..] };
            for (word, here) in words.chunks_exact(HEADER).zip((at..).step_by(HEADER)) {
                if is_length_field(word)
                    && let Some(first) = self.record_at(here)?
                    && self
                        .record_at(here + first.frame_len)?
                        .is_some_and(|next| next.follows(first.crc))
                {
                    return Ok(Some((here, first)));
                }
            }
            at += chunk.len() as u64 / ALIGNMENT * ALIGNMENT;
        }
    }

    /// Follows the checksum chain that begins at `start`. Returns the offset at which the chain ends, and the
    /// offset of the record that proves a hole, if there is one.
    fn follow_chain(&mut self, start: u64, loses_entry: bool) -> Result<(u64, Option<u64>)> {
        let Some(first) = self.record_at(start)? else { return Ok((start + ALIGNMENT, None)) };
        let mut evidence = Evidence { has_entry: loses_entry, is_batch_over: false };
        evidence.add(first.kind);
        let (mut crc, mut at, mut end) = (first.crc, start + first.frame_len, start + ALIGNMENT);
        while let Some(seen) = self.record_at(at)? {
            if !seen.follows(crc) {
                break;
            }
            // Any segment but the last was synced completely.
            if evidence.is_batch_over || !self.is_last_segment() {
                return Ok((at, Some(at)));
            }
            evidence.add(seen.kind);
            crc = seen.crc;
            at += seen.frame_len;
            end = at;
        }
        Ok((end, None))
    }

    /// The frame at `at`, if the bytes there form a plausible one.
    pub(super) fn record_at(&mut self, at: u64) -> Result<Option<ScannedRecord>> {
        let head = self.read(at, HEAD_MAX)?;
        let Some(parsed) = parse_head(&head) else { return Ok(None) };
        let body_len = parsed.frame_len - HEADER as u64;
        let body = self.read(at + HEADER as u64, body_len)?;
        if (body.len() as u64) < body_len {
            return Ok(None);
        }
        let data = body.slice(parsed.data_at..parsed.data_at + parsed.data_len);
        Ok(Some(ScannedRecord {
            kind: parsed.kind,
            crc: parsed.crc,
            data,
            frame_len: parsed.frame_len,
        }))
    }
}

impl Evidence {
    fn add(&mut self, kind: u8) {
        if kind == Kind::Entry as u8 {
            self.has_entry = true;
        } else if kind == Kind::HardState as u8 && self.has_entry {
            self.is_batch_over = true;
        }
    }
}

/// Whether all bytes are zero. Uses memcmp, because preallocated space is up to 64 MB.
pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

/// Whether these eight bytes are a valid length field. Other data rarely is.
fn is_length_field(word: &[u8]) -> bool {
    let Some(field) = word.first_chunk::<HEADER>() else { return false };
    let (record_len, padding) = split_length(*field);
    let flag = if padding == 0 { 0 } else { 0x80 | padding as u8 };
    record_len >= 4
        && record_len <= u64::from(u32::MAX)
        && padding == record_len.wrapping_neg() & 7
        && field[HEADER - 1] == flag
}

struct FrameHead {
    kind: u8,
    crc: u32,
    /// Offset of the data within the record.
    data_at: usize,
    data_len: usize,
    frame_len: u64,
}

/// Parses the start of a frame. Returns `None` unless all its fields are consistent.
fn parse_head(head: &[u8]) -> Option<FrameHead> {
    let (field, record) = head.split_first_chunk::<HEADER>()?;
    if !is_length_field(field) {
        return None;
    }
    let (record_len, padding) = split_length(*field);
    let [0x08, kind @ 1..=5, 0x10, ..] = *record else { return None };
    let mut rest = &record[3..];
    let crc = u32::try_from(prost::encoding::decode_varint(&mut rest).ok()?).ok()?;
    let mut data_len = 0;
    if kind != Kind::Crc as u8 {
        let (tag, tail) = rest.split_first()?;
        rest = tail;
        data_len = prost::encoding::decode_varint(&mut rest).ok().filter(|_| *tag == 0x1a)?;
    }
    let data_at = record.len() - rest.len();
    if (data_at as u64).checked_add(data_len) != Some(record_len) {
        return None;
    }
    let frame_len = HEADER as u64 + record_len + padding;
    Some(FrameHead { kind, crc, data_at, data_len: usize::try_from(data_len).ok()?, frame_len })
}
