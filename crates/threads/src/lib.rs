//! Threads, blocking waits and randomness for the server.
//!
//! Each item forwards to the standard library, `parking_lot` or tokio, unless the process has installed a [`Scheduler`].
//! The simulator installs one, and so decides from its seed which thread runs when, while the server's code stays the same.

mod activity;
mod scheduler;
mod spawn;
mod sync;

pub use activity::{Activity, Busy};
pub use scheduler::{Scheduler, block_on, install_scheduler, random, sleep};
pub use spawn::{Interrupted, JoinHandle, spawn, spawn_blocking};
pub use sync::{Condvar, IoMutex};
