//! `cargo xtask soak`: crashes members repeatedly under write load, for more rounds than the tests do.

mod command;

pub use command::{Options, run};
