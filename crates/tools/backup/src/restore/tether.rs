//! Starts a program that the kernel kills when this process dies, even by SIGKILL.
//!
//! Only the child can ask for that, and running code between `fork` and `exec` needs `unsafe`. So the child is first the
//! agent's own binary, which asks, and then replaces itself with the program.
//!
//! The program's own children are not covered, so a wrapper script must start the server with `exec`.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_advice::QUORATE;

use crate::error::{BackupError, Result};

/// The hidden command below `quorate backup` that calls [`Tethered::run`].
pub const COMMAND: &str = "run-tethered";

#[derive(clap::Args, Debug)]
pub struct Tethered {
    parent_id: u32,
    program: PathBuf,
    #[arg(last = true)]
    arguments: Vec<OsString>,
}

/// A command to which the program's arguments can be added. The kernel watches the thread that spawns it, so spawn it
/// on the main thread. Only Linux has this feature.
pub(super) fn command(program: &Path) -> Command {
    if !cfg!(target_os = "linux") {
        return Command::new(program);
    }
    // Unlike the binary's path, this link survives an upgrade of the package.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(QUORATE).arg("backup");
    command.arg(COMMAND).arg(std::process::id().to_string()).arg(program).arg("--");
    command
}

impl Tethered {
    /// Returns only on failure.
    pub fn run(self) -> Result<()> {
        die_with_parent().map_err(BackupError::io("start", &self.program))?;
        // The kernel sends no signal for a parent that is gone already.
        if std::os::unix::process::parent_id() != self.parent_id {
            return Err(BackupError::Cancelled);
        }
        let error = Command::new(&self.program).args(&self.arguments).exec();
        Err(BackupError::io("start", &self.program)(error))
    }
}

fn die_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    Ok(())
}
