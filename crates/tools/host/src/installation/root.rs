//! Where the host's files are.

use std::path::PathBuf;

/// Names the directory where the host's file system is mounted, for a tool that runs in a container.
const ROOT_VARIABLE: &str = "QUORATE_HOST_ROOT";

/// `$QUORATE_HOST_ROOT`, or `/`.
pub fn host_root() -> PathBuf {
    let root = std::env::var_os(ROOT_VARIABLE).and_then(|root| std::path::absolute(root).ok());
    root.unwrap_or_else(|| PathBuf::from("/"))
}
