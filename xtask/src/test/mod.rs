//! `cargo xtask test`: everything that CI runs, fastest feedback first.

mod command;
#[cfg(test)]
mod environment_tests;
pub mod network;
mod prerequisites;
mod suites;

pub use command::{Options, run};
pub use prerequisites::{MAKE, Prerequisite, install};
