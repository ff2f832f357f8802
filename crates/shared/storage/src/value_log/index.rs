//! The index of the value log as of one commit: an immutable, sorted list of leaves.
//!
//! A commit derives a new index that shares every unchanged leaf with the old one. Each leaf is stored as one row of
//! the engine, under its first key.

use super::extent::{Block, Extent};
use super::leaf::{Leaf, LeafBuilder, Row};
use crate::engine::EngineView;
use crate::{EngineError, Keyspace};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Keys whose records are loaded into the CPU cache together.
const PREFETCH_KEYS: usize = 64;

/// A key and the extents of its new value. No extents means that the row is deleted.
pub(super) type Edit<'a> = (&'a [u8], &'a [Extent]);

#[derive(Debug, Default)]
pub(super) struct Index {
    leaves: Vec<Arc<Leaf>>,
    /// The [`rank`] of each leaf's first key. Searching these avoids a cache miss at every step.
    ranks: Vec<u64>,
}

/// The leaves that are in only one of two indexes, in key order.
#[derive(Debug, Default)]
pub(super) struct Difference<'a> {
    pub(super) removed: Vec<&'a Leaf>,
    pub(super) added: Vec<&'a Leaf>,
}

impl Index {
    fn new(leaves: Vec<Arc<Leaf>>) -> Index {
        Index { ranks: leaves.iter().map(|leaf| rank(leaf.first_key())).collect(), leaves }
    }

