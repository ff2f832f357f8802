//! The v2 store as readers see it, and its watchers.
//!
//! The single lock is held only briefly: a reader takes a cheap copy of the tree and reads it without the lock.

use crate::error::V2Error;
use crate::history::History;
use crate::machine::PendingEvent;
use crate::{Action, Event, Path, Tree};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::mpsc;

/// Maximum events queued for one watcher. A watcher that lags further is disconnected, as in etcd.
const WAITING_MAX: usize = 100;

/// The published tree, the event history and the watchers.
#[derive(Debug, Default)]
pub struct Store {
    inner: Mutex<Inner>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Inner {
    tree: Tree,
    history: History,
    next_expiry: Option<i64>,
    watchers: HashMap<Path, Vec<Watcher>>,
    next_id: u64,
}

/// A watcher of one path.
#[derive(Debug)]
struct Watcher {
    id: u64,
    is_recursive: bool,
    is_stream: bool,
    since: u64,
    events: mpsc::Sender<Arc<Event>>,
}

/// Successful and failed requests since startup, by action.
#[derive(Debug, Default)]
struct Counts([[AtomicU64; 2]; 8]);

/// The parameters of a watch.
#[derive(Clone, Debug)]
pub struct WatchOptions {
    /// The key or directory.
    pub path: Path,
    /// Also watch everything below the path.
    pub is_recursive: bool,
    /// Deliver all events, not only the first.
    pub is_stream: bool,
    /// The first index to deliver; 0 means from now on.
    pub since: u64,
}

/// A watch's event stream. Dropping it cancels the watch.
#[derive(Debug)]
pub struct Watch {
    /// The store's index when the watch started.
    pub index: u64,
    past: VecDeque<Arc<Event>>,
    live: mpsc::Receiver<Arc<Event>>,
    _registration: Option<Registration>,
}

/// A watcher's registration, removed on drop.
#[derive(Debug)]
struct Registration {
    store: Weak<Store>,
    path: Path,
    id: u64,
}

impl Store {
    /// A snapshot of all keys.
    pub fn tree(&self) -> Tree {
        self.inner.lock().tree.clone()
    }

    /// When the next key expires, in nanoseconds since the Unix epoch.
    pub fn next_expiry(&self) -> Option<i64> {
        self.inner.lock().next_expiry
    }

    /// Number of watchers.
    pub fn watcher_count(&self) -> usize {
        self.inner.lock().watchers.values().map(Vec::len).sum()
    }

    /// Counts a client request in the statistics.
    pub fn count(&self, action: Action, is_success: bool) {
        self.counts.0[action as usize][usize::from(!is_success)].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of successes and failures of an action.
    pub fn counted(&self, action: Action) -> (u64, u64) {
        let [successes, failures] = &self.counts.0[action as usize];
        (successes.load(Ordering::Relaxed), failures.load(Ordering::Relaxed))
    }

    pub(crate) fn publish(
        &self,
        tree: Tree,
        next_expiry: Option<i64>,
        pending_events: Vec<PendingEvent>,
    ) {
        let mut inner = self.inner.lock();
        inner.tree = tree;
        inner.next_expiry = next_expiry;
        for PendingEvent { event, removed } in pending_events {
            if event.action == Action::Expire {
                self.count(Action::Expire, true);
            }
            inner.emit(&event, &removed);
            inner.history.push(event);
        }
    }

    pub(crate) fn replace(&self, tree: Tree, history: History, next_expiry: Option<i64>) {
        let mut inner = self.inner.lock();
        let next_id = inner.next_id;
        let watchers = HashMap::new();
        *inner = Inner { tree, history, next_expiry, watchers, next_id };
    }

    /// Starts a watch.
    ///
    /// # Errors
    /// The requested index is no longer in the history.
    pub fn watch(self: &Arc<Self>, options: WatchOptions) -> Result<Watch, V2Error> {
        let WatchOptions { path, is_recursive, is_stream, since } = options;
        let mut inner = self.inner.lock();
        let index = inner.tree.index();
        let since = if since == 0 { index + 1 } else { since };
        let past = inner.history.since(since, index, &path, is_recursive);
        let past = past.map_err(|refusal| V2Error { index, ..refusal })?;
        let past: VecDeque<_> =
            past.take(if is_stream { usize::MAX } else { 1 }).cloned().collect();
        let (events, live) = mpsc::channel(WAITING_MAX);
        if !past.is_empty() && !is_stream {
            return Ok(Watch { index, past, live, _registration: None });
        }
        let id = inner.next_id;
        inner.next_id += 1;
        let watcher = Watcher { id, is_recursive, is_stream, since, events };
        inner.watchers.entry(path.clone()).or_default().push(watcher);
        let _registration = Some(Registration { store: Arc::downgrade(self), path, id });
        Ok(Watch { index, past, live, _registration })
    }
}

impl Inner {
    /// Notifies the watchers of the key, of its ancestors, and of every path that was removed with it.
    fn emit(&mut self, event: &Arc<Event>, removed: &[Path]) {
        if event.is_refresh || self.watchers.is_empty() {
            return;
        }
        let at = event.path();
        for path in at.lineage() {
            let is_hidden = at.is_hidden_in(&path);
            self.notify_path(&path, event, |watcher| {
                path == at || (watcher.is_recursive && !is_hidden)
            });
        }
        for path in removed.iter().filter(|path| **path != at) {
            self.notify_path(path, event, |_| true);
        }
    }

    fn notify_path(
        &mut self,
        path: &Path,
        event: &Arc<Event>,
        is_target: impl Fn(&Watcher) -> bool,
    ) {
        let Some(all) = self.watchers.get_mut(path) else { return };
        all.retain(|watcher| {
            if event.index() < watcher.since || !is_target(watcher) {
                return true;
            }
            // This also removes a watcher that has disconnected or lags too far.
            watcher.events.try_send(event.clone()).is_ok() && watcher.is_stream
        });
        if all.is_empty() {
            self.watchers.remove(path);
        }
    }
}

impl Watch {
    /// The next event; `None` once the watch has ended.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        match self.past.pop_front() {
            Some(event) => Some(event),
            None => self.live.recv().await,
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Some(store) = self.store.upgrade() else { return };
        let mut inner = store.inner.lock();
        if let Some(all) = inner.watchers.get_mut(&self.path) {
            all.retain(|watcher| watcher.id != self.id);
            if all.is_empty() {
                inner.watchers.remove(&self.path);
            }
        }
    }
}
