//! An interval tree of watched ranges, to find the ranges that contain a key without checking every range. Equal ranges
//! share one entry.
//!
//! Ranges are sorted by start in an array that serves as an implicit balanced tree. Each node records the greatest end
//! in its subtree. New ranges go to a short list that is searched linearly, until a rebuild is worthwhile.

use super::watcher::WatcherKey;
use crate::KeyRange;
use std::collections::{BTreeSet, HashMap};

/// The tree is rebuilt when unsorted and unwatched ranges together exceed this number plus a fraction of all ranges.
const UNSORTED_MAX: usize = 32;

/// Watchers by range.
#[derive(Debug, Default)]
pub(super) struct RangeSet {
    watchers: HashMap<KeyRange, BTreeSet<WatcherKey>>,
    sorted: Vec<Node>,
    unsorted: Vec<KeyRange>,
    /// Number of ranges that no longer have watchers.
    n_unwatched: usize,
}

#[derive(Debug)]
struct Node {
    range: KeyRange,
    /// Position of the range with the greatest end in this node's subtree.
    farthest: usize,
}

impl RangeSet {
    pub(super) fn add(&mut self, range: &KeyRange, watcher: WatcherKey) {
        if let Some(watchers) = self.watchers.get_mut(range) {
            // A range without watchers is still in place and can be reused.
            if watchers.is_empty() {
                self.n_unwatched -= 1;
            }
            watchers.insert(watcher);
            return;
        }
        self.watchers.insert(range.clone(), BTreeSet::from([watcher]));
        self.unsorted.push(range.clone());
        self.rebuild_if_needed();
    }

    pub(super) fn remove(&mut self, range: &KeyRange, watcher: WatcherKey) {
        let Some(watchers) = self.watchers.get_mut(range) else { return };
        if watchers.remove(&watcher) && watchers.is_empty() {
            self.n_unwatched += 1;
            self.rebuild_if_needed();
        }
    }

    /// The watchers of exactly this range.
    pub(super) fn watchers_of(&self, range: &KeyRange) -> Option<&BTreeSet<WatcherKey>> {
        self.watchers.get(range)
    }

    /// Calls `found` with the watchers of each range that contains `key`.
    pub(super) fn find(&self, key: &[u8], mut found: impl FnMut(&BTreeSet<WatcherKey>)) {
        let mut visit =
            |range: &KeyRange| self.watchers.get(range).into_iter().for_each(&mut found);
        self.unsorted.iter().filter(|range| range.contains(key)).for_each(&mut visit);
        self.search(0, self.sorted.len(), key, &mut visit);
    }

    /// Searches the subtree of positions `from` to `to`.
    fn search(&self, from: usize, to: usize, key: &[u8], visit: &mut impl FnMut(&KeyRange)) {
        if from == to {
            return;
        }
        let middle = from + (to - from) / 2;
        let node = &self.sorted[middle];
        let all_end_before_key =
            self.sorted[node.farthest].range.end().is_some_and(|end| end.as_ref() <= key);
        if all_end_before_key {
            return;
        }
        self.search(from, middle, key, visit);
        if node.range.start().as_ref() <= key {
            if node.range.contains(key) {
                visit(&node.range);
            }
            self.search(middle + 1, to, key, visit);
        }
    }

    /// Rebuilds the tree if enough has changed since the last rebuild.
    fn rebuild_if_needed(&mut self) {
        let n_changed_max = UNSORTED_MAX + self.sorted.len() / 16;
        if self.unsorted.len() + self.n_unwatched <= n_changed_max {
            return;
        }
        self.watchers.retain(|_, watchers| !watchers.is_empty());
        self.unsorted.clear();
        self.n_unwatched = 0;
        let mut ranges: Vec<KeyRange> = self.watchers.keys().cloned().collect();
        ranges.sort_unstable_by(|a, b| a.start().cmp(b.start()));
        self.sorted = ranges.into_iter().map(|range| Node { range, farthest: 0 }).collect();
        self.update_farthest(0, self.sorted.len());
    }

    /// Computes `farthest` for each node of the subtree at positions `from` to `to`, and returns the value for its
    /// root.
    fn update_farthest(&mut self, from: usize, to: usize) -> Option<usize> {
        if from == to {
            return None;
        }
        let middle = from + (to - from) / 2;
        let below = [self.update_farthest(from, middle), self.update_farthest(middle + 1, to)];
        let farthest = below.into_iter().flatten().fold(middle, |best, candidate| {
            match (self.sorted[best].range.end(), self.sorted[candidate].range.end()) {
                (None, _) => best,
                (_, None) => candidate,
                (Some(a), Some(b)) if a >= b => best,
                (Some(_), Some(_)) => candidate,
            }
        });
        self.sorted[middle].farthest = farthest;
        Some(farthest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(0..4u8, 1..4)
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        (key(), key()).prop_filter_map("an interval, not a single key", |(start, end)| {
            let range = KeyRange::new(Bytes::from(start), Bytes::from(end));
            (!range.is_empty()).then_some(range)
        })
    }

    proptest! {
        /// After any sequence of additions and removals, the set finds the same watchers as a linear search.
        #[test]
        fn lookup_matches_a_linear_search(
            steps in proptest::collection::vec((range(), 0..30u64, any::<bool>()), 1..300),
            probes in proptest::collection::vec(key(), 20),
        ) {
            let mut set = RangeSet::default();
            let mut plain: Vec<(KeyRange, WatcherKey)> = Vec::new();
            for (range, n, is_removal) in steps {
                if is_removal && !plain.is_empty() {
                    let (range, watcher) = plain.swap_remove(n as usize % plain.len());
                    set.remove(&range, watcher);
                } else if !plain.contains(&(range.clone(), WatcherKey::new(n))) {
                    set.add(&range, WatcherKey::new(n));
                    plain.push((range, WatcherKey::new(n)));
                }
                for probe in &probes {
                    let mut found: Vec<WatcherKey> = Vec::new();
                    set.find(probe, |watchers| found.extend(watchers));
                    let containing = plain.iter().filter(|(range, _)| range.contains(probe));
                    let mut expected: Vec<_> = containing.map(|(_, watcher)| *watcher).collect();
                    found.sort_unstable();
                    expected.sort_unstable();
                    prop_assert_eq!(&found, &expected);
                }
            }
        }
    }
}
