//! Sorted runs become the leaves of the index, each written once. Every thread merges another interval of keys.

use super::key_index::KeyIndex;
use super::node::Leaf;
use super::packed::Packer;
use super::run::{Block, Row, Run};
use super::slot::Slot;
use crate::parallel;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::sync::Arc;

/// The leaves for all rows of `runs`, in order.
pub(super) fn leaves(runs: Vec<Run>, n_threads: usize) -> Vec<Leaf> {
    let floors = floors(&runs, n_threads);
    let ends = floors.iter().skip(1).map(|floor| Some(&floor[..])).chain([None]);
    let parts: Vec<_> =
        floors.iter().zip(ends).map(|(from, to)| Part::of(&runs, from, to)).collect();
    // From here on a block is freed as soon as it is read.
    drop(runs);
    parallel::map(parts, Part::merge).into_iter().flatten().collect()
}

/// Where up to `n` intervals with about the same number of blocks begin.
fn floors(runs: &[Run], n: usize) -> Vec<Vec<u8>> {
    let blocks = runs.iter().flat_map(|run| &run.0);
    let mut keys: Vec<&[u8]> = blocks.map(|block| &*block.first_key).chain([&[][..]]).collect();
    keys.sort_unstable();
    let mut floors: Vec<_> = (0..n).map(|part| keys[part * keys.len() / n].to_vec()).collect();
    floors.dedup();
    floors
}

/// An interval of keys, and of each run the blocks that may have rows in it.
struct Part<'a> {
    from: &'a [u8],
    to: Option<&'a [u8]>,
    readers: Vec<Reader>,
}

/// The row that a run has next. They sort by key, then by revision.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    key: Vec<u8>,
    row: Row,
    run: usize,
}

impl<'a> Part<'a> {
    fn of(runs: &[Run], from: &'a [u8], to: Option<&'a [u8]>) -> Part<'a> {
        let reader = |Run(blocks): &Run| {
            let n_below = |key: &[u8]| blocks.partition_point(|block| &*block.first_key < key);
            let inside = n_below(from).saturating_sub(1)..to.map_or(blocks.len(), n_below);
            Reader { blocks: blocks[inside].iter().cloned().collect(), offset: 0 }
        };
        Part { from, to, readers: runs.iter().map(reader).collect() }
    }

    fn merge(self) -> Vec<Leaf> {
        let Part { from, to, mut readers } = self;
        let mut heads = BinaryHeap::new();
        for (run, reader) in readers.iter_mut().enumerate() {
            // Boxed, because a heap moves what it holds.
            let mut head = Box::new(Head { run, ..Head::default() });
            while reader.advance(&mut head) {
                if *head.key >= *from {
                    heads.push(Reverse(head));
                    break;
                }
            }
        }
        let mut leaves = Packer::<Slot>::default();
        while let Some(mut least) = heads.peek_mut()
            && to.is_none_or(|to| *least.0.key < *to)
        {
            let head = &mut *least.0;
            match leaves.last_mut(&head.key) {
                Some(slot) => slot.grow(|history| go_on(history, head.row)),
                None => leaves.push(&head.key, begin(head.row).into()),
            }
            if !readers[head.run].advance(head) {
                PeekMut::pop(least);
            }
        }
        leaves.finish()
    }
}

/// What is left of a run.
struct Reader {
    blocks: VecDeque<Arc<Block>>,
    /// In the first block.
    offset: usize,
}

impl Reader {
    /// Makes `head` the next row; false where there is none.
    fn advance(&mut self, head: &mut Head) -> bool {
        while let Some(block) = self.blocks.front() {
            if let Some(row) = block.read(&mut self.offset, &mut head.key) {
                head.row = row;
                return true;
            }
            self.blocks.pop_front();
            self.offset = 0;
        }
        false
    }
}

/// The history of a key whose oldest row is this.
fn begin(row: Row) -> KeyIndex {
    match row.is_tombstone {
        true => KeyIndex::restored_tombstone(row.revision),
        false => KeyIndex::restored(row.revision, row.created, row.version, row.lease),
    }
}

fn go_on(history: &mut KeyIndex, row: Row) {
    if !row.is_tombstone {
        history.put(row.revision, row.lease);
    } else if history.is_alive() {
        // A second tombstone in a row says nothing new; etcd passes over it as well.
        history.tombstone(row.revision);
    }
}
