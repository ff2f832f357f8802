//! `cargo xtask bench --tasks`: times the commands and dashboard tasks that read or write much, each beside its peer.
//!
//! `catalogue` lists the tasks and their targets. A task runs in a `scene`, which is a cluster with its data and an S3 store.
//! Every task checks its result, so that a failure never counts as fast.

pub mod backups;
mod catalogue;
mod client;
pub mod data;
pub mod deltas;
mod health;
mod options;
mod report;
mod runner;
mod scans;
mod scene;
mod setup;
pub mod shell;
pub mod store;
mod terminal;
mod undo;

pub use options::Options;
pub use report::Report;
pub use runner::run;
