//! `cargo xtask etcd-suites`: runs etcd's black-box tests against Quorate's binaries. The tests are downloaded, not vendored.

mod command;
mod outcome;

pub use command::{Options, run};
