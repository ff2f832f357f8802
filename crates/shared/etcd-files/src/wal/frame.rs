//! One log frame: a length field, a `walpb.Record` and padding. Encodes without intermediate
//! buffers and decodes without copying.

use bytes::Bytes;
use prost::Message;
use quorate_proto::{raftpb, walpb};

/// Size of the length field before each record.
pub(super) const HEADER: usize = 8;
/// Maximum record size; a larger length is corruption. etcd limits requests to 1.5 MiB.
pub(super) const RECORD_MAX: u64 = 512 << 20;
/// Unit in which a disk tears a write.
const SECTOR: u64 = 512;

/// `walpb.Record.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    Metadata = 1,
    Entry = 2,
    HardState = 3,
    Crc = 4,
    Snapshot = 5,
}

/// A decoded record.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// The member and cluster IDs; the second record of every segment.
    Metadata(walpb::Metadata),
    /// A log entry; replaces one of the same index and all that follow it.
    Entry(raftpb::Entry),
    /// Term, vote and commit index from here on.
    HardState(raftpb::HardState),
    /// The running checksum; the first record of every segment.
    Crc(u32),
    /// The state up to this index is in a snapshot or in the database.
    Snapshot(walpb::Snapshot),
}

/// A frame's location, and the checksum needed to verify it in isolation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Sequence number of the segment.
    pub segment: u32,
    /// Byte offset of the frame in it.
    pub offset: u32,
    /// Size of the whole frame, including padding.
    pub length: u32,
    /// Running checksum before this record.
    pub previous_crc: u32,
}

impl Position {
    /// Offset of the first byte after the frame.
    pub fn end(&self) -> u64 {
        u64::from(self.offset) + u64::from(self.length)
    }
}

/// Appends a base-128 varint.
pub(super) fn push_varint(buffer: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        buffer.push(value as u8 | 0x80);
        value >>= 7;
    }
    buffer.push(value as u8);
}

fn varint_len(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

/// Appends one frame whose data is the concatenation of `parts`; returns the new running checksum.
pub(super) fn push_frame(buffer: &mut Vec<u8>, kind: Kind, crc: u32, parts: &[&[u8]]) -> u32 {
    let crc = parts.iter().fold(crc, |crc, part| crc32c::crc32c_append(crc, part));
    let data_len: usize = parts.iter().map(|part| part.len()).sum();
    // Protobuf tags of one byte precede the type (0x08), the checksum (0x10) and the data (0x1a).
    let mut record_len = 2 + 1 + varint_len(u64::from(crc));
    if kind != Kind::Crc {
        record_len += 1 + varint_len(data_len as u64) + data_len;
    }
    let padding = record_len.wrapping_neg() & 7;
    let mut length_field = record_len as u64;
    if padding != 0 {
        length_field |= (0x80 | padding as u64) << 56;
    }
    buffer.reserve(HEADER + record_len + padding);
    buffer.extend_from_slice(&length_field.to_le_bytes());
    buffer.extend_from_slice(&[0x08, kind as u8, 0x10]);
    push_varint(buffer, u64::from(crc));
    if kind != Kind::Crc {
        buffer.push(0x1a);
        push_varint(buffer, data_len as u64);
        for part in parts {
            buffer.extend_from_slice(part);
        }
    }
    buffer.extend_from_slice(&[0; 7][..padding]);
    crc
}

/// Splits the length field into record size and padding size.
pub(super) fn split_length(field: [u8; 8]) -> (u64, u64) {
    let field = u64::from_le_bytes(field);
    let padding = if field >> 63 == 1 { (field >> 56) & 7 } else { 0 };
    (field & 0x00ff_ffff_ffff_ffff, padding)
}

/// Decodes and verifies a record, given without header and padding. Also returns the running
/// checksum after it.
pub(super) fn decode(record: Bytes, previous_crc: u32) -> Result<(Record, u32), String> {
    let raw = walpb::Record::decode(record).map_err(|error| format!("not a record: {error}"))?;
    let data = raw.data.unwrap_or_default();
    if raw.r#type == Kind::Crc as i64 {
        return Ok((Record::Crc(raw.crc), raw.crc));
    }
    let crc = crc32c::crc32c_append(previous_crc, &data);
    if crc != raw.crc {
        return Err(format!("checksum mismatch: computed {crc:08x}, stored {:08x}", raw.crc));
    }
    let undecodable = |error: prost::DecodeError| format!("record data: {error}");
    let record = match raw.r#type {
        1 => Record::Metadata(walpb::Metadata::decode(data).map_err(undecodable)?),
        2 => Record::Entry(raftpb::Entry::decode(data).map_err(undecodable)?),
        3 => Record::HardState(raftpb::HardState::decode(data).map_err(undecodable)?),
        5 => Record::Snapshot(walpb::Snapshot::decode(data).map_err(undecodable)?),
        other => return Err(format!("unknown record type {other}")),
    };
    Ok((record, crc))
}

