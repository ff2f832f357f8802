//! `cargo xtask stores`: installs third-party object stores for the backup agent's tests.

mod command;

pub use command::{Options, ensure, run};
