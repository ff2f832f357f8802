//! Between the threads that serve clients and those of raft: what belongs together crosses with one wake.
//!
//! A thread that is woken for the first of twenty calls often runs at once, does that one and sleeps again: twenty wakes, and
//! as many messages or writes to a socket. Nothing here waits for a clock, or for calls that have not come.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::{self, Handle};
use tokio::sync::{Notify, mpsc, oneshot};

/// A queue of up to `limit` items.
pub(crate) fn queue<T>(limit: usize) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel(limit);
    let bell = Arc::<Bell>::default();
    (Sender { items: sender, bell: bell.clone() }, Receiver { items: receiver, bell })
}

/// The receiver is gone.
#[derive(Debug)]
pub(crate) struct Closed;

/// Where callers hand in.
pub(crate) struct Sender<T> {
    items: mpsc::Sender<T>,
    bell: Arc<Bell>,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender { items: self.items.clone(), bell: self.bell.clone() }
    }
}

/// Where raft takes out. It never waits on the channel itself, which would wake it for each item.
pub(crate) struct Receiver<T> {
    items: mpsc::Receiver<T>,
    bell: Arc<Bell>,
}

#[derive(Default)]
struct Bell {
    rung: Notify,
    /// Runtimes that are about to ring. Each rings for itself, so that a busy one holds up no other.
    due: Mutex<Vec<runtime::Id>>,
}

/// Rings when it is dropped: by its task, or with a runtime that ends.
struct Ringer(Arc<Bell>, runtime::Id);

impl Drop for Ringer {
    fn drop(&mut self) {
        self.0.due.lock().retain(|due| *due != self.1);
        self.0.rung.notify_one();
    }
}

impl<T> Sender<T> {
    /// Queues an item. The receiver is woken once this runtime has run the tasks that are ready now.
    pub(crate) async fn send(&self, item: T) -> Result<(), Closed> {
        self.items.send(item).await.map_err(|_| Closed)?;
        let runtime = Handle::current();
        let mut due = self.bell.due.lock();
        if !due.contains(&runtime.id()) {
            due.push(runtime.id());
            drop(due);
            let ringer = Ringer(self.bell.clone(), runtime.id());
            runtime.spawn(async move { drop(ringer) });
        }
        Ok(())
    }
}

impl<T> Receiver<T> {
    /// Waits until there is an item.
    pub(crate) async fn filled(&self) {
        while self.items.is_empty() {
            self.bell.rung.notified().await;
        }
    }

    /// All that is there.
    pub(crate) fn take(&mut self) -> Vec<T> {
        let n = self.items.len();
        let mut items = Vec::with_capacity(n);
        items.extend(std::iter::from_fn(|| self.items.try_recv().ok()).take(n));
        items
    }
}

/// The way back to one who waits for an answer.
pub(crate) struct Caller<T> {
    answer: oneshot::Sender<T>,
    runtime: Handle,
}

impl<T: Send + 'static> Caller<T> {
    /// A caller on this runtime, and where it hears its answer.
    pub(crate) fn new() -> (Caller<T>, oneshot::Receiver<T>) {
        let (answer, heard) = oneshot::channel();
        (Caller { answer, runtime: Handle::current() }, heard)
    }

    /// Answers a caller, unless it has given up.
    pub(crate) fn answer(self, answer: T) {
        let _ = self.answer.send(answer);
    }

    /// Has each runtime answer its own callers, so that a connection finds all its answers when it is woken.
    pub(crate) fn answer_all(mut answers: Vec<(Caller<T>, T)>) {
        let each = |answers: Vec<(Caller<T>, T)>| {
            answers.into_iter().for_each(|(caller, answer)| caller.answer(answer));
        };
        while let [(first, _), _, ..] = &answers[..] {
            let runtime = first.runtime.clone();
            let id = runtime.id();
            let others = answers.extract_if(.., |(caller, _)| caller.runtime.id() != id).collect();
            let own = std::mem::replace(&mut answers, others);
            runtime.spawn(async move { each(own) });
        }
        each(answers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;
    use tokio::runtime::{Builder, Runtime};
    use tokio::task::yield_now;

    /// It runs its tasks only while it is told to.
    fn runtime() -> Runtime {
        Builder::new_current_thread().build().unwrap()
    }

    #[test]
    fn the_receiver_is_woken_after_the_senders_turn() {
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
    fn no_item_is_left_by_a_runtime_that_ends_while_another_stands_still() {
        let (busy, ending, (sender, receiver)) = (runtime(), runtime(), queue(8));
        let mut filled = pin!(receiver.filled());
        assert_eq!(filled.as_mut().now_or_never(), None);
        busy.block_on(sender.send(1)).unwrap();
        ending.block_on(sender.send(2)).unwrap();
        drop(ending);
        assert_eq!(filled.now_or_never(), Some(()));
    }

    #[test]
    fn each_runtime_answers_its_own_callers() {
        let runtimes = [runtime(), runtime()];
        let (callers, mut heard): (Vec<_>, Vec<_>) =
            (0..4).map(|n| runtimes[n % 2].block_on(async { Caller::new() })).unzip();
        Caller::answer_all(callers.into_iter().zip(0..).collect());
        let mut after_a_turn_of = |runtime: &Runtime| {
            runtime.block_on(yield_now());
            heard.iter_mut().map(|heard| heard.try_recv().ok()).collect::<Vec<_>>()
        };
        assert_eq!(after_a_turn_of(&runtimes[1]), [None, Some(1), None, Some(3)]);
        assert_eq!(after_a_turn_of(&runtimes[0]), [Some(0), None, Some(2), None]);
    }
}
