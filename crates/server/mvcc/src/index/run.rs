//! Sorts stored rows into runs, one batch at a time, to build the index at startup. `merge` combines the runs.
//!
//! Rows are stored in revision order, so consecutive rows belong to different leaves. Building a large index row by row
//! is therefore dominated by cache misses. A batch fits in the CPU cache, and its run is smaller than the index of its
//! rows.

use super::packed::{common_prefix_len, offset, padded};
use crate::{Revision, RevisionKey};
use quorate_etcd_files::rows::PairMetadata;
use std::collections::VecDeque;
use std::sync::Arc;

/// Size of a batch: about 30,000 Kubernetes rows.
const BATCH_BYTES: usize = if cfg!(test) { 4 << 10 } else { 2 << 20 };
/// A run is freed in blocks of this size as the index grows.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 16 << 10 };
/// Key bytes compared in one step of the radix sort, where they form one *digit* (see [`digit`]).
pub(super) const DIGIT_BYTES: usize = 7;
/// Bytes of a block to prefetch at once, and the size of a CPU cache line.
const FETCH_BYTES: usize = 512;
const LINE_BYTES: usize = 64;

/// The fields of a stored row that the index needs, except the key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Row {
    pub(super) revision: Revision,
    pub(super) is_tombstone: bool,
    pub(super) created: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

/// Rows sorted by key, then by revision.
#[derive(Debug)]
pub(crate) struct Run(pub(super) Vec<Block>);

/// One or more consecutive rows of a run. Each is encoded as the length of the prefix shared with the previous key, the
/// suffix length, the suffix, and the numbers of its [`Row`].
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub(super) first_key: Box<[u8]>,
    bytes: Arc<[u8]>,
}

/// Iterates over the blocks of a run, and releases each once it is read.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) key: Vec<u8>,
    pub(super) row: Row,
    bytes: Arc<[u8]>,
    offset: usize,
    /// How far `bytes` has been prefetched.
    fetched: usize,
    next_blocks: VecDeque<Block>,
}

impl Reader {
    /// Creates a reader positioned before the first row.
    pub(super) fn new(blocks: &[Block]) -> Reader {
        Reader { next_blocks: blocks.iter().cloned().collect(), ..Reader::default() }
    }

    /// Advances to the next row, if any. Returns the length of the prefix that its key shares with the previous key.
    pub(super) fn advance(&mut self) -> Option<usize> {
        if self.offset < self.bytes.len() {
            return Some(self.read());
        }
        let Block { first_key, bytes } = self.next_blocks.pop_front()?;
        let n_shared = common_prefix_len(&self.key, &first_key);
        first_key[..].clone_into(&mut self.key);
        (self.bytes, self.offset, self.fetched) = (bytes, 0, 0);
        self.read();
        Some(n_shared)
    }

    /// Decodes the row at `offset` into `key` and `row`. Returns the length of the reused key prefix.
    fn read(&mut self) -> usize {
        let mut rest = &self.bytes[self.offset..];
        if self.offset + LINE_BYTES > self.fetched {
            // Prefetch explicitly, because the hardware prefetcher cannot follow hundreds of runs at once. Cache lines
            // that are requested together load in parallel.
            std::hint::black_box(rest.iter().take(FETCH_BYTES).step_by(LINE_BYTES).copied().max());
            self.fetched = self.offset + FETCH_BYTES;
        }
        let n_shared = take_varint(&mut rest) as usize;
        let suffix_len = take_varint(&mut rest) as usize;
        let (suffix, mut rest) = rest.split_at(suffix_len);
        self.key.truncate(n_shared);
        self.key.extend_from_slice(suffix);
        let mut number = || take_varint(&mut rest).cast_signed();
        self.row = Row {
            revision: Revision { main: number(), sub: number() },
            is_tombstone: number() == 1,
            created: number(),
            version: number(),
            lease: number(),
        };
        self.offset = self.bytes.len() - rest.len();
        n_shared
    }
}

/// Sorts rows into runs.
#[derive(Debug, Default)]
pub(crate) struct Sorter {
    runs: Vec<Run>,
    /// Each row of the batch: its key, then its numbers in block encoding.
    bytes: Vec<u8>,
    sort_entries: Vec<SortEntry>,
}

