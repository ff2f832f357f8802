//! The hook for a simulated scheduler, and the operations that map directly onto it.

use std::pin::pin;
use std::sync::OnceLock;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::Instant;

/// Replaces the operating system's scheduler. It runs one thread at a time and switches only inside [`Scheduler::park`].
pub trait Scheduler: Send + Sync {
    /// Starts a thread.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>);
    /// Returns a waker that ends the calling thread's current or next [`Scheduler::park`].
    fn waker(&self) -> Waker;
    /// Suspends the calling thread until it is woken or the timeout passes. May return early.
    fn park(&self, timeout: Option<Duration>);
    /// Returns the next number of a repeatable sequence.
    fn random(&self) -> u64;
}

static SCHEDULER: OnceLock<&'static dyn Scheduler> = OnceLock::new();

/// Installs a scheduler for the rest of the process.
///
/// # Panics
/// If one is installed already.
pub fn install_scheduler(scheduler: &'static dyn Scheduler) {
    assert!(SCHEDULER.set(scheduler).is_ok(), "a scheduler is already installed");
}

pub(crate) fn simulated() -> Option<&'static dyn Scheduler> {
    SCHEDULER.get().copied()
}

/// Blocks the calling thread until `future` completes. Must not be called from an async task.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let Some(scheduler) = simulated() else { return futures::executor::block_on(future) };
    let (mut future, waker) = (pin!(future), scheduler.waker());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        scheduler.park(None);
    }
}

/// Blocks the calling thread for at least `duration`.
pub fn sleep(duration: Duration) {
    let Some(scheduler) = simulated() else { return std::thread::sleep(duration) };
    let deadline = Instant::now() + duration;
    while Instant::now() < deadline {
        scheduler.park(Some(deadline - Instant::now()));
    }
}

/// Returns a random number for timeouts, jitter and names. Not for secrets: it is predictable under simulation.
pub fn random() -> u64 {
    simulated().map_or_else(rand::random, Scheduler::random)
}
