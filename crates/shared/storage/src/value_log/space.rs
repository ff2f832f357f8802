//! Decides which blocks of the value file may be written, and which are worth evacuating (copying their live values
//! elsewhere, so that the block becomes free). `head`, the block being filled, is never chosen. Does no I/O.
//!
//! ```text
//!  free ──allocate──► in use ──no index leaf refers to it──► retired ──no view or restart can need it──► free
//! ```

use super::extent::{BLOCK_BYTES, Block};
use super::index::{Difference, Index};
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

/// A block with more live bytes is not evacuated, so at most one byte is copied per byte gained. The file grows only
/// while all its blocks are fuller than this or held by a view, so it stays below twice the peak size of their values.
const EVACUATED_BYTES_MAX: u32 = BLOCK_BYTES as u32 / 2;

#[derive(Debug)]
pub(super) struct Space {
    /// The bytes that the index refers to in each block; `None` for a block that is retired or free.
    live: Vec<Option<u32>>,
    free: BTreeSet<Block>,
    /// Oldest first. It has at most one entry for each block and one for each view.
    retired: VecDeque<Retired>,
}

/// A superseded index, and the blocks that it was the last to refer to.
#[derive(Debug)]
struct Retired {
    index: Weak<Index>,
    blocks: Vec<Block>,
}

impl Retired {
    fn has_readers(&self) -> bool {
        self.index.upgrade().is_some()
    }
}

impl Space {
    /// The space of a file of `file_len` bytes that contains all extents of `index`.
    pub(super) fn new(index: &Index, file_len: u64) -> Space {
        let live = vec![Some(0); file_len.div_ceil(BLOCK_BYTES) as usize];
        let mut space = Space { live, free: BTreeSet::new(), retired: VecDeque::new() };
        space.account(&index.diff(&Index::default()));
        space.free = space.take_empty(None).into_iter().collect();
        space
    }

    /// Takes the first free block, or else a new one at the end of the file.
    pub(super) fn allocate(&mut self) -> Block {
        let block = self.free.pop_first().unwrap_or_else(|| {
            self.live.push(None);
            self.live.len() - 1
        });
        self.live[block] = Some(0);
        block
    }

    /// Updates the live bytes of all blocks after a change of the index.
    pub(super) fn account(&mut self, difference: &Difference<'_>) {
        for (block, bytes) in difference.added.iter().flat_map(|leaf| leaf.usage()) {
            *self.live_bytes(*block) += bytes;
        }
        for (block, bytes) in difference.removed.iter().flat_map(|leaf| leaf.usage()) {
            *self.live_bytes(*block) -= bytes;
        }
    }

    fn live_bytes(&mut self, block: Block) -> &mut u32 {
        self.live[block].as_mut().expect("the index refers only to blocks in use")
    }

    /// Selects the blocks to evacuate, emptiest first, so that `wanted` bytes become available without growing the file.
    pub(super) fn victims(&self, wanted: u64, head: Option<Block>) -> BTreeSet<Block> {
        let n_unused = self.live.iter().filter(|live| live.is_none()).count();
        let mut available = n_unused as u64 * BLOCK_BYTES;
        let mut victims = BTreeSet::new();
        if available >= wanted {
            return victims;
        }
        let in_use = self.live.iter().enumerate().filter(|(block, _)| Some(*block) != head);
        let mut candidates: Vec<(u32, Block)> = in_use
            .filter_map(|(block, live)| Some(((*live)?, block)))
            .filter(|(live, _)| *live <= EVACUATED_BYTES_MAX)
            .collect();
        candidates.sort_unstable();
        for (live, block) in candidates {
            if available >= wanted {
                break;
            }
            available += BLOCK_BYTES - u64::from(live);
            victims.insert(block);
        }
        victims
    }

    /// Retires the blocks that have become empty since `superseded` was the current index.
    pub(super) fn retire(&mut self, superseded: &Arc<Index>, head: Option<Block>) {
        let blocks = self.take_empty(head);
        self.retired.retain(|retired| !retired.blocks.is_empty() || retired.has_readers());
        self.retired.push_back(Retired { index: Arc::downgrade(superseded), blocks });
    }

    /// Frees the retired blocks that no view can read. Call it only while the current index is durable, because a
    /// restart would otherwise return to an index that needs them.
    pub(super) fn reclaim(&mut self) {
        // A view keeps the blocks of all later entries too: its index may refer to any of them.
        while let Some(retired) = self.retired.pop_front_if(|retired| !retired.has_readers()) {
            self.free.extend(retired.blocks);
        }
    }

    fn take_empty(&mut self, head: Option<Block>) -> Vec<Block> {
        let blocks = self.live.iter_mut().enumerate().filter(|(block, _)| Some(*block) != head);
        blocks.filter_map(|(block, live)| live.take_if(|live| *live == 0).map(|_| block)).collect()
    }
}
