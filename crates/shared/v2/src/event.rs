//! Events of the v2 API, and the mapping from requests to actions.

use crate::{Action, Node, Path, Request};

/// Nanoseconds per second.
const SECOND: i64 = 1_000_000_000;

/// A change. Its nodes carry their paths and their remaining TTL at the time of the change.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub action: Action,
    /// The node after the change, or the deleted node.
    pub node: Node,
    /// The node before the change.
    pub prev: Option<Node>,
    /// The change only refreshed a TTL. Watchers are not notified.
    pub is_refresh: bool,
}

impl Event {
    /// The store's index after the change.
    pub fn index(&self) -> u64 {
        self.node.modified_index
    }

    pub fn path(&self) -> Path {
        Path::of_row(&self.node.path)
    }

    /// True if the key did not exist before.
    pub fn is_creation(&self) -> bool {
        self.action == Action::Create || (self.action == Action::Set && self.prev.is_none())
    }

    /// Approximate size in bytes. It must be the same on every member.
    pub(crate) fn size(&self) -> usize {
        let size = |node: &Node| 64 + node.path.len() + node.value.as_ref().map_or(0, |v| v.len());
        size(&self.node) + self.prev.as_ref().map_or(0, size)
    }
}

/// The action that a request performs if it succeeds. The statistics count both successful and failed requests under
/// this action.
pub fn action_of(request: &Request) -> Action {
    let has_condition = request.prev_index > 0 || !request.prev_value.is_empty();
    match (request.method.as_str(), request.prev_exist) {
        ("DELETE", _) if has_condition => Action::CompareAndDelete,
        ("DELETE", _) => Action::Delete,
        ("POST", _) | ("PUT", Some(false)) => Action::Create,
        ("PUT", _) if has_condition => Action::CompareAndSwap,
        ("PUT", Some(true)) => Action::Update,
        ("PUT", None) => Action::Set,
        ("SYNC", _) => Action::Expire,
        _ => Action::Get,
    }
}

/// Seconds from `now` until a key expires, rounded up; 0 if it never does. Both times are in nanoseconds since the Unix
/// epoch.
pub fn seconds_left(expires_at: Option<i64>, now: i64) -> i64 {
    let Some(left) = expires_at.map(|at| at.saturating_sub(now)) else { return 0 };
    left / SECOND + i64::from(left % SECOND > 0)
}
