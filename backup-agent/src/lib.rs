//! The commands and long-running roles of the backup agent, on top of `quorate-backup` and `quorate-recovery`.
//!
//! ```text
//! cli      flags, prompts and output, one file per command
//! daemon   the long-running agent: scheduler, delta recorder, lease, metrics
//! pod      the Helm chart's init container, sidecar and hook
//! ```

#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod cli;
mod daemon;
mod pod;
