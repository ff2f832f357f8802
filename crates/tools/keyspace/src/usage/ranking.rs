//! Keeps the items with the highest scores from a stream.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

pub(super) struct Ranking<T> {
    capacity: usize,
    /// The lowest score is on top.
    heap: BinaryHeap<(Reverse<u64>, T)>,
}

impl<T: Ord> Ranking<T> {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, heap: BinaryHeap::new() }
    }

    /// Calls `item` only if the score enters the ranking.
    pub fn offer(&mut self, score: u64, item: impl FnOnce() -> T) {
        if self.heap.len() == self.capacity {
            if self.heap.peek().is_none_or(|(Reverse(lowest), _)| score <= *lowest) {
                return;
            }
            self.heap.pop();
        }
        self.heap.push((Reverse(score), item()));
    }

    /// The scores and items, highest first.
    pub fn into_sorted(self) -> impl Iterator<Item = (u64, T)> {
        self.heap.into_sorted_vec().into_iter().map(|(Reverse(score), item)| (score, item))
    }
}