/// A row's position in the batch, and its current sort digit.
#[derive(Clone, Copy, Debug)]
struct SortEntry {
    digit: u64,
    start: u32,
    key_end: u32,
    end: u32,
}

impl SortEntry {
    fn key(self, batch: &[u8]) -> &[u8] {
        &batch[self.start as usize..self.key_end as usize]
    }
}

impl Sorter {
    /// Adds a row that is newer than all before it.
    pub(crate) fn push(&mut self, row: RevisionKey, metadata: PairMetadata<'_>) {
        let RevisionKey { revision: Revision { main, sub }, is_tombstone } = row;
        let PairMetadata { key, create_revision, version, lease } = metadata;
        let start = offset(self.bytes.len());
        self.bytes.extend_from_slice(key);
        let key_end = offset(self.bytes.len());
        for number in [main, sub, is_tombstone.into(), create_revision, version, lease] {
            put_varint(&mut self.bytes, number.cast_unsigned());
        }
        self.sort_entries.push(SortEntry {
            digit: 0,
            start,
            key_end,
            end: offset(self.bytes.len()),
        });
        if self.bytes.len() >= BATCH_BYTES {
            self.close();
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Run> {
        self.close();
        self.runs
    }

    /// Sorts the current batch, encodes it as a run of prefix-compressed blocks, and starts a new batch.
    fn close(&mut self) {
        let batch = &self.bytes[..];
        sort(&mut self.sort_entries, batch);
        let (mut blocks, mut bytes) = (Vec::new(), Vec::new());
        let mut sort_entries = self.sort_entries.drain(..).peekable();
        while let Some(first_key) = sort_entries.peek().map(|sort_entry| sort_entry.key(batch)) {
            let mut key_before = first_key;
            bytes.clear();
            while let Some(sort_entry) = sort_entries.next_if(|_| bytes.len() < BLOCK_BYTES) {
                let key = sort_entry.key(batch);
                let n_shared = common_prefix_len(key_before, key);
                put_varint(&mut bytes, n_shared as u64);
                put_varint(&mut bytes, (key.len() - n_shared) as u64);
                bytes.extend_from_slice(
                    &batch[sort_entry.start as usize + n_shared..sort_entry.end as usize],
                );
                key_before = key;
            }
            blocks.push(Block { first_key: first_key.into(), bytes: bytes[..].into() });
        }
        self.runs.push(Run(blocks));
        self.bytes.clear();
    }
}

/// Sorts a batch with an MSD radix sort, because comparing keys would rescan their long common prefixes. Each group is
/// sorted by a digit made of the first bytes in which its keys differ. Rows with equal digits form a new group.
fn sort(sort_entries: &mut [SortEntry], batch: &[u8]) {
    let mut groups = vec![(sort_entries, 0)];
    while let Some((group, prefix_len)) = groups.pop() {
        let rests = group.iter().map(|sort_entry| &sort_entry.key(batch)[prefix_len..]);
        let common = rests.reduce(|common, rest| &common[..common_prefix_len(common, rest)]);
        let prefix_len = prefix_len + common.map_or(0, <[u8]>::len);
        for sort_entry in group.iter_mut() {
            sort_entry.digit = digit(&sort_entry.key(batch)[prefix_len..]);
        }
        group.sort_unstable_by_key(|sort_entry| sort_entry.digit);
        for tied in group.chunk_by_mut(|a, b| a.digit == b.digit).filter(|tied| tied.len() > 1) {
            match tied[0].key(batch).len() < prefix_len + DIGIT_BYTES {
                // Rows of the same key. They were added in revision order.
                true => tied.sort_unstable_by_key(|sort_entry| sort_entry.start),
                false => groups.push((tied, prefix_len + DIGIT_BYTES)),
            }
        }
    }
}

/// Packs the first bytes of `rest` and their count into a number that sorts in the same order as the bytes.
pub(super) fn digit(rest: &[u8]) -> u64 {
    u64::from_be_bytes(padded(rest)) & !0xff | rest.len().min(DIGIT_BYTES) as u64
}

/// Appends a protobuf varint. This is faster than `prost`'s function, which is generic over the buffer.
#[inline]
pub(crate) fn put_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Reads a varint. Does no validation, because a run never leaves memory.
#[inline]
fn take_varint(bytes: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    while let Some(&byte) = bytes.split_off_first() {
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}
