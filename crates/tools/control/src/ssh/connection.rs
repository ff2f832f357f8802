//! One local account's multiplexed connection to a host, and the `ssh` command lines that use it.

use std::io::{self, Read, Seek};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_files::private_temp_dir;
use tempfile::TempDir;

use super::account::Account;
use super::destination::Destination;
use super::error::Cause;
use super::process::{Finished, Process, TEXT_BYTES_MAX};

/// None of them may concern host keys.
const OPTIONS: [&str; 5] = [
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
    "ControlMaster=auto",
    "ControlPersist=60",
    // A quieter level in the user's config would hide the cause of a failure.
    "LogLevel=ERROR",
];
const SILENT: [&str; 2] = ["BatchMode=yes", "ConnectTimeout=10"];
/// The host has responded already. The timeout includes the time that the prompts of a jump host take.
const PROMPTING: [&str; 1] = ["ConnectTimeout=120"];

pub(super) struct Connection {
    destination: Destination,
    config: Option<PathBuf>,
    pub account: Account,
    /// A private directory for the control socket. Without one, each command opens its own connection.
    sockets: Option<TempDir>,
}

impl Connection {
    /// The first command connects.
    pub fn new(destination: Destination, config: Option<PathBuf>, account: Account) -> Self {
        let sockets = socket_dir(&account).ok();
        Self { destination, config, account, sockets }
    }

    /// Starts a remote command. `ssh` does not prompt.
    pub fn start(&self, remote: &str) -> Result<Process, Cause> {
        let mut command = self.command(&SILENT);
        // A jump host's `ssh` does not inherit BatchMode. Since OpenSSH 8.4, these keep it off the terminal.
        command.env("SSH_ASKPASS", "false").env("SSH_ASKPASS_REQUIRE", "force");
        command.args(["-T", "--", &self.destination.to_string(), remote]);
        Process::spawn(command, &self.account)
    }

    pub async fn run(&self, remote: &str) -> Result<Finished, Cause> {
        self.start(remote)?.finish().await
    }

    /// Runs a remote command, and blocks. `ssh` may prompt, for which it opens the terminal itself.
    pub fn run_with_prompts(&self, remote: &str) -> Result<Finished, Cause> {
        let mut command = self.command(&PROMPTING);
        command.args(["-T", "--", &self.destination.to_string(), remote]);
        let mut run = || {
            // Not a pipe, which the master connection or a proxy may keep open.
            let mut log = tempfile::tempfile()?;
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log.try_clone()?);
            let output = self.account.assume(|| command.spawn())?.wait_with_output()?;
            let mut stderr = Vec::new();
            log.rewind()?;
            log.take(TEXT_BYTES_MAX as u64).read_to_end(&mut stderr)?;
            io::Result::Ok((output, String::from_utf8_lossy(&stderr).into_owned()))
        };
        let (output, stderr) = run().map_err(|error| Cause::NoClient(error.to_string()))?;
        Finished::new(output.status.code(), &output.stdout, stderr, &self.account)
    }

    fn command(&self, options: &[&str]) -> Command {
        let mut command = self.account.command("ssh");
        for option in OPTIONS.iter().chain(options) {
            command.args(["-o", option]);
        }
        command.arg("-S").arg(self.socket().unwrap_or_else(|| "none".into()));
        if let Some(config) = &self.config {
            command.arg("-F").arg(config);
        }
        command
    }

    fn socket(&self) -> Option<PathBuf> {
        self.sockets.as_ref().map(|dir| dir.path().join("ssh"))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if !self.socket().is_some_and(|socket| socket.exists()) {
            return;
        }
        let mut command = self.command(&SILENT);
        command.args(["-O", "exit", "--", &self.destination.to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // If this fails, the connection closes after `ControlPersist`.
        let _ = self.account.assume(|| command.status());
    }
}

fn socket_dir(account: &Account) -> io::Result<TempDir> {
    // `$TMPDIR` may be too long for a socket's name.
    let dir = private_temp_dir("quorate-ssh-", Path::new("/tmp"))?;
    chown(dir.path(), account.uid(), None)?;
    Ok(dir)
}
