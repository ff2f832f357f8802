//! `cargo xtask etcd-suites`: runs etcd's black-box tests and its robustness checker against Quorate's binaries. The tests are
//! downloaded, not vendored.

mod build;
mod command;
mod outcome;
mod robustness;
mod runner;

pub use build::prepare;
pub use command::{Options, run};
