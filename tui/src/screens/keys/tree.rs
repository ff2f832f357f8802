//! The partially loaded key tree. Unread ranges are gaps with a key count. Visible gaps are loaded next, and distant
//! rows turn back into gaps, so memory stays bounded however far the operator scrolls.

use std::ops::Range;

use quorate_client::prefix_end;

use super::lock::{Lock, LockRole};
use crate::past::KeySelection;
use crate::query::{Entry, KeyRow, Query};

#[derive(Debug)]
pub enum Node {
    /// Keys with a common prefix.
    Folder(Folder),
    Key(KeyRow),
    Gap(Gap),
}

/// The unread keys in `from..to`.
#[derive(Debug)]
pub struct Gap {
    from: Vec<u8>,
    to: Vec<u8>,
    /// Unknown until the first reply.
    pub n_keys: Option<u64>,
    /// The query in flight.
    query_id: Option<u64>,
    /// Whether that query reads from the end of the gap.
    is_from_end: bool,
    /// Why it could not be read.
    pub error: Option<String>,
}

#[derive(Debug, Default)]
pub struct Folder {
    pub prefix: Vec<u8>,
    pub n_keys: u64,
    pub is_open: bool,
    pub(super) nodes: Vec<Node>,
    /// Its nodes are the matches of a search, which reading a gap could not bring back.
    pub(super) has_matches: bool,
}

/// One row of the expanded tree: a node that is not inside a collapsed folder.
#[derive(Debug, Clone, Copy)]
pub struct TreeRow<'a> {
    pub depth: usize,
    /// The parent's prefix.
    pub parent: &'a [u8],
    pub node: &'a Node,
    pub lock_role: Option<LockRole>,
}

impl Folder {
    /// A folder with nothing loaded yet.
    pub fn new(prefix: Vec<u8>, n_keys: Option<u64>) -> Self {
        let gap = Gap::new(prefix.clone(), prefix_end(&prefix).to_vec(), n_keys);
        let nodes = vec![Node::Gap(gap)];
        Self { prefix, n_keys: n_keys.unwrap_or(0), is_open: false, nodes, has_matches: false }
    }

    /// A folder for the matches of a search.
    pub fn for_matches(prefix: Vec<u8>) -> Self {
        Self { nodes: Vec::new(), has_matches: true, ..Self::new(prefix, None) }
    }

    /// Takes all matches so far. Those that it already has stay expanded.
    pub fn set_matches(&mut self, matches: &[Entry]) {
        for (at, entry) in matches.iter().enumerate() {
            match (self.nodes.get_mut(at), entry) {
                (Some(Node::Folder(folder)), Entry::Folder { n_keys, .. }) => {
                    folder.n_keys = *n_keys
                }
                (Some(_), _) => {}
                (None, _) => self.nodes.push(to_node(entry.clone())),
            }
        }
    }

    /// The number of keys, or `None` if some gap has not been counted.
    pub fn count(&self) -> Option<u64> {
        let counts = self.nodes.iter().map(|node| match node {
            Node::Folder(folder) => Some(folder.n_keys),
            Node::Key(_) => Some(1),
            Node::Gap(gap) => gap.n_keys,
        });
        counts.sum()
    }

