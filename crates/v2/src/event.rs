//! A change as clients are told of it, and what a request asks for.

use crate::{Action, Node, Path, Request};

/// Nanoseconds of a second.
const SECOND: i64 = 1_000_000_000;

/// A change. Nodes have their paths, and the time that was left to them when it happened.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// What was done.
    pub action: Action,
    /// What is there now, or is gone.
    pub node: Node,
    /// What was there before.
    pub prev: Option<Node>,
    /// It only lengthened a life: nobody is told.
    pub is_refresh: bool,
}

impl Event {
    /// Index of the store after it.
    pub fn index(&self) -> u64 {
        self.node.modified_index
    }

    /// The key.
    pub fn path(&self) -> Path {
        Path::of_row(&self.node.path)
    }

    /// True where something came to be that was not there.
    pub fn is_creation(&self) -> bool {
        self.action == Action::Create || (self.action == Action::Set && self.prev.is_none())
    }

    /// Bytes that it takes, roughly, but the same on every member.
    pub(crate) fn size(&self) -> usize {
        let size = |node: &Node| 64 + node.path.len() + node.value.as_ref().map_or(0, |v| v.len());
        size(&self.node) + self.prev.as_ref().map_or(0, size)
    }
}

/// What a request does, where it can: by it, attempts are counted.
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

/// Whole seconds, rounded up, from `now` until a key ends; 0 for one that stays. Both in nanoseconds since 1970.
pub fn seconds_left(expires_at: Option<i64>, now: i64) -> i64 {
    let Some(left) = expires_at.map(|at| at.saturating_sub(now)) else { return 0 };
    left / SECOND + i64::from(left % SECOND > 0)
}
