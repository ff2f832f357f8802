//! Who is told what, when it happens and from the history.

use super::{Bench, NOW, SECOND, put, request};
use crate::{Code, Path, Request, Store, Watch, Wish};
use std::sync::Arc;

/// A store that shows a machine.
struct Shown {
    bench: Bench,
    store: Arc<Store>,
}

impl Shown {
    fn new() -> Shown {
        Shown { bench: Bench::default(), store: Arc::default() }
    }

    fn apply(&mut self, request: &Request) {
        self.bench.apply(request).unwrap();
        self.bench.machine.publish(&self.store);
    }

    fn watch(&self, path: &str, is_recursive: bool, is_stream: bool, since: u64) -> Watch {
        let path = Path::new(path.as_bytes());
        self.store.watch(Wish { path, is_recursive, is_stream, since }).unwrap()
    }
}

/// Indexes of the events that have come, without waiting for more.
fn told(watch: &mut Watch) -> Vec<u64> {
    let mut told = Vec::new();
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    while let std::task::Poll::Ready(Some(event)) = std::pin::pin!(watch.next()).poll(&mut context)
    {
        told.push(event.index());
    }
    told
}

/// A key tells those who wait for it, and recursively for a directory above it; hidden ones tell only their own.
#[test]
fn events_find_those_who_wait() {
    let mut shown = Shown::new();
    let mut own = shown.watch("d/x", false, true, 0);
    let mut folder = shown.watch("d", false, true, 0);
    let mut whole = shown.watch("", true, true, 0);
    let mut hidden = shown.watch("d/_h", true, true, 0);
    let mut first = shown.watch("d", true, false, 0);
    let mut late = shown.watch("d/x", false, false, 7);
    for (path, value) in [("d/x", "4"), ("d/_h/y", "5"), ("d/x", "6"), ("d/x", "7")] {
        shown.apply(&put(path, value));
    }
    shown.apply(&Request { recursive: true, ..request("DELETE", "d") });
    assert_eq!(told(&mut own), [4, 6, 7, 8]);
    assert_eq!(told(&mut folder), [8]);
    assert_eq!(told(&mut whole), [4, 6, 7, 8]);
    assert_eq!(told(&mut hidden), [5, 8]);
    assert_eq!((told(&mut first), told(&mut late)), (vec![4], vec![7]));
    drop((own, folder, whole, hidden, first, late));
    assert_eq!(shown.store.waiting(), 0);
}

/// What was missed comes from the history, and a stream goes on from there; a refresh is never told.
#[test]
fn the_history_is_told() {
    let mut shown = Shown::new();
    shown.apply(&put("a", "4"));
    let refresh = Request { refresh: Some(true), expires_at: NOW + SECOND, ..put("a", "") };
    shown.apply(&refresh);
    shown.apply(&put("a", "6"));
    let mut stream = shown.watch("a", false, true, 1);
    let mut one = shown.watch("a", false, false, 5);
    shown.apply(&refresh);
    shown.apply(&put("a", "8"));
    assert_eq!((told(&mut stream), told(&mut one)), (vec![4, 6, 8], vec![6]));
    let kept = shown.store.tree().list(&Path::new(b"a"), false).unwrap().node;
    assert_eq!(kept.value.as_deref(), Some(&b"8"[..]));
}

/// A thousand events are remembered, after a restart too; who asks for older ones is told which is the oldest.
#[test]
fn older_events_are_forgotten() {
    let mut shown = Shown::new();
    (0..1010).for_each(|n| shown.apply(&put("a", &n.to_string())));
    let restarted = Arc::new(Store::default());
    shown.bench.restarted().replace(&restarted);
    for store in [&shown.store, &restarted] {
        let wish = Wish { path: Path::new(b"b"), is_recursive: false, is_stream: false, since: 13 };
        let refusal = store.watch(wish.clone()).unwrap_err();
        assert_eq!((refusal.code, refusal.index), (Code::EventIndexCleared, 1013));
        assert_eq!(refusal.cause, "the requested history has been cleared [14/13]");
        assert!(store.watch(Wish { since: 14, ..wish }).is_ok());
    }
    assert_eq!(shown.bench.rows.len(), 1000 + 2);
}

/// A client that takes nothing is cut off, and one whose store was replaced is not left to wait.
#[test]
fn those_who_fall_behind_are_cut_off() {
    let mut shown = Shown::new();
    let mut slow = shown.watch("a", false, true, 0);
    (0..102).for_each(|n| shown.apply(&put("a", &n.to_string())));
    assert_eq!((told(&mut slow).len(), shown.store.waiting()), (100, 0));
    let mut waiting = shown.watch("a", false, false, 0);
    shown.bench.machine.replace(&shown.store);
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    assert!(std::pin::pin!(waiting.next()).poll(&mut context).is_ready());
}
