//! Locates versitygw, an S3 server that checks signatures and checksums as strictly as AWS. `cargo xtask stores` builds it.

use std::path::PathBuf;

use super::reference::reference_home;

/// The Go module's version. It is part of the directory name, so that a stale build is never run.
pub const VERSITYGW: &str = "v1.8.0";

pub fn versitygw_dir() -> PathBuf {
    reference_home().join("stores").join(format!("versitygw-{VERSITYGW}"))
}

/// # Panics
/// If the binary is missing, so that the test cannot pass without running it.
pub fn versitygw() -> PathBuf {
    let path = versitygw_dir().join("versitygw");
    assert!(path.exists(), "{} is missing. Run `cargo xtask stores` first.", path.display());
    path
}
