//! The v2 etcdctl: `ETCDCTL_API=2`, whose measure is that of etcd 3.4.23.
//!
//! ```text
//! run → arguments (Go's flag rules) → commands, definition (what there is) → help
//!  └→ command (one file per command or group) → session (flags and variables) → client → wire → tls
//!                                             └→ keys (requests and answers) → print
//! successor (what API 3 has instead, for whoever types a v2 command there)
//! ```
//! It shares with the rest of the program the terminal, the password prompt, DNS and Go's formats. Its errors and exit
//! codes are its own.

mod arguments;
mod client;
mod command;
mod command_table;
mod definition;
mod endpoint;
mod error;
mod help;
mod interrupt;
mod keys;
mod print;
mod run;
mod session;
mod v3_hint;
mod tls;
mod transport;

pub use run::{is_asked_for, run};
pub use v3_hint::in_v3;
