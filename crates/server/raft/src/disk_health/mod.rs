//! Detects a stalled or slow disk, and moves leadership away from it.
//!
//! Heartbeats never wait for the disk, so raft alone would keep a leader that cannot write.

mod slow;
mod stall;
mod step_down;

pub(crate) use slow::SyncTimes;
pub use stall::Stall;
pub(crate) use stall::{StallMonitor, StallState};
pub(crate) use step_down::{DISK_REPORT, DiskReport, step_down_on_bad_disk};
