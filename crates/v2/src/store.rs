//! What readers see, and who is told when it changes.
//!
//! One lock for moments: a reader takes a copy of the tree, which costs nothing, and reads without it.

use crate::error::Refusal;
use crate::history::History;
use crate::machine::News;
use crate::{Action, Event, Path, Tree};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::mpsc;

/// Events that may wait for one client; one that is further behind is cut off, as by etcd.
const WAITING_MAX: usize = 100;

/// See the module.
#[derive(Debug, Default)]
pub struct Store {
    inner: Mutex<Inner>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Inner {
    tree: Tree,
    history: History,
    is_used: bool,
    next_end: Option<i64>,
    waiting: HashMap<Path, Vec<Waiting>>,
    next_id: u64,
}

/// A client that waits for one path.
#[derive(Debug)]
struct Waiting {
    id: u64,
    is_recursive: bool,
    is_stream: bool,
    since: u64,
    events: mpsc::Sender<Arc<Event>>,
}

/// What clients have asked for since the start, by action: with success, and without.
#[derive(Debug, Default)]
struct Counts([[AtomicU64; 2]; 8]);

/// What somebody waits for.
#[derive(Clone, Debug)]
pub struct Wish {
    /// The key or directory.
    pub path: Path,
    /// With all that is below it.
    pub is_recursive: bool,
    /// All events, not only the first.
    pub is_stream: bool,
    /// The first index that counts; 0 for now.
    pub since: u64,
}

/// The events that somebody waits for. Ends when it is dropped.
#[derive(Debug)]
pub struct Watch {
    /// Index of the store when it began.
    pub index: u64,
    past: VecDeque<Arc<Event>>,
    coming: mpsc::Receiver<Arc<Event>>,
    _place: Option<Place>,
}

/// Where a client waits.
#[derive(Debug)]
struct Place {
    store: Weak<Store>,
    path: Path,
    id: u64,
}

impl Store {
    /// All keys as of now.
    pub fn tree(&self) -> Tree {
        self.inner.lock().tree.clone()
    }

    /// Whether the v2 API has ever been used in this cluster.
    pub fn is_used(&self) -> bool {
        self.inner.lock().is_used
    }

    /// When the next key ends, in nanoseconds since 1970.
    pub fn next_end(&self) -> Option<i64> {
        self.inner.lock().next_end
    }

    /// Number of clients that wait.
    pub fn waiting(&self) -> usize {
        self.inner.lock().waiting.values().map(Vec::len).sum()
    }

    /// Counts what a client asked for.
    pub fn count(&self, action: Action, is_success: bool) {
        self.counts.0[action as usize][usize::from(!is_success)].fetch_add(1, Ordering::Relaxed);
    }

    /// How often an action had success, and how often not.
    pub fn counted(&self, action: Action) -> (u64, u64) {
        let [successes, failures] = &self.counts.0[action as usize];
        (successes.load(Ordering::Relaxed), failures.load(Ordering::Relaxed))
    }

    pub(crate) fn publish(&self, tree: Tree, is_used: bool, end: Option<i64>, news: Vec<News>) {
        let mut inner = self.inner.lock();
        (inner.tree, inner.is_used, inner.next_end) = (tree, is_used, end);
        for News { event, removed } in news {
            if event.action == Action::Expire {
                self.count(Action::Expire, true);
            }
            inner.tell(&event, &removed);
            inner.history.push(event);
        }
    }

    pub(crate) fn replace(&self, tree: Tree, history: History, is_used: bool, end: Option<i64>) {
        let mut inner = self.inner.lock();
        let next_id = inner.next_id;
        let waiting = HashMap::new();
        *inner = Inner { tree, history, is_used, next_end: end, waiting, next_id };
    }

    /// Begins to wait.
    ///
    /// # Errors
    /// What is asked for has been forgotten.
    pub fn watch(self: &Arc<Self>, wish: Wish) -> Result<Watch, Refusal> {
        let Wish { path, is_recursive, is_stream, since } = wish;
        let mut inner = self.inner.lock();
        let index = inner.tree.index();
        let since = if since == 0 { index + 1 } else { since };
        let past = inner.history.since(since, index, &path, is_recursive);
        let past = past.map_err(|refusal| Refusal { index, ..refusal })?;
        let past: VecDeque<_> =
            past.take(if is_stream { usize::MAX } else { 1 }).cloned().collect();
        let (events, coming) = mpsc::channel(WAITING_MAX);
        if !past.is_empty() && !is_stream {
            return Ok(Watch { index, past, coming, _place: None });
        }
        let id = inner.next_id;
        inner.next_id += 1;
        let waiting = Waiting { id, is_recursive, is_stream, since, events };
        inner.waiting.entry(path.clone()).or_default().push(waiting);
        let _place = Some(Place { store: Arc::downgrade(self), path, id });
        Ok(Watch { index, past, coming, _place })
    }
}

impl Inner {
    /// Tells those above the key, at it, and at every path that went with it.
    fn tell(&mut self, event: &Arc<Event>, removed: &[Path]) {
        if event.is_refresh || self.waiting.is_empty() {
            return;
        }
        let at = event.path();
        for path in at.lineage() {
            let is_hidden = at.is_hidden_in(&path);
            self.tell_at(&path, event, |waiting| {
                path == at || (waiting.is_recursive && !is_hidden)
            });
        }
        for path in removed.iter().filter(|path| **path != at) {
            self.tell_at(path, event, |_| true);
        }
    }

    fn tell_at(&mut self, path: &Path, event: &Arc<Event>, is_meant: impl Fn(&Waiting) -> bool) {
        let Some(all) = self.waiting.get_mut(path) else { return };
        all.retain(|waiting| {
            if event.index() < waiting.since || !is_meant(waiting) {
                return true;
            }
            // A client that is gone, or too far behind, leaves with this.
            waiting.events.try_send(event.clone()).is_ok() && waiting.is_stream
        });
        if all.is_empty() {
            self.waiting.remove(path);
        }
    }
}

impl Watch {
    /// The next event; none when there will be no more.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        match self.past.pop_front() {
            Some(event) => Some(event),
            None => self.coming.recv().await,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let Some(store) = self.store.upgrade() else { return };
        let mut inner = store.inner.lock();
        if let Some(all) = inner.waiting.get_mut(&self.path) {
            all.retain(|waiting| waiting.id != self.id);
            if all.is_empty() {
                inner.waiting.remove(&self.path);
            }
        }
    }
}
