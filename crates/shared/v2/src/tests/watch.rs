//! Tests of which watchers get which events, both live and from the history.

use super::{Fixture, NOW, SECOND, put, request};
use crate::{Code, Path, Request, Store, Watch, WatchOptions};
use std::sync::Arc;

/// A state machine and the store that it publishes to.
struct Published {
    fixture: Fixture,
    store: Arc<Store>,
}

impl Published {
    fn new() -> Published {
        Published { fixture: Fixture::default(), store: Arc::default() }
    }

    fn apply(&mut self, request: &Request) {
        self.fixture.apply(request).unwrap();
        self.fixture.machine.publish(&self.store);
    }

    fn watch(&self, path: &str, is_recursive: bool, is_stream: bool, since: u64) -> Watch {
        let path = Path::new(path.as_bytes());
        self.store.watch(WatchOptions { path, is_recursive, is_stream, since }).unwrap()
    }
}

/// Indexes of the events received so far. Does not wait for more.
fn received(watch: &mut Watch) -> Vec<u64> {
    let mut received = Vec::new();
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    while let std::task::Poll::Ready(Some(event)) = std::pin::pin!(watch.next()).poll(&mut context)
    {
        received.push(event.index());
    }
    received
}

/// An event reaches the key's watchers and recursive watchers of its ancestors. For a hidden key it reaches only the
/// key's watchers.
#[test]
fn events_reach_matching_watchers() {
    let mut shown = Published::new();
    let mut own = shown.watch("d/x", false, true, 0);
    let mut dir = shown.watch("d", false, true, 0);
    let mut whole = shown.watch("", true, true, 0);
    let mut hidden = shown.watch("d/_h", true, true, 0);
    let mut first = shown.watch("d", true, false, 0);
    let mut late = shown.watch("d/x", false, false, 7);
    for (path, value) in [("d/x", "4"), ("d/_h/y", "5"), ("d/x", "6"), ("d/x", "7")] {
        shown.apply(&put(path, value));
    }
    shown.apply(&Request { recursive: true, ..request("DELETE", "d") });
    assert_eq!(received(&mut own), [4, 6, 7, 8]);
    assert_eq!(received(&mut dir), [8]);
    assert_eq!(received(&mut whole), [4, 6, 7, 8]);
    assert_eq!(received(&mut hidden), [5, 8]);
    assert_eq!((received(&mut first), received(&mut late)), (vec![4], vec![7]));
    drop((own, dir, whole, hidden, first, late));
    assert_eq!(shown.store.watcher_count(), 0);
}

/// Missed events come from the history, and a stream then continues live. Refreshes are never delivered.
#[test]
fn watch_replays_history() {
    let mut shown = Published::new();
    shown.apply(&put("a", "4"));
    let refresh = Request { refresh: Some(true), expires_at: NOW + SECOND, ..put("a", "") };
    shown.apply(&refresh);
    shown.apply(&put("a", "6"));
    let mut stream = shown.watch("a", false, true, 1);
    let mut one = shown.watch("a", false, false, 5);
    shown.apply(&refresh);
    shown.apply(&put("a", "8"));
    assert_eq!((received(&mut stream), received(&mut one)), (vec![4, 6, 8], vec![6]));
    let kept = shown.store.tree().list(&Path::new(b"a"), false).unwrap().node;
    assert_eq!(kept.value.as_deref(), Some(&b"8"[..]));
}

/// The history keeps a thousand events, also across a restart. A watch on an older event fails with an error that
/// names the oldest available index.
#[test]
fn older_events_are_evicted() {
    let mut shown = Published::new();
    (0..1010).for_each(|n| shown.apply(&put("a", &n.to_string())));
    let restarted = Arc::new(Store::default());
    shown.fixture.restarted().replace(&restarted);
    for store in [&shown.store, &restarted] {
        let options = WatchOptions {
            path: Path::new(b"b"),
            is_recursive: false,
            is_stream: false,
            since: 13,
        };
        let refusal = store.watch(options.clone()).unwrap_err();
        assert_eq!((refusal.code, refusal.index), (Code::EventIndexCleared, 1013));
        assert_eq!(refusal.cause, "the requested history has been cleared [14/13]");
        assert!(store.watch(WatchOptions { since: 14, ..options }).is_ok());
    }
    assert_eq!(shown.fixture.rows.len(), 1000 + 2);
}

/// A watcher that does not read is disconnected, and so is one whose store was replaced.
#[test]
fn lagging_watchers_are_disconnected() {
    let mut shown = Published::new();
    let mut slow = shown.watch("a", false, true, 0);
    (0..102).for_each(|n| shown.apply(&put("a", &n.to_string())));
    assert_eq!((received(&mut slow).len(), shown.store.watcher_count()), (100, 0));
    let mut waiting = shown.watch("a", false, false, 0);
    shown.fixture.machine.replace(&shown.store);
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    assert!(std::pin::pin!(waiting.next()).poll(&mut context).is_ready());
}
