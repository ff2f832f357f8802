//! What every command is given. Libraries do not depend on this crate, and do not print.
//!
//! ```text
//! context     the value that a command receives
//! connection  the connection flags, their sources, and the choice of the cluster
//! ui          the terminal: output, warnings, prompts and progress
//! error       a failure with its hint and exit code
//! ```

#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod connection;
mod context;
pub mod error;
mod runtime;
pub mod ui;

pub use context::{Context, PluginSession};
pub use error::{Error, Result};
pub use runtime::{Threads, block_on};
pub use ui::{Menu, Output, Ui};
