//! `cargo xtask bench`: compares Quorate and etcd under the load that Kubernetes makes.
//!
//! This module starts the clusters and reports the results. The Go program in `xtask/load` sends the requests through
//! etcd's client, and reads the servers' counters.

mod action;
mod api_server;
mod command;
mod deployment;
mod disk;
mod maintenance;
mod metric;
mod objects;
mod options;
mod phase;
mod report;
mod round;
mod sample;
mod scattered;
mod slow_disk;
mod target;

pub use command::run;
pub(super) use disk::SlowDisk;
pub use options::Options;
