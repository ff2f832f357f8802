//! Starts long-lived threads and one-off blocking work.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{fmt, io, thread};

use futures::future::Either;
use tokio::sync::oneshot;

use crate::scheduler::{Scheduler, block_on, simulated};

/// A thread started by [`spawn`]. Dropping the handle detaches the thread.
#[derive(Debug)]
pub struct JoinHandle<T>(Either<thread::JoinHandle<T>, oneshot::Receiver<T>>);

/// The work panicked, or the runtime shut down before running it.
#[derive(Clone, Copy, Debug)]
pub struct Interrupted;

impl fmt::Display for Interrupted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("background work panicked or was cancelled")
    }
}

impl std::error::Error for Interrupted {}

impl<T> JoinHandle<T> {
    /// Blocks until the thread ends. Must not be called from an async task.
    ///
    /// # Errors
    /// The thread panicked.
    pub fn join(self) -> Result<T, Interrupted> {
        match self.0 {
            Either::Left(thread) => thread.join().map_err(|_| Interrupted),
            Either::Right(result) => block_on(result).map_err(|_| Interrupted),
        }
    }
}

/// Starts a named thread.
///
/// # Errors
/// The operating system cannot create another thread.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Ok(JoinHandle(match simulated() {
        None => Either::Left(thread::Builder::new().name(name.to_owned()).spawn(work)?),
        Some(scheduler) => Either::Right(spawn_simulated(scheduler, name, work)),
    }))
}

/// Runs `work` outside the async runtime's threads. It starts at once and finishes even if the future is dropped.
///
/// # Errors
/// See [`Interrupted`].
pub fn spawn_blocking<T, F>(work: F) -> impl Future<Output = Result<T, Interrupted>> + Send
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let running = match simulated() {
        None => Either::Left(tokio::task::spawn_blocking(work)),
        Some(scheduler) => Either::Right(spawn_simulated(scheduler, "blocking", work)),
    };
    async move {
        match running {
            Either::Left(task) => task.await.map_err(|_| Interrupted),
            Either::Right(result) => result.await.map_err(|_| Interrupted),
        }
    }
}

fn spawn_simulated<T: Send + 'static>(
    scheduler: &dyn Scheduler,
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let (sender, result) = oneshot::channel();
    let run = move || {
        if let Ok(value) = catch_unwind(AssertUnwindSafe(work)) {
            // The receiver no longer exists if the thread was detached.
            let _ = sender.send(value);
        }
    };
    scheduler.spawn(name, Box::new(run));
    result
}
