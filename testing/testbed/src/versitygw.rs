//! A strict S3 server, other people's: it checks signatures and checksums as AWS does. `cargo xtask stores` makes it; a test
//! only finds and starts it.

use std::path::PathBuf;

use super::reference::reference_home;

/// The Go module's version, which is part of the folder's name: an old program is never run.
pub const VERSITYGW: &str = "v1.8.0";

/// The folder of the program, beside real etcd.
pub fn versitygw_folder() -> PathBuf {
    reference_home().join("stores").join(format!("versitygw-{VERSITYGW}"))
}

/// The program.
///
/// # Panics
/// Where it is not there: a comparison that did not take place must not pass.
pub fn versitygw() -> PathBuf {
    let path = versitygw_folder().join("versitygw");
    assert!(path.exists(), "{} is missing. Run `cargo xtask stores` first.", path.display());
    path
}
