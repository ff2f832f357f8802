//! The simulated universe: time, randomness, processes, threads, network and disk. It knows nothing about etcd.
//!
//! The state is global because a process runs exactly one simulation, and only one of its threads runs at a time.

pub mod disk;
mod event_loop;
pub mod net;
mod process;
pub mod random;
mod threads;
pub mod trace;

pub use event_loop::{now, run, sleep, wake_at};
pub use process::Process;
