//! The v2 state machine: applies each request and produces its response and the database rows to write. The rules are
//! those of `etcd:server/etcdserver/api/v2store`.

use crate::error::{Code, V2Error};
use crate::event::{action_of, seconds_left};
use crate::history::History;
use crate::rows::{self, Content, DamagedRow, Row};
use crate::{Action, Event, Node, Path, Request, Store, Tree};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The year 2000 in nanoseconds since the Unix epoch. An earlier expiry time is the result of an overflow, and means no
/// expiry.
const EXPIRY_MIN: i64 = 946_684_800_000_000_000;

/// A request's result: the event for the change that it made, or `None` if it did not ask for a change.
pub type Outcome = Result<Option<Arc<Event>>, V2Error>;

/// An event that watchers have not been notified of yet, with all paths that the change removed.
#[derive(Debug)]
pub(crate) struct PendingEvent {
    pub(crate) event: Arc<Event>,
    pub(crate) removed: Vec<Path>,
}

/// The writer's copy of the v2 store.
#[derive(Debug, Default)]
pub struct Machine {
    tree: Tree,
    history: History,
    /// Expiry times, earliest first.
    expiries: BTreeSet<(i64, Path)>,
    /// The v2 API has been used in this cluster.
    is_used: bool,
    has_unpublished_changes: bool,
    pending_events: Vec<PendingEvent>,
}

impl Machine {
    /// Loads one stored row. Rows must be passed in key order.
    ///
    /// # Errors
    /// The row cannot be decoded.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
        match rows::decode(key, value)? {
            Content::Index(index) => {
                self.tree.set_index(index);
                self.is_used = true;
            }
            Content::Key(path, node) => {
                self.expiries.extend(node.expires_at.map(|at| (at, path.clone())));
                self.tree.insert(path, node);
            }
            Content::Event(event) => drop(self.history.push(Arc::new(event))),
        }
        Ok(())
    }

    /// All keys as of the last request.
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Applies a request, and adds the rows that it changes to `rows`.
    ///
    /// # Errors
    /// The error for the client. Nothing is changed in that case.
    pub fn apply(&mut self, request: &Request, rows: &mut Vec<Row>) -> Outcome {
        let action = action_of(request);
        if action == Action::Expire {
            self.expire(request.time, rows);
            return Ok(None);
        }
        let Some(path) = Path::of_entry(&request.path) else { return Ok(None) };
        let next_index = self.tree.index() + 1;
        let mut change = Change { machine: self, rows, request, next_index };
        let event = match action {
            Action::Set => change.set(path),
            Action::Create => change.create(path),
            Action::Update => change.update(path),
            Action::CompareAndSwap => change.compare_and_swap(path),
            Action::Delete | Action::CompareAndDelete => change.delete(path, action),
            Action::Get | Action::Expire => return Ok(None),
        };
        event.map(Some)
    }

    /// Removes all keys that expire by `time`. The first call also marks the store as used.
    fn expire(&mut self, time: i64, rows: &mut Vec<Row>) {
        if !self.is_used {
            (self.is_used, self.has_unpublished_changes) = (true, true);
            rows.push(rows::index(self.tree.index()));
        }
        while let Some((_, path)) = self.expiries.first().filter(|(at, _)| *at <= time).cloned() {
            let request = &Request { time, ..Request::default() };
            let next_index = self.tree.index() + 1;
            // Every path in `expiries` exists in the tree.
            let node = self.tree.get(&path).cloned().unwrap_or_default();
            let mut change = Change { machine: self, rows, request, next_index };
            change.remove(&path, &node, Action::Expire);
        }
    }

    /// Makes applied changes visible to readers, and notifies watchers.
    pub fn publish(&mut self, store: &Store) {
        if std::mem::take(&mut self.has_unpublished_changes) {
            let next_expiry = self.expiries.first().map(|(at, _)| *at);
            store.publish(self.tree.clone(), next_expiry, std::mem::take(&mut self.pending_events));
        }
    }

    /// Replaces the contents of `store` with this state. The store's watches end, because they have missed events.
    pub fn replace(&self, store: &Store) {
        let next_expiry = self.expiries.first().map(|(at, _)| *at);
        store.replace(self.tree.clone(), self.history.clone(), next_expiry);
    }
}

