//! `cargo xtask bench`: runs the same load against Quorate, etcd 3.7.4 and an echo server. The echo server is the baseline
//! ("floor"): the cost of the RPC layer alone.
//!
//! Throughput means little when clients and servers share two cores, so the main metric is server CPU time per operation.

mod backups;
mod case;
mod command;
mod disk;
mod drive;
mod fanout;
mod floor;
mod growth;
mod histogram;
mod operation;
mod report;

pub use backups::{Options as BackupsOptions, run as run_backups};
pub use command::{Options, run};
pub use floor::{EchoOptions, serve as serve_echo};
pub use growth::{Options as GrowthOptions, run as run_growth};
