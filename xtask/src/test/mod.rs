//! `cargo xtask test`: everything that CI runs, in the order that tells soonest what is wrong.

mod command;
#[cfg(test)]
mod environment_tests;
mod needs;
pub mod network;
mod suites;

pub use command::{Options, run};
pub use needs::{MAKE, Need, install};
