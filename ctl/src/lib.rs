//! `quorate ctl`: a drop-in replacement for `etcdctl` and `etcdutl`. When invoked through a symlink
//! with one of those names, it behaves like that program.
//!
//! - `cli` parses the command line with clap, following Go's flag rules.
//! - `command` has one module per command, built on `quorate-client`.
//! - `print` has one module per output format.
//! - `offline` reads stopped members through `quorate-etcd-files` and `quorate-storage`.
//! - `v2` is the separate v2 etcdctl, selected by `ETCDCTL_API=2`.
//! - `go`, `input`, `log` and `failure` provide Go's text formats, and etcdctl's input, log lines and exit codes.
//!
//! Results go to stdout. Errors go to stderr as `Error: …`, with etcdctl's exit codes.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod access;
mod cli;
mod command;
mod connect;
mod entry;
mod failure;
mod go;
mod input;
mod log;
mod offline;
mod print;
mod v2;

pub use access::Access;
pub use cli::{Cli, with_go_syntax};
pub use entry::{Name, parse, parse_typed, run, run_as, run_v2_if_selected};
pub use failure::exit::BAD_ARGS;
pub use input::ask_password;

const CTL: &str = "etcdctl";

/// When invoked under this name, only the offline commands are available.
const UTL: &str = "etcdutl";

/// The name of these commands in `quorate`.
const IN_QUORATE: &str = "quorate ctl";

/// Whether the program stands in for one of etcd's, and so leaves out Quorate's additions.
fn has_etcds_name(program: &str) -> bool {
    matches!(program, CTL | UTL)
}
