//! Lets a monitor detect that a worker thread is stuck in one operation. The worker does not have to read
//! a clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The operations of one worker. Clones observe the same worker.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// Incremented when an operation starts and when it ends, so it is odd while one is running.
    transitions: Arc<AtomicU64>,
}

/// A guard that marks an operation as running until the guard is dropped.
#[must_use = "the operation ends when this is dropped"]
pub struct Busy<'a>(&'a Activity);

impl Activity {
    /// Starts an operation. Operations of one worker must not overlap.
    pub fn begin(&self) -> Busy<'_> {
        self.transitions.fetch_add(1, Ordering::Relaxed);
        Busy(self)
    }

    /// Identifies the running operation; `None` while the worker is idle.
    pub fn running(&self) -> Option<u64> {
        Some(self.transitions.load(Ordering::Relaxed)).filter(|count| count % 2 == 1)
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.transitions.fetch_add(1, Ordering::Relaxed);
    }
}
