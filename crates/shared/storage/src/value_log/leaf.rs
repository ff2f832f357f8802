//! A leaf of the index: an immutable, sorted list of keys and their extents, with the same bytes in memory and on disk.
//!
//! ```text
//! leaf:    prefix length: u16 │ suffix width: u16 │ prefix │ record… │ CRC-32C of all before: u32
//! record:  key suffix, zero-padded to the width │ suffix length: u16 │ extent
//! ```
//! Numbers are big-endian. A value in several pieces has one record per piece, all in the same leaf.

use super::extent::{Block, Extent};
use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// With revision keys, this many records fill one page of the engine.
const RECORDS_MAX: usize = 150;
/// How far from its expected place a record usually is, at most.
const NEAR_RECORDS: usize = 4;
/// The longest key that a leaf can hold. A revision key has 18 bytes at most.
pub(super) const KEY_BYTES_MAX: usize = u16::MAX as usize;

const CACHE_LINE_BYTES: usize = 64;
const HEADER_BYTES: usize = 4;
const CHECKSUM_BYTES: usize = 4;
/// The part of a record that follows the suffix.
const RECORD_TAIL_BYTES: usize = 2 + Extent::ENCODED_BYTES;

#[derive(Debug)]
pub(super) struct Leaf {
    first_key: Bytes,
    encoded: Bytes,
    prefix_len: usize,
    suffix_width: usize,
    n_records: usize,
    /// Total size of the rows' keys and values.
    row_bytes: u64,
    /// The bytes that the leaf refers to in each block.
    usage: Box<[(Block, u32)]>,
}

/// One key and the extents of its value.
#[derive(Clone, Debug)]
pub(super) struct Row<'a> {
    leaf: &'a Leaf,
    records: Range<usize>,
}

impl<'a> Row<'a> {
    /// Compares the row's key with `key`.
    pub(super) fn compare(&self, key: &[u8]) -> Ordering {
        let (prefix, suffix) = key.split_at(self.leaf.prefix_len.min(key.len()));
        let by_suffix = || self.leaf.suffix(self.records.start).cmp(suffix);
        self.leaf.prefix().cmp(prefix).then_with(by_suffix)
    }

    pub(super) fn append_key(&self, to: &mut Vec<u8>) {
        to.extend_from_slice(self.leaf.prefix());
        to.extend_from_slice(self.leaf.suffix(self.records.start));
    }

    pub(super) fn extents(&self) -> impl Iterator<Item = Extent> + use<'a> {
        let leaf = self.leaf;
        self.records.clone().map(|record| leaf.extent(record))
    }

    pub(super) fn value_len(&self) -> usize {
        self.extents().map(|extent| usize::from(extent.len)).sum()
    }
}

impl Leaf {
    /// Returns `None` if the bytes are damaged.
    pub(super) fn decode(encoded: Bytes) -> Option<Leaf> {
        let (body, checksum) = encoded.split_last_chunk::<CHECKSUM_BYTES>()?;
        let is_intact =
            body.len() > HEADER_BYTES && crc32c::crc32c(body) == u32::from_be_bytes(*checksum);
        is_intact.then(|| Leaf::from_intact(encoded))
    }

    fn seal(mut body: Vec<u8>) -> Leaf {
        body.extend_from_slice(&crc32c::crc32c(&body).to_be_bytes());
        Leaf::from_intact(body.into())
    }

    fn from_intact(encoded: Bytes) -> Leaf {
        let (prefix_len, suffix_width) = (read_u16(&encoded), read_u16(&encoded[2..]));
        let record_bytes = encoded.len() - HEADER_BYTES - prefix_len - CHECKSUM_BYTES;
        let mut leaf = Leaf {
            first_key: Bytes::new(),
            encoded,
            prefix_len,
            suffix_width,
            n_records: record_bytes / (suffix_width + RECORD_TAIL_BYTES),
            row_bytes: 0,
            usage: Box::default(),
        };
        leaf.first_key = [leaf.prefix(), leaf.suffix(0)].concat().into();
        let key_len = |row: &Row<'_>| prefix_len + leaf.suffix(row.records.start).len();
        leaf.row_bytes = leaf.rows().map(|row| (key_len(&row) + row.value_len()) as u64).sum();
        leaf.usage = usage_of(leaf.extents());
        leaf
    }

