//! `cargo xtask bench-requests`: measures each kind of request with small values, against Quorate, etcd 3.7.4 and an echo
//! server. The echo server is the baseline ("floor"): the cost of the RPC layer alone.

mod command;
mod disk;
mod floor;
mod preload;
mod report;

pub use command::{Options, run};
pub use floor::{EchoOptions, serve as serve_echo};
