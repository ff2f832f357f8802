//! Fault injection against real processes: kills, partitions, pauses, shutdowns and bad startup input. Client histories are
//! recorded and checked afterwards. Behaviour without faults is covered by the `it` suite.
//!
//! `FAULT_SEED=N` repeats the random choices of a run. The partition tests need root for network namespaces.
//! `FAULT_SERVER=PATH` runs the tests that use `Fixture` against another binary, such as etcd or an older release.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bad_start;
mod catch_up;
mod crash;
mod disk;
mod fixture;
mod history;
mod journal;
mod leader_transfer;
mod leases;
mod linearizable;
mod load;
mod log_end;
mod membership;
mod namespaces;
mod outages;
mod partition;
mod pause;
mod power_loss;
mod query;
mod raft_logging;
mod rpc;
mod sick_member;
mod slow_disk;
mod stalled_disk;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "each suite uses a part of it")]
mod support;
