//! Stored rows on their way into the index, sorted a batch at a time. Making one order of all runs is `merge`'s part.
//!
//! Rows lie in the order of their revisions, so each belongs to another leaf, and a large index that is built row by row waits
//! for the memory most of the time. A batch fits into the processor's cache, and its run is smaller than the index of its rows.

use super::packed::n_common;
use crate::{Revision, RevisionKey};
use prost::encoding::{decode_varint, encode_varint};
use quorate_etcd_files::rows::PairFacts;
use std::sync::Arc;

/// Memory of the rows that are sorted at once: some 40,000 of Kubernetes.
const BATCH_BYTES: usize = if cfg!(test) { 4 << 10 } else { 4 << 20 };
/// A run is given back in pieces of this size while the index grows.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 16 << 10 };
/// Bytes of a key that are sorted by in one step.
const DIGIT_BYTES: usize = 7;

/// A stored row without its key, as far as the index needs it. Rows sort by their revisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) revision: Revision,
    pub(super) is_tombstone: bool,
    pub(super) created: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

/// Rows by key, those of one key by revision.
#[derive(Debug)]
pub(crate) struct Run(pub(super) Vec<Arc<Block>>);

/// Neighbours in a run, at least one. Each is eight numbers, and what its key does not share with the one before.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) first_key: Box<[u8]>,
    bytes: Box<[u8]>,
}

impl Block {
    /// Reads the row at `offset` and steps over it. `key` is that of the row before, and becomes this one's.
    pub(super) fn read(&self, offset: &mut usize, key: &mut Vec<u8>) -> Option<Row> {
        let mut rest = Some(&self.bytes[*offset..]).filter(|rest| !rest.is_empty())?;
        if *offset == 0 {
            self.first_key[..].clone_into(key);
        }
        let number = |_| decode_varint(&mut rest).expect("written by `write`").cast_signed();
        let [n_shared, n_own, main, sub, mark, created, version, lease] =
            std::array::from_fn(number);
        let (own, rest) = rest.split_at(n_own as usize);
        key.truncate(n_shared as usize);
        key.extend_from_slice(own);
        *offset = self.bytes.len() - rest.len();
        let revision = Revision { main, sub };
        Some(Row { revision, is_tombstone: mark == 1, created, version, lease })
    }

    fn write(bytes: &mut Vec<u8>, key_before: &[u8], key: &[u8], row: Row) {
        let Row { revision: Revision { main, sub }, is_tombstone, created, version, lease } = row;
        let (shared, own) = key.split_at(n_common(key_before, key));
        let (n_shared, n_own, mark) = (shared.len() as i64, own.len() as i64, is_tombstone.into());
        for number in [n_shared, n_own, main, sub, mark, created, version, lease] {
            encode_varint(number.cast_unsigned(), bytes);
        }
        bytes.extend_from_slice(own);
    }
}

/// Makes runs of rows.
#[derive(Debug, Default)]
pub(crate) struct Sorter {
    runs: Vec<Run>,
    /// The keys of the batch, one behind the other.
    keys: Vec<u8>,
    /// Where each of them ends.
    ends: Vec<usize>,
    rows: Vec<Row>,
}

impl Sorter {
    /// Adds a row that is newer than all before it.
    pub(crate) fn push(&mut self, row: RevisionKey, facts: PairFacts<'_>) {
        let RevisionKey { revision, is_tombstone } = row;
        let PairFacts { key, create_revision: created, version, lease } = facts;
        self.keys.extend_from_slice(key);
        self.ends.push(self.keys.len());
        self.rows.push(Row { revision, is_tombstone, created, version, lease });
        if self.keys.len() + size_of_val(self.rows.as_slice()) >= BATCH_BYTES {
            self.close();
        }
    }

    /// The runs of all rows.
    pub(crate) fn finish(mut self) -> Vec<Run> {
        self.close();
        self.runs
    }

    fn key(&self, position: usize) -> &[u8] {
        let start = position.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.keys[start..self.ends[position]]
    }

    fn close(&mut self) {
        let (mut blocks, mut bytes) = (Vec::new(), Vec::new());
        let mut order = self.order().peekable();
        while let Some(first_key) = order.peek().map(|position| self.key(*position)) {
            let mut key_before = first_key;
            bytes.clear();
            while let Some(position) = order.next_if(|_| bytes.len() < BLOCK_BYTES) {
                let key = self.key(position);
                Block::write(&mut bytes, key_before, key, self.rows[position]);
                key_before = key;
            }
            blocks.push(Arc::new(Block { first_key: first_key.into(), bytes: bytes[..].into() }));
        }
        self.runs.push(Run(blocks));
        self.keys.clear();
        self.ends.clear();
        self.rows.clear();
    }

    /// The positions of the batch in the order of a run. A comparison of keys would pass over their long common beginnings
    /// again and again. So a group is sorted by a number, made of the first bytes in which its keys differ, and those
    /// with equal numbers are a group again.
    fn order(&self) -> impl Iterator<Item = usize> + use<> {
        let mut order: Vec<_> = (0..self.rows.len()).map(|position| (0, position)).collect();
        let mut groups = vec![(order.as_mut_slice(), 0)];
        while let Some((group, n_alike)) = groups.pop() {
            let rests = group.iter().map(|(_, position)| &self.key(*position)[n_alike..]);
            let common = rests.reduce(|common, rest| &common[..n_common(common, rest)]);
            let n_alike = n_alike + common.map_or(0, <[u8]>::len);
            for (number, position) in group.iter_mut() {
                *number = digit(&self.key(*position)[n_alike..]);
            }
            group.sort_unstable_by_key(|(number, _)| *number);
            for tied in group.chunk_by_mut(|a, b| a.0 == b.0).filter(|tied| tied.len() > 1) {
                match self.key(tied[0].1).len() < n_alike + DIGIT_BYTES {
                    // Rows of one key, which came in the order of their revisions.
                    true => tied.sort_unstable(),
                    false => groups.push((tied, n_alike + DIGIT_BYTES)),
                }
            }
        }
        order.into_iter().map(|(_, position)| position)
    }
}

/// The first bytes of `rest` and how many they are, as a number that sorts like them.
fn digit(rest: &[u8]) -> u64 {
    let n = rest.len().min(DIGIT_BYTES);
    let mut bytes = [0; DIGIT_BYTES + 1];
    bytes[..n].copy_from_slice(&rest[..n]);
    bytes[DIGIT_BYTES] = n as u8;
    u64::from_be_bytes(bytes)
}
