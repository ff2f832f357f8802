//! `cargo xtask bench-growth`: measures how one member scales with the number of keys, watchers and leases.

mod command;
mod joining;
mod keys;
mod load;
mod results;
mod watchers_and_leases;

pub use command::{Options, run};
