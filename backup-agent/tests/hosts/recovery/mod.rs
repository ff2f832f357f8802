//! In-place recovery and `rejoin`, run as an operator would run them.

mod any_host;
mod benchmark;
mod containers;
mod disasters;
mod export;
mod getting_started;
mod guards;
mod guidance;
mod mistakes;
mod operator;
mod pairs;
mod rancher;
mod rebuild;
mod released;
mod rollback;
mod ssh;
mod two_clusters;
mod user_setups;
mod wal;
mod wizard;
