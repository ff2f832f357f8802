//! Passes requests and responses between the client-serving threads and raft's threads, with one wakeup per batch.
//!
//! A thread that is woken for the first of twenty requests often runs at once, handles that one and sleeps again. That
//! costs twenty wakeups and as many messages or socket writes. Batching here never waits for a timer or for future
//! requests.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::{self, Handle};
use tokio::sync::{Notify, mpsc, oneshot};

/// Creates a queue that holds at most `limit` items.
pub(crate) fn queue<T>(limit: usize) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel(limit);
    let wakeup = Arc::<Wakeup>::default();
    (Sender { items: sender, wakeup: wakeup.clone() }, Receiver { items: receiver, wakeup })
}

/// The receiver has been dropped.
#[derive(Debug)]
pub(crate) struct Closed;

pub(crate) struct Sender<T> {
    items: mpsc::Sender<T>,
    wakeup: Arc<Wakeup>,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender { items: self.items.clone(), wakeup: self.wakeup.clone() }
    }
}

/// Raft's end of the queue. It never waits on the channel itself, which would wake it for each item.
pub(crate) struct Receiver<T> {
    items: mpsc::Receiver<T>,
    wakeup: Arc<Wakeup>,
}

#[derive(Default)]
struct Wakeup {
    notify: Notify,
    /// Runtimes with a wakeup pending. Each runtime sends a separate wakeup, so that a busy runtime does not delay the
    /// others.
    due: Mutex<Vec<runtime::Id>>,
}

/// Wakes the receiver when dropped. The guard is moved into a spawned task, so it is dropped when that task runs or
/// when the task's runtime shuts down.
struct WakeGuard(Arc<Wakeup>, runtime::Id);

impl Drop for WakeGuard {
    fn drop(&mut self) {
        self.0.due.lock().retain(|due| *due != self.1);
        self.0.notify.notify_one();
    }
}

impl<T> Sender<T> {
    /// Queues an item. The receiver is woken once this runtime has run the tasks that are ready now.
    pub(crate) async fn send(&self, item: T) -> Result<(), Closed> {
        self.items.send(item).await.map_err(|_| Closed)?;
        let runtime = Handle::current();
        let mut due = self.wakeup.due.lock();
        if !due.contains(&runtime.id()) {
            due.push(runtime.id());
            drop(due);
            let guard = WakeGuard(self.wakeup.clone(), runtime.id());
            runtime.spawn(async move { drop(guard) });
        }
        Ok(())
    }
}

impl<T> Receiver<T> {
    /// Waits until the queue is not empty.
    pub(crate) async fn filled(&self) {
        while self.items.is_empty() {
            self.wakeup.notify.notified().await;
        }
    }

    /// Removes all queued items.
    pub(crate) fn take(&mut self) -> Vec<T> {
        let n = self.items.len();
        let mut items = Vec::with_capacity(n);
        items.extend(std::iter::from_fn(|| self.items.try_recv().ok()).take(n));
        items
    }
}

/// The response channel of one waiting caller.
pub(crate) struct Caller<T> {
    response_tx: oneshot::Sender<T>,
    runtime: Handle,
}

impl<T: Send + 'static> Caller<T> {
    /// Creates a caller on the current runtime, and the receiver for its response.
    pub(crate) fn new() -> (Caller<T>, oneshot::Receiver<T>) {
        let (response_tx, response_rx) = oneshot::channel();
        (Caller { response_tx, runtime: Handle::current() }, response_rx)
    }

    /// Sends the response. Does nothing if the caller has gone.
    pub(crate) fn answer(self, response: T) {
        let _ = self.response_tx.send(response);
    }

    /// Delivers each response on its caller's runtime, so that a connection finds all its responses in one wakeup.
    pub(crate) fn respond_all(mut responses: Vec<(Caller<T>, T)>) {
        let send_each = |responses: Vec<(Caller<T>, T)>| {
            responses.into_iter().for_each(|(caller, response)| caller.answer(response));
        };
        // Spawn one task for each runtime. A single remaining response is sent directly.
        while let [(first, _), _, ..] = &responses[..] {
            let runtime = first.runtime.clone();
            let id = runtime.id();
            let others =
                responses.extract_if(.., |(caller, _)| caller.runtime.id() != id).collect();
            let same_runtime = std::mem::replace(&mut responses, others);
            runtime.spawn(async move { send_each(same_runtime) });
        }
        send_each(responses);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;
    use tokio::runtime::{Builder, Runtime};
    use tokio::task::yield_now;

    /// A runtime that runs tasks only during `block_on`.
    fn runtime() -> Runtime {
        Builder::new_current_thread().build().unwrap()
    }

    #[test]
    fn receiver_is_woken_once_per_batch() {
        let (serving, (sender, mut receiver)) = (runtime(), queue(8));
        for _turn in 0..2 {
            {
                let mut filled = pin!(receiver.filled());
                for item in 0..3 {
                    assert_eq!(filled.as_mut().now_or_never(), None);
                    serving.block_on(sender.send(item)).unwrap();
                }
                serving.block_on(yield_now());
                assert_eq!(filled.now_or_never(), Some(()));
            }
            assert_eq!(receiver.take(), [0, 1, 2]);
        }
    }

    #[test]
    fn dropped_runtime_still_wakes_the_receiver() {
        let (busy, ending, (sender, receiver)) = (runtime(), runtime(), queue(8));
        let mut filled = pin!(receiver.filled());
        assert_eq!(filled.as_mut().now_or_never(), None);
        busy.block_on(sender.send(1)).unwrap();
        ending.block_on(sender.send(2)).unwrap();
        drop(ending);
        assert_eq!(filled.now_or_never(), Some(()));
    }

    #[test]
    fn each_runtime_responds_to_its_own_callers() {
        let runtimes = [runtime(), runtime()];
        let (callers, mut response_rx): (Vec<_>, Vec<_>) =
            (0..4).map(|n| runtimes[n % 2].block_on(async { Caller::new() })).unzip();
        Caller::respond_all(callers.into_iter().zip(0..).collect());
        let mut after_a_turn_of = |runtime: &Runtime| {
            runtime.block_on(yield_now());
            response_rx
                .iter_mut()
                .map(|response_rx| response_rx.try_recv().ok())
                .collect::<Vec<_>>()
        };
        assert_eq!(after_a_turn_of(&runtimes[1]), [None, Some(1), None, Some(3)]);
        assert_eq!(after_a_turn_of(&runtimes[0]), [Some(0), None, Some(2), None]);
    }
}
