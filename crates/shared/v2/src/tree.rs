//! All keys as of one index, in a persistent map. Copies are cheap and immutable, so readers and the writer never block
//! each other.

use crate::error::{Code, V2Error};
use crate::{Node, Path};
use rpds::RedBlackTreeMapSync;

/// The index of a new store. It matches etcd, where a new member has already written its name and version to the v2
/// store. The first user key therefore gets index 4, as the v2 tutorials show.
pub(crate) const FIRST_INDEX: u64 = 3;

#[derive(Clone, Debug)]
pub struct Tree {
    nodes: RedBlackTreeMapSync<Path, Node>,
    index: u64,
}

/// The result of reading a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// The key itself.
    pub node: Node,
    /// Its descendants, with each directory directly before its contents.
    pub below: Vec<(Path, Node)>,
    pub index: u64,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree { nodes: RedBlackTreeMapSync::default(), index: FIRST_INDEX }
    }
}

impl Tree {
    /// Index of the last change.
    pub fn index(&self) -> u64 {
        self.index
    }

    pub(crate) fn set_index(&mut self, index: u64) {
        self.index = index;
    }

    /// Number of keys and directories.
    pub fn len(&self) -> usize {
        self.nodes.size()
    }

    /// Whether the tree has only the root.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// All keys and directories in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &Node)> {
        self.nodes.iter()
    }

    pub fn is_directory(&self, path: &Path) -> bool {
        path.is_root() || self.get(path).is_some_and(|node| node.is_directory)
    }

    pub(crate) fn get(&self, path: &Path) -> Option<&Node> {
        self.nodes.get(path)
    }

    pub(crate) fn insert(&mut self, path: Path, node: Node) {
        self.nodes.insert_mut(path, node);
    }

    pub(crate) fn remove(&mut self, path: &Path) {
        self.nodes.remove_mut(path);
    }

    pub(crate) fn refusal(&self, code: Code, cause: &Path) -> V2Error {
        V2Error { code, cause: cause.bytes().clone(), index: self.index }
    }

    /// Looks up a key that must exist.
    ///
    /// # Errors
    /// The key does not exist. The error names the first path component that is missing or is not a directory.
    pub(crate) fn find(&self, path: &Path) -> Result<Node, V2Error> {
        if let Some(node) = self.nodes.get(path) {
            return Ok(node.clone());
        }
        if path.is_root() {
            return Ok(Node { is_directory: true, ..Node::default() });
        }
        self.check_directories(path)?;
        let is_missing = |part: &Path| !part.is_root() && self.nodes.get(part).is_none();
        let missing = path.lineage().find(is_missing).unwrap_or_default();
        Err(self.refusal(Code::KeyNotFound, &missing))
    }

    /// Checks that no ancestor of `path` is a file.
    pub(crate) fn check_directories(&self, path: &Path) -> Result<(), V2Error> {
        let is_file = |above: &Path| {
            let node = self.nodes.get(above);
            above != path && node.is_some_and(|node| !node.is_directory)
        };
        match path.lineage().find(is_file) {
            Some(file) => Err(self.refusal(Code::NotADirectory, &file)),
            None => Ok(()),
        }
    }

    /// All descendants of a directory.
    pub(crate) fn below(&self, directory: &Path) -> impl Iterator<Item = (&Path, &Node)> {
        let directory = directory.clone();
        let from_here = self.nodes.range(directory.first_below()..);
        from_here.take_while(move |(path, _)| path.is_below(&directory))
    }

    /// Reads a key with its children, or with all descendants if `is_recursive`. Hidden keys are omitted.
    ///
    /// # Errors
    /// There is no such key.
    pub fn list(&self, path: &Path, is_recursive: bool) -> Result<Listing, V2Error> {
        let mut node = self.find(path)?;
        node.path = path.bytes().clone();
        let mut below = Vec::new();
        // To skip a directory's contents, the scan restarts after them.
        let mut next = node.is_directory.then(|| path.first_below());
        while let Some(from) = next.take() {
            for (at, node) in self.nodes.range(from..).take_while(|(at, _)| at.is_below(path)) {
                let is_hidden = at.is_hidden_in(&at.parent().unwrap_or_default());
                if !is_hidden {
                    below.push((at.clone(), node.clone()));
                }
                if node.is_directory && (is_hidden || !is_recursive) {
                    next = Some(at.after_below());
                    break;
                }
            }
        }
        Ok(Listing { node, below, index: self.index })
    }
}