/// Whether an unreadable frame looks like a torn write rather than corruption: a sector is missing,
/// and the bytes before it are consistent with the frame's length.
///
/// `body` is the available part of the record without padding, at file offset `body_offset`.
/// `is_cut` means that the file ends inside the frame. This is etcd's rule (`isTornEntry` in
/// `wal/decoder.go`) plus the length check, so that a flipped length bit never truncates the
/// records after it.
pub(super) fn looks_torn(body: &[u8], body_offset: u64, record_len: u64, is_cut: bool) -> bool {
    let first_sector_len = ((SECTOR - body_offset % SECTOR) as usize).min(body.len());
    let sectors = std::iter::once(0..first_sector_len).chain(
        (first_sector_len..body.len())
            .step_by(SECTOR as usize)
            .map(|at| at..(at + SECTOR as usize).min(body.len())),
    );
    let is_zero = |sector: &std::ops::Range<usize>| body[sector.clone()].iter().all(|b| *b == 0);
    let lost = sectors.filter(|sector| !sector.is_empty()).find(is_zero);
    // Only the bytes before the lost sector can be checked.
    let known = lost.as_ref().map_or(body.len(), |sector| sector.start);
    (is_cut || lost.is_some()) && matches_frame_length(&body[..known], record_len)
}

/// Whether the start of a record is consistent with its frame's length. True if it is too short to
/// tell.
fn matches_frame_length(body: &[u8], record_len: u64) -> bool {
    let mut rest = body;
    // Reads one protobuf field. `None` means that the bytes have run out, and `Some(None)` that
    // they do not match.
    let mut read_field = |expected: u8| -> Option<Option<u64>> {
        match rest.split_first() {
            None => return None,
            Some((byte, _)) if *byte != expected => return Some(None),
            Some((_, tail)) => rest = tail,
        }
        match prost::encoding::decode_varint(&mut rest) {
            Ok(value) => Some(Some(value)),
            Err(_) if rest.is_empty() => None,
            Err(_) => Some(None),
        }
    };
    // The tags of the record's type and checksum. 0x1a, below, is that of its data.
    for expected in [0x08, 0x10] {
        match read_field(expected) {
            None => return true,
            Some(None) => return false,
            Some(Some(_)) => {}
        }
    }
    match read_field(0x1a) {
        None => true,
        Some(None) => false,
        Some(Some(data_len)) => {
            let before = (body.len() - rest.len()) as u64;
            before.checked_add(data_len) == Some(record_len)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record with a lost sector is torn at any alignment, unless its length contradicts its
    /// first bytes.
    #[test]
    fn a_lost_sector_is_a_torn_record() {
        let mut frame = Vec::new();
        push_frame(&mut frame, Kind::Entry, 77, &[&[b'x'; 1500]]);
        let record_len = split_length(frame[..8].try_into().unwrap()).0;
        for offset in 0..SECTOR {
            let lost = (SECTOR - offset) as usize;
            let mut body = frame[HEADER..HEADER + record_len as usize].to_vec();
            assert!(!looks_torn(&body, offset, record_len, false));
            body[lost..lost + SECTOR as usize].fill(0);
            assert!(looks_torn(&body, offset, record_len, false), "lost from {lost}");
            assert_eq!(looks_torn(&body, offset, record_len ^ 512, false), lost < 11, "{lost}");
        }
        assert!(looks_torn(&frame[HEADER..700], 0, record_len, true));
    }
}