    pub(super) fn first_key(&self) -> &Bytes {
        &self.first_key
    }

    pub(super) fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    pub(super) fn row_bytes(&self) -> u64 {
        self.row_bytes
    }

    pub(super) fn usage(&self) -> &[(Block, u32)] {
        &self.usage
    }

    pub(super) fn extents(&self) -> impl Iterator<Item = Extent> {
        (0..self.n_records).map(|record| self.extent(record))
    }

    /// `guess` is the key's expected place in the leaf, from 0 to 1. It only affects the speed.
    pub(super) fn find(&self, key: &[u8], guess: f32) -> Option<Row<'_>> {
        let suffix = key.strip_prefix(self.prefix())?;
        let record = self.lower_bound(suffix, self.record_near(guess));
        self.row_at(record).filter(|_| self.suffix(record) == suffix)
    }

    /// Loads what [`Leaf::find`] will probably read into the CPU cache. A tight loop over many leaves overlaps their
    /// cache misses, which a search cannot do.
    pub(super) fn prefetch(&self, guess: f32) {
        let record = self.record_near(guess);
        let near = self.record_offset(record.saturating_sub(NEAR_RECORDS))
            ..self.record_offset(record + NEAR_RECORDS + 1);
        let offsets = near.step_by(CACHE_LINE_BYTES).chain([HEADER_BYTES]);
        std::hint::black_box(offsets.filter_map(|at| self.encoded.get(at)).fold(0, |a, b| a ^ b));
    }

    fn record_near(&self, guess: f32) -> usize {
        (guess * self.n_records as f32) as usize
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        std::iter::successors(self.row_at(0), |row| self.row_at(row.records.end))
    }

    /// A copy of this leaf in which `relocate` has replaced each extent.
    pub(super) fn map_extents<E>(
        &self,
        mut relocate: impl FnMut(Extent) -> Result<Extent, E>,
    ) -> Result<Leaf, E> {
        let mut body = self.encoded.to_vec();
        body.truncate(body.len() - CHECKSUM_BYTES);
        for record in 0..self.n_records {
            let extent = relocate(self.extent(record))?;
            body[self.extent_offset(record)..][..Extent::ENCODED_BYTES]
                .copy_from_slice(&extent.encode());
        }
        Ok(Leaf::seal(body))
    }

    /// The first record whose suffix is not less than `suffix`. Each step of the search is a cache miss, so it first
    /// tries to confine itself to the records around `guess`.
    fn lower_bound(&self, suffix: &[u8], guess: usize) -> usize {
        let (mut low, mut high) = (0, self.n_records);
        let mut probes = [guess.saturating_sub(NEAR_RECORDS), guess + NEAR_RECORDS].into_iter();
        while low < high {
            let probe = probes.next().unwrap_or(low.midpoint(high)).clamp(low, high - 1);
            // The first or second byte usually decides, which is cheaper than a call to `memcmp`.
            if self.suffix(probe).iter().lt(suffix) { low = probe + 1 } else { high = probe }
        }
        low
    }

    fn row_at(&self, first: usize) -> Option<Row<'_>> {
        if first == self.n_records {
            return None;
        }
        let is_next_row = |record: &usize| self.suffix(*record).iter().ne(self.suffix(first));
        let end = (first + 1..self.n_records).find(is_next_row).unwrap_or(self.n_records);
        Some(Row { leaf: self, records: first..end })
    }

    fn prefix(&self) -> &[u8] {
        &self.encoded[HEADER_BYTES..][..self.prefix_len]
    }

    fn suffix(&self, record: usize) -> &[u8] {
        let record = &self.encoded[self.record_offset(record)..];
        &record[..read_u16(&record[self.suffix_width..])]
    }

    fn extent(&self, record: usize) -> Extent {
        let bytes = self.encoded[self.extent_offset(record)..].first_chunk();
        Extent::decode(*bytes.expect("the number of records follows from the leaf's length"))
    }

    fn record_offset(&self, record: usize) -> usize {
        HEADER_BYTES + self.prefix_len + record * (self.suffix_width + RECORD_TAIL_BYTES)
    }

    fn extent_offset(&self, record: usize) -> usize {
        self.record_offset(record + 1) - Extent::ENCODED_BYTES
    }
}

