//! `cargo xtask bench`: the workloads of `docs/figures.md`. It compares the server with etcd under the load that
//! Kubernetes makes, the agent with a cron script, and the other tools' tasks with etcdctl.
//!
//! This module starts the clusters and reports the results. The Go program in `xtask/load` sends the requests through
//! etcd's client, and reads the servers' counters. The tasks have a separate client.

mod action;
mod api_server;
mod backups;
mod command;
mod command_cost;
mod contenders;
mod deployment;
mod disk;
mod generator;
mod interruption;
mod maintenance;
mod metric;
mod objects;
mod options;
mod outages;
mod phase;
mod report;
mod round;
mod sample;
mod scattered;
mod server_cases;
mod slow_disk;
mod statistics;
mod target;
mod tasks;

pub use command::run;
pub use options::Options;
