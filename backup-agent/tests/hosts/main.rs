//! Tests on hosts with systemd, sshd and a kubelet (`testbed::hosts`). They need root, for namespaces.

mod containers;
mod layouts;
mod no_flags;
mod recovery;

use std::path::{Path, PathBuf};

/// Quorate's server, which the workspace builds next to the agent.
fn quorate_server() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_quorate-backup-agent")).with_file_name("quorate-server")
}
