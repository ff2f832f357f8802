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
//!
//! `docs/ctl.md` lists the differences from etcd's tools that can affect a script. These are intentional too. `ctl`:
//!
//! - has its own help and completion, does not log retries, and shows progress only on a terminal.
//! - hides secrets in `--debug`, and the values of unknown variables.
//! - compares leases in a transaction and rejects unknown operators, where `etcdctl` crashes.
//! - times out in `lease list`, `lease timetolive`, `lease keep-alive --once` and `user list`, when `snapshot save`
//!   cannot connect, and on a locked database.
//! - sends one request for a sorted or filtered `get --stream`, which servers cannot stream.
//! - reports where a file is damaged, never modifies a snapshot that it reads, and cleans up after a failed restore.
//! - restores with the new voters in `meta/confState`.
//! - accepts an `http://` or `https://` endpoint without a port, and a path or an unescaped IPv6 zone in an endpoint
//!   without a scheme.
//! - never uses TLS with `unix://`. `etcdctl` does if it has certificates, and expects the socket's file name in the
//!   server's.
//! - uses `--discovery-srv` for `endpoint` and `defrag`.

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
