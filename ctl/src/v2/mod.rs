//! The v2 etcdctl, selected by `ETCDCTL_API=2` and compatible with etcdctl 3.4.23.
//!
//! - `run` parses the command line with `arguments`, according to `command_table`.
//! - `command` has one module per command or group. These use `keys` and `print`.
//! - `session` builds a `client`, which sends requests through `transport` and `tls`.
//! - `v3_hint` suggests the v3 equivalent when a v2 command is typed in v3 mode.
//!
//! It shares terminal I/O, the password prompt, DNS and Go's formats with the v3 commands, but has
//! separate errors and exit codes.
//!
//! Unlike the original, it accepts flags anywhere before `--`, `exec-watch` without options, and
//! endpoints without `http://`. It grants two roles for `--roles a,b`, and tries endpoints in order.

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
mod tls;
mod transport;
mod v3_hint;

pub use run::{is_selected, run};
pub use v3_hint::suggest_v3_command;
