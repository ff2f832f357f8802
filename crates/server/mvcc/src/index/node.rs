//! The index's B-tree. In a branch, each child's separator key is at or below all of that child's keys, and above all
//! keys of the preceding children.

use super::key_index::KeyIndex;
use super::leaf::{Leaf, Tally};
use super::packed::{Key, Packed, Packer};
use super::slot::Slot;
use std::ops::ControlFlow;

#[derive(Debug)]
pub(super) enum Node {
    Leaf(Leaf),
    Branch(Packed<Node>),
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(Leaf::default())
    }
}

impl Node {
    /// Builds a tree over sorted, non-empty leaves.
    pub(super) fn from_leaves(leaves: Vec<Packed<Slot>>) -> Node {
        let mut level: Vec<_> = leaves.into_iter().map(Leaf::from).map(Node::Leaf).collect();
        while level.len() > 1 {
            let mut branches = Packer::default();
            for (position, child) in level.into_iter().enumerate() {
                // The first child also receives future keys that sort before all others.
                let separator = if position == 0 { Vec::new() } else { child.separator() };
                branches.push(&separator, child);
            }
            level = branches.finish().into_iter().map(Node::Branch).collect();
        }
        level.pop().unwrap_or_default()
    }

    /// The leaf that `key` belongs in, and the separator key of the next leaf.
    pub(super) fn leaf(&self, key: &[u8]) -> (&Leaf, Option<Key<'_>>) {
        let (mut node, mut next) = (self, None);
        loop {
            match node {
                Node::Leaf(leaf) => return (leaf, next),
                Node::Branch(children) => {
                    let position = child_of(children, key);
                    if position + 1 < children.len() {
                        next = Some(children.key(position + 1));
                    }
                    node = children.item(position);
                }
            }
        }
    }

    pub(super) fn read<R>(&self, key: &[u8], read: impl FnOnce(&KeyIndex) -> R) -> Option<R> {
        let slots = self.leaf(key).0.slots();
        let position = slots.find(key).ok()?;
        Some(read(&slots.item(position).history()))
    }

    /// Counts the keys from `from` (included) to `end` (excluded) that existed at main revision `at`. After a chunk of
    /// work, returns `Break` with the key from which to resume.
    pub(super) fn count(
        &self,
        from: Option<&[u8]>,
        end: Option<&[u8]>,
        at: i64,
        tally: &mut Tally,
    ) -> ControlFlow<Vec<u8>> {
        let children = match self {
            Node::Leaf(leaf) => {
                leaf.count(leaf.positions(from, end), at, tally);
                return ControlFlow::Continue(());
            }
            Node::Branch(children) => children,
        };
        let first = from.map_or(0, |key| child_of(children, key));
        let last = end.map_or(children.len() - 1, |key| child_of(children, key));
        for position in first..=last {
            if position > first && tally.n_visited >= super::WALK_CHUNK {
                return ControlFlow::Break(children.key(position).to_vec());
            }
            let (from, end) =
                (from.filter(|_| position == first), end.filter(|_| position == last));
            children.item(position).count(from, end, at, tally)?;
        }
        ControlFlow::Continue(())
    }

    /// Calls `update` on the history of `key`, or inserts the key with the history from `create`.
    pub(super) fn write<R>(
        &mut self,
        key: &[u8],
        update: impl FnOnce(&mut KeyIndex) -> R,
        create: impl FnOnce() -> (KeyIndex, R),
    ) -> R {
        let (result, upper) = self.write_below(key, update, create);
        if let Some(upper) = upper {
            let mut children = Packed::default();
            children.insert(0, &[], std::mem::take(self));
            children.insert(1, &upper.separator(), upper);
            *self = Node::Branch(children);
        }
        result
    }

    /// Performs the write. If that splits the node, returns the upper half.
    fn write_below<R>(
        &mut self,
        key: &[u8],
        update: impl FnOnce(&mut KeyIndex) -> R,
        create: impl FnOnce() -> (KeyIndex, R),
    ) -> (R, Option<Node>) {
        match self {
            Node::Leaf(leaf) => {
                let slots = leaf.slots_mut();
                let (result, inserted_at) = write_leaf(slots, key, update, create);
                let upper = inserted_at.and_then(|position| slots.split(position));
                (result, upper.map(Leaf::from).map(Node::Leaf))
            }
            Node::Branch(children) => {
                let position = child_of(children, key);
                let (result, upper) = children.item_mut(position).write_below(key, update, create);
                let upper = upper.and_then(|upper| {
                    children.insert(position + 1, &upper.separator(), upper);
                    children.split(position + 1).map(Node::Branch)
                });
                (result, upper)
            }
        }
    }

    /// Lets `change` remove keys from the leaf that `key` belongs in, then merges underfull nodes.
    pub(super) fn trim(&mut self, key: &[u8], change: impl FnOnce(&mut Packed<Slot>)) {
        self.trim_below(key, change);
        while let Node::Branch(children) = self
            && children.len() == 1
        {
            *self = children.remove(0);
        }
    }

    fn trim_below(&mut self, key: &[u8], change: impl FnOnce(&mut Packed<Slot>)) {
        match self {
            Node::Leaf(leaf) => change(leaf.slots_mut()),
            Node::Branch(children) => {
                let position = child_of(children, key);
                children.item_mut(position).trim_below(key, change);
                if position > 0 {
                    let separator = children.key(position).to_vec();
                    let [before, child] = children.pair_mut(position - 1);
                    if before.absorb(child, &separator) {
                        children.remove(position);
                    }
                }
            }
        }
    }

    /// Merges `next` into this node if both are small. Returns whether `next` is now empty.
    fn absorb(&mut self, next: &mut Node, separator: &[u8]) -> bool {
        match (self, next) {
            (Node::Leaf(leaf), Node::Leaf(next)) => leaf.slots_mut().absorb(next.slots_mut(), None),
            // The first child of `next` may have a separator that is too low for this node, so use `separator` instead.
            (Node::Branch(children), Node::Branch(next)) => children.absorb(next, Some(separator)),
            _ => unreachable!("all leaves are at the same depth"),
        }
    }

    /// A lower bound for all keys of a node that was just built or split off.
    fn separator(&self) -> Vec<u8> {
        match self {
            Node::Leaf(leaf) => leaf.slots().key(0).to_vec(),
            Node::Branch(children) => children.key(0).to_vec(),
        }
    }
}

/// Writes to the leaf that `key` belongs in. Returns the position if a key was inserted.
fn write_leaf<R>(
    leaf: &mut Packed<Slot>,
    key: &[u8],
    update: impl FnOnce(&mut KeyIndex) -> R,
    create: impl FnOnce() -> (KeyIndex, R),
) -> (R, Option<usize>) {
    match leaf.find(key) {
        Ok(position) => (leaf.item_mut(position).grow(update), None),
        Err(position) => {
            let (history, result) = create();
            leaf.insert(position, key, history.into());
            (result, Some(position))
        }
    }
}

/// The position of the child that `key` belongs in.
fn child_of(children: &Packed<Node>, key: &[u8]) -> usize {
    children.find(key).unwrap_or_else(|above| above.saturating_sub(1))
}
