//! Replaces loaded rows of the key tree with a newer listing of their range.

use std::collections::BTreeSet;

use quorate_client::prefix_end;

use super::lock::Lock;
use super::tree::{Folder, Node, to_node};
use crate::query::Entry;

/// The children of the folder `prefix` in `from..to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Siblings {
    pub prefix: Vec<u8>,
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl Siblings {
    /// As in etcd, a zero byte means no end.
    fn is_before_end(&self, key: &[u8]) -> bool {
        self.to == [0] || key < &self.to[..]
    }
}

impl Folder {
    /// The ranges of the rows with these IDs, the innermost first. Each reaches to the neighbouring rows, so that it
    /// includes new keys.
    pub(super) fn siblings_of(&self, ids: &BTreeSet<String>) -> Vec<Siblings> {
        let mut ranges = Vec::new();
        for node in &self.nodes {
            if let Node::Folder(folder) = node
                && folder.is_open
            {
                ranges.extend(folder.siblings_of(ids));
            }
        }
        // The keys between two matches do not match.
        if self.has_matches {
            return ranges;
        }
        let is_wanted = |node: &Node| !matches!(node, Node::Gap(_)) && ids.contains(&node.id());
        // Who holds a lock also depends on its keys outside the screen.
        let is_lock = || Lock::among(&self.prefix, &self.nodes).is_some();
        if self.nodes.is_empty() || (self.nodes.iter().any(is_wanted) && is_lock()) {
            ranges.push(self.range(0, self.nodes.len()));
            return ranges;
        }
        let mut start = 0;
        for run in self.nodes.chunk_by(|a, b| is_wanted(a) == is_wanted(b)) {
            if is_wanted(&run[0]) {
                ranges.push(self.range(start, start + run.len()));
            }
            start += run.len();
        }
        ranges
    }

    fn range(&self, start: usize, end: usize) -> Siblings {
        let before = start.checked_sub(1).map(|at| self.nodes[at].end());
        let after = self.nodes.get(end).map(|node| node.start().to_vec());
        Siblings {
            prefix: self.prefix.clone(),
            from: before.unwrap_or_else(|| self.prefix.clone()),
            to: after.unwrap_or_else(|| prefix_end(&self.prefix).to_vec()),
        }
    }

    /// Replaces the rows in `range`. Folders keep their contents. If the listing stopped among rows that are loaded,
    /// those stay, and their range is returned.
    pub(super) fn update(&mut self, range: &Siblings, entries: Vec<Entry>) -> Option<Siblings> {
        let before = self.count();
        let rest = if self.prefix == range.prefix {
            self.replace(range, entries)
        } else {
            let child = self.nodes.iter_mut().find_map(|node| match node {
                Node::Folder(folder) if range.prefix.starts_with(&folder.prefix) => Some(folder),
                Node::Folder(_) | Node::Key(_) | Node::Gap(_) => None,
            });
            child?.update(range, entries)
        };
        if let Some((before, after)) = before.zip(self.count()) {
            self.n_keys = (self.n_keys + after).saturating_sub(before);
        }
        rest
    }

    fn replace(&mut self, range: &Siblings, mut entries: Vec<Entry>) -> Option<Siblings> {
        let start = self.nodes.partition_point(|node| node.start() < &range.from[..]);
        let mut end = self.nodes.partition_point(|node| range.is_before_end(node.start()));
        // Rows may have been evicted since the request.
        let overlaps = |node: &Node| {
            matches!(node, Node::Gap(_)) && (node.end() == [0] || node.end() > range.from)
        };
        if self.nodes[start.saturating_sub(1)..end].iter().any(overlaps) {
            return None;
        }
        let mut rest = None;
        if let Some(Entry::Gap { from, .. }) = entries.last() {
            let reached = self.nodes.partition_point(|node| node.start() < &from[..]);
            // Each listing must pass a loaded row, or a million new keys would all be read.
            if start < reached && reached < end {
                rest = Some(Siblings { from: from.clone(), ..range.clone() });
                end = reached;
                entries.pop();
            }
        }
        let mut old: Vec<Node> = self.nodes.drain(start..end).collect();
        let new = entries.into_iter().map(|entry| {
            let mut node = to_node(entry);
            if let Node::Folder(folder) = &mut node
                && let Some(Node::Folder(known)) =
                    old.iter_mut().find(|known| known.key() == Some(&folder.prefix[..]))
            {
                folder.is_open = known.is_open;
                folder.nodes = std::mem::take(&mut known.nodes);
            }
            node
        });
        self.nodes.splice(start..start, new);
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::KeyRow;

    fn key(name: &str) -> Entry {
        Entry::Key(KeyRow { key: name.into(), ..KeyRow::default() })
    }

    fn gap(from: &str, n_keys: u64) -> Entry {
        Entry::Gap { from: from.into(), to: vec![0], n_keys }
    }

    fn loaded(entries: Vec<Entry>) -> Folder {
        let mut root = Folder::new(Vec::new(), None);
        root.start_read(b"", 1, false);
        root.fill(1, Ok(entries));
        root
    }

    fn ids(root: &Folder) -> Vec<String> {
        root.nodes.iter().map(Node::id).collect()
    }

    /// A slow cluster lists only a part of a range at a time.
    #[test]
    fn a_short_listing_is_continued_but_a_flood_becomes_a_gap() {
        let mut root = loaded(vec![key("a"), key("b"), key("c")]);
        let rest = root.update(&root.range(0, 3), vec![key("a"), key("aa"), gap("ab", 9)]).unwrap();
        assert_eq!(ids(&root), ["key a", "key aa", "key b", "key c"]);
        assert_eq!(root.update(&rest, vec![key("ab"), gap("ac", 8)]), None);
        assert_eq!(ids(&root), ["key a", "key aa", "key ab", "gap ac"]);
        assert_eq!(root.count(), Some(11));
    }

    #[test]
    fn a_listing_of_evicted_rows_is_dropped() {
        let mut root = loaded(vec![key("a"), key("b"), key("c")]);
        let range = root.range(1, 2);
        root.evict_outside(&(2..3));
        root.update(&range, vec![key("b")]);
        assert_eq!(ids(&root), ["gap a", "key c"]);
    }
}
