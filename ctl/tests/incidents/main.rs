//! The incident catalogue. Every incident is staged on real servers. A freshly started `quorate doctor` and dashboard
//! must both name its cause and its member, and the [driver](journey) must end it by following their advice. `catalogue` has
//! the incidents that need only processes, and `on_hosts` those that need hosts.
//!
//! By default each incident runs on one server, in rotation. `cargo xtask test --full` runs it on all three,
//! unless its row says otherwise.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and logs what it does"
)]

mod catalogue;
mod commits;
mod generated;
mod healthy;
mod incident;
mod journey;
mod lab;
mod network;
mod on_hosts;
mod operator;
mod paging;
mod reachability;
mod remedies;
mod staging;
