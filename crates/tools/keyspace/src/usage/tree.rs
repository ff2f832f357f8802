//! Sums sizes by prefix in bounded memory.
//!
//! When there are too many prefixes, the smallest leaves are merged into their parents. Totals stay exact as long as a
//! merged prefix never appears again, which holds for keys in order. For keys in any other order, a first pass chooses
//! the prefixes, and a second one counts again after [`Tree::restart`].

use std::collections::HashMap;

use super::{Node, Options, Size};

/// A slash after this many bytes of a key does not end a level. Otherwise, the prefixes of one key could take the square
/// of its size.
pub const PREFIX_BYTES_MAX: usize = 1024;

pub(super) struct Tree {
    root: Box<[u8]>,
    depth: usize,
    capacity: usize,
    /// With each prefix, all its ancestors up to the root are present.
    prefixes: HashMap<Box<[u8]>, Slot>,
    /// In the second pass, no prefix is added. A key counts for its nearest known ancestor.
    is_frozen: bool,
}

#[derive(Default)]
struct Slot {
    /// The size of the keys that have this prefix but belong to none of its children.
    own: Size,
    n_children: usize,
}

impl Tree {
    pub fn new(options: &Options) -> Self {
        let root: Box<[u8]> = options.prefix[..].into();
        Self {
            prefixes: HashMap::from([(root.clone(), Slot::default())]),
            root,
            depth: options.depth,
            capacity: options.prefixes_max,
            is_frozen: false,
        }
    }

    /// `key` must start with the root's prefix.
    pub fn add(&mut self, key: &[u8], size: Size) {
        let end = self.level_ends(key).take(self.depth).last().unwrap_or(self.root.len());
        let mut prefix = &key[..end];
        loop {
            match self.prefixes.get_mut(prefix) {
                Some(slot) => return slot.own += size,
                None if self.is_frozen => prefix = self.parent(prefix),
                None => self.insert(prefix),
            }
        }
    }

    /// Resets all sizes and freezes the set of prefixes, for the second pass.
    pub fn restart(&mut self) {
        self.is_frozen = true;
        self.prefixes.values_mut().for_each(|slot| slot.own = Size::default());
    }

    pub fn finish(mut self) -> Node {
        let mut slots: Vec<_> = std::mem::take(&mut self.prefixes).into_iter().collect();
        // Children come before their parents, and the root comes last.
        slots.sort_unstable_by(|(a, _), (b, _)| b.cmp(a));
        let mut finished: Vec<Node> = Vec::new();
        for (prefix, Slot { own: mut size, n_children }) in slots {
            let mut children = finished.split_off(finished.len() - n_children);
            children.reverse();
            children.sort_by_key(|child| std::cmp::Reverse(child.size.total_bytes()));
            children.iter().for_each(|child| size += child.size);
            finished.push(Node { prefix: prefix.into(), size, children });
        }
        finished.pop().expect("the root is never merged")
    }

