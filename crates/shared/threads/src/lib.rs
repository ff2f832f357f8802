//! Concurrency primitives for the server: threads, blocking waits, randomness and shared memory budgets.
//!
//! Threads, waits and randomness forward to the standard library, `parking_lot` or tokio, unless the process has installed a
//! [`Scheduler`]. The simulator installs one, so that the simulation's seed determines the order in which threads run. The
//! server's code is the same in both cases.

mod activity;
mod budget;
mod scheduler;
mod spawn;
mod sync;

pub use activity::{Activity, Busy};
pub use budget::{Budget, Part};
pub use scheduler::{Scheduler, block_on, install_scheduler, random, sleep};
pub use spawn::{Interrupted, JoinHandle, spawn, spawn_blocking};
pub use sync::{Condvar, IoMutex};
