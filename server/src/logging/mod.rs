//! Writes the server's log in etcd's format to the configured outputs. Only `main` uses this module; other code calls `tracing`.

mod format;
mod open;
mod queue;
mod rotating;
mod sinks;

pub use open::{LogError, fatal, flush, open};