    /// Whether it has been read and has no keys.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The rows of the expanded tree.
    pub fn rows(&self) -> Vec<TreeRow<'_>> {
        let mut rows = Vec::new();
        self.push_rows(0, &mut rows);
        rows
    }

    fn push_rows<'a>(&'a self, depth: usize, rows: &mut Vec<TreeRow<'a>>) {
        // The matches of a search may be only a part of a lock's queue.
        let lock = Lock::among(&self.prefix, &self.nodes).filter(|_| !self.has_matches);
        for node in &self.nodes {
            let lock_role = lock.and_then(|lock| lock.role_of(node));
            rows.push(TreeRow { depth, parent: &self.prefix, node, lock_role });
            if let Node::Folder(folder) = node
                && folder.is_open
            {
                folder.push_rows(depth + 1, rows);
            }
        }
    }

    /// Finds the descendant folder with this prefix.
    pub fn find(&mut self, prefix: &[u8]) -> Option<&mut Folder> {
        let child = self.nodes.iter_mut().find_map(|node| match node {
            Node::Folder(folder) if prefix.starts_with(&folder.prefix) => Some(folder),
            Node::Folder(_) | Node::Key(_) | Node::Gap(_) => None,
        })?;
        if child.prefix == prefix { Some(child) } else { child.find(prefix) }
    }

    /// The first gap that matches, and its parent's prefix.
    fn find_gap(&mut self, is_match: &dyn Fn(&Gap) -> bool) -> Option<(&[u8], &mut Gap)> {
        let at = self.nodes.iter().position(|node| match node {
            Node::Gap(gap) => is_match(gap),
            Node::Folder(folder) => folder.has_gap(is_match),
            Node::Key(_) => false,
        })?;
        match &mut self.nodes[at] {
            Node::Gap(gap) => Some((&self.prefix, gap)),
            Node::Folder(folder) => folder.find_gap(is_match),
            Node::Key(_) => None,
        }
    }

    /// Whether any range could not be read.
    pub fn has_error(&self) -> bool {
        self.has_gap(&|gap| gap.error.is_some())
    }

    /// Whether any range is being read.
    pub fn is_loading(&self) -> bool {
        self.has_gap(&|gap| gap.query_id.is_some())
    }

    /// Gives up the reads in flight, so that their gaps can be read again, and returns their query IDs.
    pub fn abandon_reads(&mut self) -> Vec<u64> {
        let next = || self.find_gap(&|gap| gap.query_id.is_some())?.1.query_id.take();
        std::iter::from_fn(next).collect()
    }

    fn has_gap(&self, is_match: &dyn Fn(&Gap) -> bool) -> bool {
        self.nodes.iter().any(|node| match node {
            Node::Gap(gap) => is_match(gap),
            Node::Folder(folder) => folder.has_gap(is_match),
            Node::Key(_) => false,
        })
    }

    /// Assigns the query ID to the gap at `from` and returns its query, unless the gap is already being read.
    pub fn start_read(&mut self, from: &[u8], query_id: u64, is_from_end: bool) -> Option<Query> {
        let is_match =
            |gap: &Gap| gap.from == from && gap.query_id.is_none() && gap.error.is_none();
        let (prefix, gap) = self.find_gap(&is_match)?;
        (gap.query_id, gap.is_from_end) = (Some(query_id), is_from_end);
        let (from, to) = (gap.from.clone(), gap.to.clone());
        Some(Query::Folder { prefix: prefix.to_vec(), from, to, is_from_end })
    }

    /// The row ID of this query's gap, if the query reads the gap from its end.
    pub fn gap_read_backward(&mut self, query_id: u64) -> Option<String> {
        let (_, gap) = self.find_gap(&|gap| gap.query_id == Some(query_id) && gap.is_from_end)?;
        Some(gap.id())
    }

    /// The number of nodes in memory, visible or not.
    pub fn n_nodes(&self) -> usize {
        let inside = |node: &Node| match node {
            Node::Folder(folder) => folder.n_nodes(),
            Node::Key(_) | Node::Gap(_) => 0,
        };
        self.nodes.len() + self.nodes.iter().map(inside).sum::<usize>()
    }

    /// Turns everything outside these rows, and the contents of collapsed folders, back into gaps.
    pub fn evict_outside(&mut self, kept: &Range<usize>) {
        self.evict(&mut 0, kept);
    }

    /// `next_row` counts the rows of the expanded tree during the walk. Adjacent gaps are merged, unless one is being
    /// read or has an error.
    fn evict(&mut self, next_row: &mut usize, kept: &Range<usize>) {
        let mut nodes: Vec<Node> = Vec::new();
        for mut node in std::mem::take(&mut self.nodes) {
            let first_row = *next_row;
            *next_row += 1;
            if let Node::Folder(folder) = &mut node {
                if folder.is_open {
                    folder.evict(next_row, kept);
                } else {
                    *folder = Self::new(std::mem::take(&mut folder.prefix), Some(folder.n_keys));
                }
            }
            let is_far = *next_row <= kept.start || first_row >= kept.end;
            match (node.as_gap().filter(|_| is_far && !self.has_matches), nodes.last_mut()) {
                (Some(gap), Some(Node::Gap(before))) if before.is_idle() => {
                    before.to = gap.to;
                    before.n_keys = before.n_keys.zip(gap.n_keys).map(|(a, b)| a + b);
                }
                (Some(gap), _) => nodes.push(Node::Gap(gap)),
                (None, _) => nodes.push(node),
            }
        }
        self.nodes = nodes;
    }

    /// Replaces a gap with its reply. Returns `false` if no gap is waiting for this query.
    pub fn fill(&mut self, query_id: u64, reply: Result<Vec<Entry>, String>) -> bool {
        let is_match =
            |node: &Node| matches!(node, Node::Gap(gap) if gap.query_id == Some(query_id));
        if let Some(at) = self.nodes.iter().position(is_match) {
            match reply {
                Ok(entries) => {
                    self.nodes.splice(at..=at, entries.into_iter().map(to_node));
                }
                Err(error) => {
                    if let Node::Gap(gap) = &mut self.nodes[at] {
                        (gap.query_id, gap.error) = (None, Some(error));
                    }
                }
            }
            return true;
        }

        for node in &mut self.nodes {
            if let Node::Folder(folder) = node
                && folder.has_gap(&|gap| gap.query_id == Some(query_id))
            {
                return folder.fill(query_id, reply);
            }
        }
        false
    }
}