    /// Reads the stored leaves.
    pub(super) fn load(tables: &dyn EngineView) -> Result<Index, EngineError> {
        let (mut leaves, mut is_intact) = (Vec::new(), true);
        tables.scan(Keyspace::Key, &[], None, &mut |key, value| {
            match Leaf::decode(Bytes::copy_from_slice(value)) {
                Some(leaf) if leaf.first_key() == key => leaves.push(Arc::new(leaf)),
                _ => is_intact = false,
            }
            if is_intact { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if !is_intact {
            return Err(EngineError::Corrupt("the value index has a wrong checksum".to_owned()));
        }
        Ok(Index::new(leaves))
    }

    pub(super) fn leaves(&self) -> impl Iterator<Item = &Leaf> {
        self.leaves.iter().map(Arc::as_ref)
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<Row<'_>> {
        let (leaf, guess) = self.locate(key)?;
        leaf.find(key, guess)
    }

    /// The result of [`Index::find`] for each key.
    pub(super) fn find_many(&self, keys: &[&[u8]]) -> impl Iterator<Item = Option<Row<'_>>> {
        keys.chunks(PREFETCH_KEYS).flat_map(|keys| {
            let places: Vec<_> = keys.iter().map(|key| self.locate(key)).collect();
            places.iter().flatten().for_each(|(leaf, guess)| leaf.prefetch(*guess));
            let find = |(key, place): (&&[u8], Option<(_, _)>)| {
                place.and_then(|(leaf, guess)| Leaf::find(leaf, key, guess))
            };
            keys.iter().zip(places).map(find)
        })
    }

    /// The only leaf that could hold `key`, and a guess at the key's place in it, from 0 (first) to 1 (last).
    fn locate(&self, key: &[u8]) -> Option<(&Leaf, f32)> {
        let position = self.position_of(key);
        let leaf = self.leaves.get(position)?;
        // Revisions are spread about evenly, so the key's place between this leaf and the next predicts its record.
        let (first, next) = (self.ranks[position], self.ranks.get(position + 1));
        let fraction =
            |next: &u64| rank(key).saturating_sub(first) as f32 / (next - first).max(1) as f32;
        Some((leaf, next.map_or(1.0, fraction)))
    }

    /// The rows from `from` (included) to `to` (excluded; `None` means the end).
    pub(super) fn range(&self, from: &[u8], to: Option<&[u8]>) -> impl Iterator<Item = Row<'_>> {
        let rows = self.leaves[self.position_of(from)..].iter().flat_map(|leaf| leaf.rows());
        rows.skip_while(move |row| row.compare(from).is_lt())
            .take_while(move |row| to.is_none_or(|to| row.compare(to).is_lt()))
    }

    /// The position of the only leaf that could hold `key`.
    fn position_of(&self, key: &[u8]) -> usize {
        let rank = rank(key);
        let start = self.ranks.partition_point(|other| *other < rank);
        if self.ranks.get(start) != Some(&rank) {
            return start.saturating_sub(1);
        }
        let ties = &self.leaves[start..self.ranks.partition_point(|other| *other <= rank)];
        (start + ties.partition_point(|leaf| leaf.first_key() <= key)).saturating_sub(1)
    }

    /// This index with `edits` applied, which must be sorted by key.
    pub(super) fn edited(&self, mut edits: &[Edit<'_>]) -> Index {
        let mut leaves = Vec::with_capacity(self.leaves.len() + 1);
        let mut builder = LeafBuilder::default();
        let positions: Vec<usize> = edits.iter().map(|(key, _)| self.position_of(key)).collect();
        let mut positions = positions.into_iter().peekable();
        for (position, leaf) in self.leaves.iter().enumerate() {
            let n_leaf_edits = std::iter::from_fn(|| positions.next_if_eq(&position)).count();
            let leaf_edits;
            (leaf_edits, edits) = edits.split_at(n_leaf_edits);
            // An underfull leaf absorbs its successor, so that deletes do not leave many tiny leaves behind.
            if leaf_edits.is_empty() && !builder.is_underfull() {
                builder.drain_into(&mut leaves);
                leaves.push(leaf.clone());
            } else {
                merge(leaf.rows(), leaf_edits, &mut builder);
            }
        }
        merge(std::iter::empty(), edits, &mut builder);
        builder.drain_into(&mut leaves);
        Index::new(leaves)
    }

    /// This index with every extent in `blocks` replaced by the result of `relocate`.
    pub(super) fn relocated(
        &self,
        blocks: &BTreeSet<Block>,
        mut relocate: impl FnMut(Extent) -> Result<Extent, EngineError>,
    ) -> Result<Index, EngineError> {
        let mut leaves = self.leaves.clone();
        for leaf in &mut leaves {
            if leaf.usage().iter().any(|(block, _)| blocks.contains(block)) {
                *leaf = Arc::new(leaf.map_extents(|extent| {
                    let must_move = extent.len > 0 && blocks.contains(&extent.block());
                    if must_move { relocate(extent) } else { Ok(extent) }
                })?);
            }
        }
        Ok(Index::new(leaves))
    }

    /// How this index differs from `old`, from which it was derived.
    pub(super) fn diff<'a>(&'a self, old: &'a Index) -> Difference<'a> {
        let mut difference = Difference::default();
        let mut old = old.leaves.iter().peekable();
        for leaf in &self.leaves {
            let is_replaced =
                |old: &&Arc<Leaf>| !Arc::ptr_eq(old, leaf) && old.first_key() <= leaf.first_key();
            while let Some(replaced) = old.next_if(is_replaced) {
                difference.removed.push(replaced);
            }
            if old.next_if(|old| Arc::ptr_eq(old, leaf)).is_none() {
                difference.added.push(leaf);
            }
        }
        difference.removed.extend(old.map(Arc::as_ref));
        difference
    }
}

/// The first eight bytes of a key as a number with the same order. For a revision key, that is the main revision.
fn rank(key: &[u8]) -> u64 {
    let byte = |position| key.get(position).copied().unwrap_or(0);
    u64::from_be_bytes(key.first_chunk().copied().unwrap_or_else(|| std::array::from_fn(byte)))
}

/// Pushes `rows` and `edits` in key order. An edit replaces the row with the same key.
fn merge<'a>(rows: impl Iterator<Item = Row<'a>>, edits: &[Edit<'_>], builder: &mut LeafBuilder) {
    let mut rows = rows.peekable();
    for (key, extents) in edits {
        while let Some(row) = rows.next_if(|row| row.compare(key).is_lt()) {
            builder.push_row(&row);
        }
        rows.next_if(|row| row.compare(key).is_eq());
        builder.push(key, extents);
    }
    rows.for_each(|row| builder.push_row(&row));
}
