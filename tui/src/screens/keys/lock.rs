//! Recognises etcd's locks and elections. Each client writes the key `NAME/LEASE`, with its lease ID in hex, and the
//! client with the oldest key under `NAME/` holds the lock.

use super::tree::Node;
use crate::query::KeyRow;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockRole {
    Holder,
    Waiter,
}

/// A lock whose whole queue is loaded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lock<'a> {
    /// With its last slash.
    name: &'a [u8],
    oldest_key: &'a [u8],
}

impl<'a> Lock<'a> {
    /// The lock that the children of a folder queue for. `None` also if a key that is not loaded might be its holder.
    pub fn among(prefix: &[u8], nodes: &'a [Node]) -> Option<Self> {
        let keys = nodes.iter().filter_map(|node| match node {
            Node::Key(row) => Some(row),
            Node::Folder(_) | Node::Gap(_) => None,
        });
        let name = keys.clone().find_map(lock_name).filter(|name| name.starts_with(prefix))?;
        let is_unknown = |node: &Node| match node {
            Node::Key(row) => row.create_revision == 0,
            Node::Folder(folder) => folder.prefix.starts_with(name),
            Node::Gap(_) => true,
        };
        if nodes.iter().any(is_unknown) {
            return None;
        }
        let queue = keys.filter(|row| row.key.starts_with(name));
        Some(Self { name, oldest_key: &queue.min_by_key(|row| row.create_revision)?.key })
    }

    pub fn role_of(self, node: &Node) -> Option<LockRole> {
        let Node::Key(row) = node else { return None };
        let role = if row.key == self.oldest_key { LockRole::Holder } else { LockRole::Waiter };
        (lock_name(row) == Some(self.name)).then_some(role)
    }
}

fn lock_name(row: &KeyRow) -> Option<&[u8]> {
    if row.lease == 0 {
        return None;
    }
    let name = row.key.strip_suffix(format!("{:x}", row.lease).as_bytes())?;
    name.ends_with(b"/").then_some(name)
}