impl Node {
    /// A stable ID for the selection.
    pub fn id(&self) -> String {
        match self {
            Self::Folder(folder) => format!("folder {}", folder.prefix.escape_ascii()),
            Self::Key(row) => format!("key {}", row.key.escape_ascii()),
            Self::Gap(gap) => gap.id(),
        }
    }

    /// The start of the range that it stands for.
    pub fn start(&self) -> &[u8] {
        match self {
            Self::Folder(folder) => &folder.prefix,
            Self::Key(row) => &row.key,
            Self::Gap(gap) => &gap.from,
        }
    }

    /// The exclusive end of that range.
    pub fn end(&self) -> Vec<u8> {
        match self {
            Self::Folder(folder) => prefix_end(&folder.prefix).to_vec(),
            Self::Key(row) => [&row.key[..], &[0]].concat(),
            Self::Gap(gap) => gap.to.clone(),
        }
    }

    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Folder(folder) => Some(&folder.prefix),
            Self::Key(row) => Some(&row.key),
            Self::Gap(_) => None,
        }
    }

    pub fn selection(&self) -> Option<KeySelection> {
        match self {
            Self::Folder(folder) => Some(KeySelection::prefix(folder.prefix.clone())),
            Self::Key(row) => Some(KeySelection::key(row.key.clone())),
            Self::Gap(_) => None,
        }
    }

    /// The gap that would replace this node. `None` if the node is expanded or being read.
    fn as_gap(&self) -> Option<Gap> {
        match self {
            Self::Key(row) => Some(Gap::new(row.key.clone(), self.end(), Some(1))),
            Self::Folder(folder) if folder.is_open => None,
            Self::Folder(Folder { prefix, n_keys, .. }) => {
                Some(Gap::new(prefix.clone(), prefix_end(prefix).to_vec(), Some(*n_keys)))
            }
            Self::Gap(gap) if gap.is_idle() => {
                Some(Gap::new(gap.from.clone(), gap.to.clone(), gap.n_keys))
            }
            Self::Gap(_) => None,
        }
    }
}