/// The big-endian `u16` at the start of `bytes`.
fn read_u16(bytes: &[u8]) -> usize {
    usize::from(u16::from_be_bytes([bytes[0], bytes[1]]))
}

/// Sums the lengths of each run of extents in the same block. An empty value is in no block.
fn usage_of(extents: impl Iterator<Item = Extent>) -> Box<[(Block, u32)]> {
    let mut usage: Vec<(Block, u32)> = Vec::new();
    for extent in extents.filter(|extent| extent.len > 0) {
        match usage.last_mut() {
            Some((block, bytes)) if *block == extent.block() => *bytes += u32::from(extent.len),
            _ => usage.push((extent.block(), extent.len.into())),
        }
    }
    usage.into()
}

/// Collects rows in ascending order and packs them into leaves.
#[derive(Debug, Default)]
pub(super) struct LeafBuilder {
    keys: Vec<u8>,
    /// Each record's key, as a range of `keys`, and its extent. The pieces of a value share one range.
    records: Vec<(Range<usize>, Extent)>,
}

impl LeafBuilder {
    pub(super) fn push(&mut self, key: &[u8], extents: &[Extent]) {
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.records.extend(extents.iter().map(|extent| (start..self.keys.len(), *extent)));
    }

    pub(super) fn push_row(&mut self, row: &Row<'_>) {
        let start = self.keys.len();
        row.append_key(&mut self.keys);
        self.records.extend(row.extents().map(|extent| (start..self.keys.len(), extent)));
    }

    /// Whether there are rows, but too few for a leaf that is half full.
    pub(super) fn is_underfull(&self) -> bool {
        (1..RECORDS_MAX / 2).contains(&self.records.len())
    }

    /// Moves all rows into leaves of about equal size.
    pub(super) fn drain_into(&mut self, leaves: &mut Vec<Arc<Leaf>>) {
        let mut rest = &self.records[..];
        while !rest.is_empty() {
            let share = rest.len().div_ceil(rest.len().div_ceil(RECORDS_MAX));
            let last_key = &rest[share - 1].0;
            let more_pieces = rest[share..].iter().take_while(|(key, _)| key == last_key).count();
            let (records, later) = rest.split_at(share + more_pieces);
            leaves.push(Arc::new(self.encode(records)));
            rest = later;
        }
        self.keys.clear();
        self.records.clear();
    }

    fn encode(&self, records: &[(Range<usize>, Extent)]) -> Leaf {
        let key = |record: usize| &self.keys[records[record].0.clone()];
        let (first, last) = (key(0), key(records.len() - 1));
        let prefix_len = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let width = records.iter().map(|(key, _)| key.len() - prefix_len).fold(0, usize::max);
        let record_bytes = records.len() * (width + RECORD_TAIL_BYTES);
        let mut body =
            Vec::with_capacity(HEADER_BYTES + prefix_len + record_bytes + CHECKSUM_BYTES);
        body.extend_from_slice(&(prefix_len as u16).to_be_bytes());
        body.extend_from_slice(&(width as u16).to_be_bytes());
        body.extend_from_slice(&first[..prefix_len]);
        for (record, (_, extent)) in records.iter().enumerate() {
            let suffix = &key(record)[prefix_len..];
            body.extend_from_slice(suffix);
            body.resize(body.len() + width - suffix.len(), 0);
            body.extend_from_slice(&(suffix.len() as u16).to_be_bytes());
            body.extend_from_slice(&extent.encode());
        }
        Leaf::seal(body)
    }
}
