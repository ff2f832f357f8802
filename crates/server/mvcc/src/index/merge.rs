//! Builds the index's leaves at startup by merging the sorted runs from `run`, writing each leaf once. Each thread
//! merges a different key range.

use super::key_index::KeyIndex;
use super::packed::{Packed, Packer};
use super::run::{Reader, Row, Run};
use super::slot::Slot;
use super::tournament::Tournament;
use crate::parallel;

/// The leaves for all rows of `runs`, in order.
pub(super) fn leaves(runs: Vec<Run>, n_threads: usize) -> Vec<Packed<Slot>> {
    let start_keys = start_keys(&runs, n_threads);
    let ends = start_keys.iter().skip(1).map(|start_key| Some(&start_key[..])).chain([None]);
    let parts: Vec<_> =
        start_keys.iter().zip(ends).map(|(from, to)| Part::of(&runs, from, to)).collect();
    // From here on a block is freed as soon as it is read.
    drop(runs);
    parallel::map(parts, Part::merge).into_iter().flatten().collect()
}

/// The start keys of up to `n` ranges that have about the same number of blocks.
fn start_keys(runs: &[Run], n: usize) -> Vec<Vec<u8>> {
    let blocks = runs.iter().flat_map(|run| &run.0);
    let mut keys: Vec<&[u8]> = blocks.map(|block| &*block.first_key).chain([&[][..]]).collect();
    keys.sort_unstable();
    let mut start_keys: Vec<_> = (0..n).map(|part| keys[part * keys.len() / n].to_vec()).collect();
    start_keys.dedup();
    start_keys
}

/// A key range, and the blocks of each run that may have rows in it.
struct Part<'a> {
    from: &'a [u8],
    to: Option<&'a [u8]>,
    readers: Vec<Reader>,
}

impl<'a> Part<'a> {
    fn of(runs: &[Run], from: &'a [u8], to: Option<&'a [u8]>) -> Part<'a> {
        let reader = |Run(blocks): &Run| {
            let n_below = |key: &[u8]| blocks.partition_point(|block| &*block.first_key < key);
            // Include the last block that starts below `from`, because it may extend into the range.
            let inside = n_below(from).saturating_sub(1)..to.map_or(blocks.len(), n_below);
            Reader::new(&blocks[inside])
        };
        Part { from, to, readers: runs.iter().map(reader).collect() }
    }

    /// Merges the rows in this key range by key and revision, and packs each key's history into leaves.
    fn merge(self) -> Vec<Packed<Slot>> {
        let Part { from, to, readers } = self;
        let positioned = readers.into_iter().filter_map(|mut reader| {
            reader.advance()?;
            while *reader.key < *from {
                reader.advance()?;
            }
            Some(reader)
        });
        let mut rows = Tournament::new(positioned.collect());
        let mut leaves = Packer::<Slot>::default();
        while let Some(Reader { key, row, .. }) = rows.least()
            && to.is_none_or(|to| **key < *to)
        {
            match leaves.last_mut(key) {
                Some(slot) => slot.grow(|history| extend_history(history, *row)),
                None => leaves.push(key, start_history(*row).into()),
            }
            rows.advance();
        }
        leaves.finish()
    }
}

/// Starts a key's history from its oldest row.
fn start_history(row: Row) -> KeyIndex {
    match row.is_tombstone {
        true => KeyIndex::restored_tombstone(row.revision),
        false => KeyIndex::restored(row.revision, row.created, row.version, row.lease),
    }
}

fn extend_history(history: &mut KeyIndex, row: Row) {
    if !row.is_tombstone {
        history.put(row.revision, row.lease);
    } else if history.is_alive() {
        // A second consecutive tombstone is redundant. etcd ignores it too.
        history.tombstone(row.revision);
    }
}
