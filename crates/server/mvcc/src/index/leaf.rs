//! A leaf of the index: the histories of adjacent keys, and a cached count of those that exist.
//!
//! Every page of a list reports how many keys remain in the range. The cache lets it count them with one step for
//! each unchanged leaf, instead of one for each key.

use super::packed::Packed;
use super::slot::Slot;
use std::ops::Range;
use std::sync::OnceLock;

#[derive(Debug, Default)]
pub(super) struct Leaf {
    slots: Packed<Slot>,
    /// Computed by the first reader that needs it, and discarded by [`Leaf::slots_mut`].
    summary: OnceLock<Summary>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Summary {
    /// The main revision of the leaf's newest row. `n_alive` holds from this revision on.
    since: i64,
    n_alive: usize,
}

/// The progress of counting keys.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) n_keys: usize,
    /// The leaves and histories that were visited.
    pub(super) n_visited: usize,
}

impl From<Packed<Slot>> for Leaf {
    fn from(slots: Packed<Slot>) -> Leaf {
        Leaf { slots, summary: OnceLock::new() }
    }
}

impl Leaf {
    pub(super) fn slots(&self) -> &Packed<Slot> {
        &self.slots
    }

    pub(super) fn slots_mut(&mut self) -> &mut Packed<Slot> {
        self.summary.take();
        &mut self.slots
    }

    /// The positions of the keys from `from` (included) to `end` (excluded). `None` means no bound.
    pub(super) fn positions(&self, from: Option<&[u8]>, end: Option<&[u8]>) -> Range<usize> {
        let place = |key: &[u8]| self.slots.find(key).unwrap_or_else(|place| place);
        from.map_or(0, place)..end.map_or(self.slots.len(), place)
    }

    /// Counts the keys at `positions` that existed at main revision `at`.
    pub(super) fn count(&self, positions: Range<usize>, at: i64, tally: &mut Tally) {
        tally.n_visited += 1;
        if positions.len() == self.slots.len() {
            let summary = self.summary.get_or_init(|| {
                tally.n_visited += self.slots.len();
                self.summarize()
            });
            if summary.since <= at {
                tally.n_keys += summary.n_alive;
                return;
            }
        }
        tally.n_visited += positions.len();
        let existed = |position: &usize| self.slots.item(*position).history().row_at(at).is_some();
        tally.n_keys += positions.filter(existed).count();
    }

    fn summarize(&self) -> Summary {
        let mut summary = Summary::default();
        for position in 0..self.slots.len() {
            let newest = self.slots.item(position).history().newest_row();
            summary.since = summary.since.max(newest.revision().main);
            summary.n_alive += usize::from(!newest.is_tombstone());
        }
        summary
    }
}
