//! In-place recovery and `rejoin`, run as an operator would run them.

mod any_host;
pub mod benchmark;
mod blank_hosts;
pub mod containers;
mod defaults;
mod disasters;
mod every_host;
mod export;
mod getting_started;
mod guards;
mod guidance;
mod mismatch;
mod mistakes;
mod one_cluster;
pub mod operator;
mod pairs;
mod preview;
mod rancher;
mod rebuild;
mod released;
mod replacement;
mod rollback;
mod ssh;
mod user_setups;
mod wal;
mod webhook;
mod wizard;
