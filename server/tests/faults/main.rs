//! Whole members as real processes, broken on purpose: killed, cut off, paused, told to stop, started on bad input. What
//! clients were told is written down and judged afterwards. What works while nothing is broken is the `it` suite's part.
//!
//! `FAULT_SEED=N` repeats the choices of a run. The partitions need root (network namespaces).
//! `FAULT_SERVER=PATH` runs the tests that use `Stage` against another binary, such as etcd or an older release.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod ask;
mod bad_start;
mod catch_up;
mod crash;
mod disk;
mod handover;
mod history;
mod journal;
mod leases;
mod linearizable;
mod load;
mod log_end;
mod membership;
mod namespaces;
mod partition;
mod pause;
mod power_loss;
mod raft_logging;
mod rpc;
mod slow_disk;
mod stage;
mod stalled_disk;