    /// The lengths of the prefixes of `key` below the root. A leading slash does not end a level.
    fn level_ends<'a>(&self, key: &'a [u8]) -> impl Iterator<Item = usize> + use<'a> {
        let below_root = key.iter().take(PREFIX_BYTES_MAX).enumerate().skip(self.root.len().max(1));
        below_root.filter(|(_, byte)| **byte == b'/').map(|(at, _)| at + 1)
    }

    fn parent<'a>(&self, prefix: &'a [u8]) -> &'a [u8] {
        let end = self.level_ends(&prefix[..prefix.len() - 1]).last();
        &prefix[..end.unwrap_or(self.root.len())]
    }

    fn insert(&mut self, prefix: &[u8]) {
        if self.prefixes.len() > self.capacity {
            // Free a quarter of the capacity, so that merges are rare.
            while self.prefixes.len() > self.capacity * 3 / 4 && self.merge_small_leaves(prefix) {}
        }
        // Add the prefix and its missing ancestors, and count them as a child of the first that exists.
        let mut n_children = 0;
        let mut missing = prefix;
        while !self.prefixes.contains_key(missing) {
            self.prefixes.insert(missing.into(), Slot { own: Size::default(), n_children });
            (missing, n_children) = (self.parent(missing), 1);
        }
        self.slot(missing).n_children += 1;
    }

    /// Merges the smaller half of the leaves, except those that contain `current`. Returns false if there are none.
    fn merge_small_leaves(&mut self, current: &[u8]) -> bool {
        let may_merge =
            |prefix: &[u8], slot: &Slot| slot.n_children == 0 && !current.starts_with(prefix);
        let leaves = self.prefixes.iter().filter(|(prefix, slot)| may_merge(prefix, slot));
        let mut sizes: Vec<u64> = leaves.map(|(_, slot)| slot.own.total_bytes()).collect();
        let Some(last) = sizes.len().checked_sub(1) else { return false };
        let median = *sizes.select_nth_unstable(last / 2).1;
        let is_small = |slot: &Slot| slot.own.total_bytes() <= median;
        let small =
            self.prefixes.extract_if(|prefix, slot| may_merge(prefix, slot) && is_small(slot));
        for (prefix, leaf) in small.collect::<Vec<_>>() {
            let parent = self.slot(self.parent(&prefix));
            parent.own += leaf.own;
            parent.n_children -= 1;
        }
        true
    }

    fn slot(&mut self, prefix: &[u8]) -> &mut Slot {
        self.prefixes.get_mut(prefix).expect("ancestors are present")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(prefix: &'static str, depth: usize, prefixes_max: usize) -> Tree {
        Tree::new(&Options { prefix: prefix.into(), depth, top_keys: 0, prefixes_max })
    }

    /// Checks every node against the keys, and returns the number of nodes.
    fn check(node: &Node, keys: &[(String, u64)]) -> usize {
        let below = keys.iter().filter(|(key, _)| key.as_bytes().starts_with(&node.prefix));
        let expected: u64 = below.map(|(_, bytes)| bytes).sum();
        assert_eq!(node.size.live_bytes, expected, "{}", node.prefix.escape_ascii());
        1 + node.children.iter().map(|child| check(child, keys)).sum::<usize>()
    }

    #[test]
    fn levels_end_at_slashes() {
        let keys = ["/a/b/c/d", "/a/b", "/a/", "/a//x", "/top", "plain/x"];
        let keys = keys.map(|key| (key.to_owned(), 1));
        let mut tree = tree("", 2, 100);
        keys.iter().for_each(|(key, bytes)| tree.add(key.as_bytes(), Size::live(*bytes)));
        let root = tree.finish();
        assert_eq!(check(&root, &keys), 5);
        assert_eq!(root.rest().keys, 1);
        assert_eq!(root.find(b"/a/").map(|node| node.rest().keys), Some(2));
    }

    #[test]
    fn too_many_prefixes_keep_the_totals_exact_and_the_largest_listed() {
        let key =
            |n: u64| (format!("/t/{}/{}/{n}", n % 701, n % 3), 1 + u64::from(n % 701 == 600) * 999);
        let mut keys: Vec<_> = (0..5000).map(key).collect();
        let add = |tree: &mut Tree, keys: &[(String, u64)]| {
            keys.iter().for_each(|(key, bytes)| tree.add(key.as_bytes(), Size::live(*bytes)));
        };
        let (mut unordered, mut ordered) = (tree("/t/", 3, 50), tree("/t/", 3, 50));
        add(&mut unordered, &keys);
        unordered.restart();
        add(&mut unordered, &keys);
        keys.sort();
        add(&mut ordered, &keys);
        for root in [unordered.finish(), ordered.finish()] {
            assert!(check(&root, &keys) <= 53);
            assert_eq!(root.children[0].prefix, b"/t/600/");
        }
    }
}
