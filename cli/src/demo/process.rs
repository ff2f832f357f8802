//! A member or the backup agent, running in the background with its output in a log file.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use quorate_backup::restore::loopback_server::log_tail;

use super::error::{DemoError, Result};

/// Dropping it kills the process.
pub struct Process {
    name: String,
    command: Command,
    log: PathBuf,
    child: Child,
}

impl Process {
    pub fn start(name: &str, mut command: Command, dir: &Path) -> Result<Self> {
        let log = dir.join(format!("{name}.log"));
        let open = || File::options().create(true).append(true).open(&log);
        command.stdout(open().map_err(DemoError::file("create", &log))?);
        command.stderr(open().map_err(DemoError::file("open", &log))?);
        // In its own process group, it does not receive the terminal's Ctrl-C or Ctrl-Z.
        command.stdin(Stdio::null()).current_dir(dir).process_group(0);
        let child = spawn(&mut command)?;
        Ok(Self { name: name.to_owned(), command, log, child })
    }

    pub fn restart(&mut self) -> Result<()> {
        self.kill();
        self.child = spawn(&mut self.command)?;
        Ok(())
    }

    pub fn kill(&mut self) {
        // These fail only if the process has already exited.
        self.child.kill().ok();
        self.child.wait().ok();
    }

    pub fn check_running(&mut self) -> Result<()> {
        let Ok(Some(status)) = self.child.try_wait() else {
            return Ok(());
        };
        let message = format!("{} exited unexpectedly ({status}); its log ends with:", self.name);
        Err(DemoError::failed(format!("{message}\n{}", log_tail(&self.log))))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn spawn(command: &mut Command) -> Result<Child> {
    command.spawn().map_err(DemoError::file("start", Path::new(command.get_program())))
}