/// The context for applying one request.
struct Change<'a> {
    machine: &'a mut Machine,
    rows: &'a mut Vec<Row>,
    request: &'a Request,
    /// The store's index after the change.
    next_index: u64,
}

type EventResult = Result<Arc<Event>, V2Error>;

impl Change<'_> {
    fn set(&mut self, path: Path) -> EventResult {
        let before = match self.machine.tree.find(&path) {
            Ok(node) => Some(node),
            Err(missing) if missing.code == Code::KeyNotFound && !self.is_refresh() => None,
            Err(refusal) => return Err(refusal),
        };
        self.check_writable(&path)?;
        if before.as_ref().is_some_and(|before| before.is_directory) {
            return Err(self.machine.tree.refusal(Code::NotAFile, &path));
        }
        let old_value = before.as_ref().and_then(|before| before.value.clone());
        let value = old_value.filter(|_| self.is_refresh());
        Ok(self.put_new(path, value, before, Action::Set))
    }

    /// A POST creates a key inside a directory, named after the index.
    fn create(&mut self, mut path: Path) -> EventResult {
        if self.request.method == "POST" {
            path = path.child(format!("{:020}", self.next_index).as_bytes());
        }
        self.check_writable(&path)?;
        self.machine.tree.check_directories(&path)?;
        if self.machine.tree.get(&path).is_some() {
            return Err(self.machine.tree.refusal(Code::KeyExists, &path));
        }
        Ok(self.put_new(path, None, None, Action::Create))
    }

    fn update(&mut self, path: Path) -> EventResult {
        self.check_writable(&path)?;
        let before = self.machine.tree.find(&path)?;
        if before.is_directory && !self.request.value.is_empty() {
            return Err(self.machine.tree.refusal(Code::NotAFile, &path));
        }
        Ok(self.put_updated(path, before, Action::Update))
    }

    fn compare_and_swap(&mut self, path: Path) -> EventResult {
        self.check_writable(&path)?;
        let before = self.machine.tree.find(&path)?;
        self.compare(&path, &before)?;
        Ok(self.put_updated(path, before, Action::CompareAndSwap))
    }

    fn delete(&mut self, path: Path, action: Action) -> EventResult {
        let is_unconditional = action == Action::Delete;
        if is_unconditional {
            self.check_writable(&path)?;
        }
        let before = self.machine.tree.find(&path)?;
        let Request { is_directory, recursive, .. } = *self.request;
        if !is_unconditional {
            self.compare(&path, &before)?;
        } else if before.is_directory && !is_directory && !recursive {
            return Err(self.machine.tree.refusal(Code::NotAFile, &path));
        } else if !recursive && self.machine.tree.below(&path).next().is_some() {
            return Err(self.machine.tree.refusal(Code::DirectoryNotEmpty, &path));
        }
        Ok(self.remove(&path, &before, action))
    }

    fn is_refresh(&self) -> bool {
        self.request.refresh == Some(true)
    }

    fn check_writable(&self, path: &Path) -> Result<(), V2Error> {
        if !path.is_root() {
            return Ok(());
        }
        let cause = Bytes::from_static(b"/");
        let index = self.machine.tree.index();
        Err(V2Error { code: Code::RootIsReadOnly, cause, index })
    }

    /// Checks the request's conditions on a file's value, index or both.
    fn compare(&self, path: &Path, node: &Node) -> Result<(), V2Error> {
        let Request { prev_value, prev_index, .. } = self.request;
        let Some(value) = &node.value else {
            return Err(self.machine.tree.refusal(Code::NotAFile, path));
        };
        let mut cause = Vec::new();
        if !prev_value.is_empty() && prev_value != value {
            cause.extend([b"[", &prev_value[..], b" != ", value, b"]"].concat());
        }
        if *prev_index != 0 && *prev_index != node.modified_index {
            let space = if cause.is_empty() { "" } else { " " };
            cause.extend(format!("{space}[{prev_index} != {}]", node.modified_index).bytes());
        }
        if cause.is_empty() {
            return Ok(());
        }
        let index = self.machine.tree.index();
        Err(V2Error { code: Code::CompareFailed, cause: cause.into(), index })
    }

    fn expires_at(&self) -> Option<i64> {
        Some(self.request.expires_at).filter(|at| *at >= EXPIRY_MIN)
    }

    /// Creates or replaces a key, and creates any missing parent directories. `value` defaults to the request's.
    fn put_new(
        &mut self,
        path: Path,
        value: Option<Bytes>,
        prev: Option<Node>,
        action: Action,
    ) -> Arc<Event> {
        let (index, is_directory) = (self.next_index, self.request.is_directory);
        let bare = Node { created_index: index, modified_index: index, ..Node::default() };
        let tree = &self.machine.tree;
        let is_missing = |parent: &Path| !parent.is_root() && tree.get(parent).is_none();
        let missing: Vec<Path> =
            path.lineage().filter(|parent| *parent != path && is_missing(parent)).collect();
        for parent in missing {
            self.put(parent, Node { is_directory: true, ..bare.clone() });
        }
        // Copy, so that a short value does not retain the whole entry.
        let value = value.unwrap_or_else(|| Bytes::copy_from_slice(&self.request.value));
        let value = Some(value).filter(|_| !is_directory);
        let node = Node { value, is_directory, expires_at: self.expires_at(), ..bare };
        self.put(path.clone(), node.clone());
        self.emit(&path, node, prev, action, Vec::new())
    }

    /// Updates an existing key's value and expiry time.
    fn put_updated(&mut self, path: Path, before: Node, action: Action) -> Arc<Event> {
        let mut node = Node { expires_at: self.expires_at(), ..before.clone() };
        if !before.is_directory {
            node.modified_index = self.next_index;
            if !self.is_refresh() {
                node.value = Some(Bytes::copy_from_slice(&self.request.value));
            }
        }
        self.put(path.clone(), node.clone());
        // As in etcd, the response shows a new modified index for a directory, although the stored directory keeps its
        // old one.
        node.modified_index = self.next_index;
        self.emit(&path, node, Some(before), action, Vec::new())
    }

    fn remove(&mut self, path: &Path, before: &Node, action: Action) -> Arc<Event> {
        let below = self.machine.tree.below(path).map(|(path, _)| path.clone());
        let removed: Vec<Path> = below.chain([path.clone()]).collect();
        for path in &removed {
            self.forget_expiry(path);
            self.machine.tree.remove(path);
            self.rows.push(rows::key(path, None));
        }
        let node = Node {
            is_directory: before.is_directory,
            created_index: before.created_index,
            modified_index: self.next_index,
            ..Node::default()
        };
        self.emit(path, node, Some(before.clone()), action, removed)
    }

    fn put(&mut self, path: Path, node: Node) {
        self.forget_expiry(&path);
        self.machine.expiries.extend(node.expires_at.map(|at| (at, path.clone())));
        self.rows.push(rows::key(&path, Some(&node)));
        self.machine.tree.insert(path, node);
    }

    fn forget_expiry(&mut self, path: &Path) {
        let expiry = self.machine.tree.get(path).and_then(|node| node.expires_at);
        if let Some(expiry) = expiry {
            self.machine.expiries.remove(&(expiry, path.clone()));
        }
    }

    fn emit(
        &mut self,
        path: &Path,
        node: Node,
        prev: Option<Node>,
        action: Action,
        removed: Vec<Path>,
    ) -> Arc<Event> {
        let Request { time, .. } = *self.request;
        let for_event = |node: Node| Node {
            path: path.bytes().clone(),
            // Entries written by etcd have no timestamp.
            ttl: if time == 0 { 0 } else { seconds_left(node.expires_at, time) },
            ..node
        };
        let (node, prev) = (for_event(node), prev.map(for_event));
        let can_refresh = matches!(action, Action::Set | Action::Update | Action::CompareAndSwap);
        let is_refresh = can_refresh && self.is_refresh();
        let event = Arc::new(Event { action, node, prev, is_refresh });
        (self.machine.is_used, self.machine.has_unpublished_changes) = (true, true);
        self.machine.tree.set_index(self.next_index);
        self.rows.push(rows::index(self.next_index));
        self.rows.push(rows::event(self.next_index, Some(&event)));
        let evicted = self.machine.history.push(event.clone());
        self.rows.extend(evicted.map(|index| rows::event(index, None)));
        self.machine.pending_events.push(PendingEvent { event: event.clone(), removed });
        event
    }
}