impl Gap {
    fn new(from: Vec<u8>, to: Vec<u8>, n_keys: Option<u64>) -> Self {
        Self { from, to, n_keys, query_id: None, is_from_end: false, error: None }
    }

    fn id(&self) -> String {
        format!("gap {}", self.from.escape_ascii())
    }

    /// Whether it has neither a query in flight nor an error.
    fn is_idle(&self) -> bool {
        self.query_id.is_none() && self.error.is_none()
    }

    pub fn from(&self) -> &[u8] {
        &self.from
    }
}

pub(super) fn to_node(entry: Entry) -> Node {
    match entry {
        Entry::Folder { prefix, n_keys } => Node::Folder(Folder::new(prefix, Some(n_keys))),
        Entry::Key(row) => Node::Key(row),
        Entry::Gap { from, to, n_keys } => Node::Gap(Gap::new(from, to, Some(n_keys))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Entry {
        Entry::Key(KeyRow { key: name.into(), ..KeyRow::default() })
    }

    /// A reply replaces its gap, at any depth, and the counts stay exact.
    #[test]
    fn gaps_are_filled() {
        let mut root = Folder::new(Vec::new(), None);
        assert_eq!(root.count(), None);
        assert!(root.start_read(b"", 1, false).is_some());
        assert!(root.start_read(b"", 2, false).is_none(), "it is being read");
        let folder = Entry::Folder { prefix: b"/a/".to_vec(), n_keys: 3 };
        let gap = Entry::Gap { from: b"/c".to_vec(), to: vec![0], n_keys: 5 };
        assert!(root.fill(1, Ok(vec![folder, key("/b"), gap])));
        assert_eq!(root.count(), Some(9));
        root.find(b"/a/").unwrap().is_open = true;
        assert!(root.start_read(b"/a/", 3, false).is_some());
        assert!(root.fill(3, Ok(vec![key("/a/1"), key("/a/2"), key("/a/3")])));
        assert_eq!(root.rows().len(), 6);
        assert_eq!(root.count(), Some(9));
        assert!(!root.fill(3, Ok(vec![])), "the ticket is no longer pending");
    }

    /// Distant nodes become gaps that cover the same keys. Expanded, visible and loading nodes stay.
    #[test]
    fn distant_rows_are_evicted() {
        let mut root = Folder::new(Vec::new(), None);
        root.start_read(b"", 1, false);
        let folder = |name: &str, n_keys| Entry::Folder { prefix: name.into(), n_keys };
        let gap = Entry::Gap { from: b"/c/9".to_vec(), to: vec![0], n_keys: 5 };
        root.fill(1, Ok(vec![folder("/a/", 9), folder("/b/", 3), key("/c"), key("/c/8"), gap]));
        root.find(b"/b/").unwrap().is_open = true;
        root.start_read(b"/b/", 2, false);
        root.fill(2, Ok(vec![key("/b/1"), key("/b/2"), key("/b/3")]));
        assert_eq!((root.rows().len(), root.n_nodes()), (8, 9));
        root.evict_outside(&(3..4));
        let ids: Vec<String> = root.rows().iter().map(|row| row.node.id()).collect();
        assert_eq!(ids, ["gap /a/", "folder /b/", "gap /b/1", "key /b/2", "gap /b/3", "gap /c"]);
        assert_eq!(root.count(), Some(19));
        let (from, to) = (b"/c".into(), vec![0]);
        let query = Query::Folder { prefix: vec![], from, to, is_from_end: true };
        assert_eq!(root.start_read(b"/c", 3, true), Some(query));
        assert_eq!(root.gap_read_backward(3).as_deref(), Some("gap /c"));
        root.evict_outside(&(0..1));
        assert!(root.fill(3, Ok(vec![key("/c")])), "what is being read stays");
    }
}
