//! `cargo xtask hosts`: installs Kubernetes and the Debian system for the test hosts of `testbed::hosts`.

mod command;

pub use command::{Options, download, run};
