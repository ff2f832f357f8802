//! A running `ssh`, and the pipes to its remote command.

use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use tokio::sync::watch;

use super::account::Account;
use super::error::Cause;

/// Limits what is kept of standard error, and of the standard output of a short command.
pub(super) const TEXT_BYTES_MAX: usize = 64 << 10;
/// The master connection or a proxy may inherit standard error, and keep it open.
const STDERR_WAIT: Duration = Duration::from_millis(300);
/// How long a process may take to exit after its pipes have failed.
const EXIT_WAIT: Duration = Duration::from_secs(1);
/// `ssh` exits with this if it has failed itself.
const SSH_FAILED: i32 = 255;

/// It is killed on drop.
pub struct Process {
    pub stdin: ChildStdin,
    pub stdout: BufReader<ChildStdout>,
    /// Everything so far.
    pub(super) stderr: watch::Receiver<String>,
    child: Child,
    account: Account,
}

/// A remote command that has ended.
pub(super) struct Finished {
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
}

impl Process {
    pub(super) fn spawn(command: Command, account: &Account) -> Result<Self, Cause> {
        let mut command = tokio::process::Command::from(command);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let runtime = tokio::runtime::Handle::current();
        let spawned = account.assume(|| {
            let _runtime = runtime.enter();
            command.kill_on_drop(true).spawn()
        });
        let mut child = spawned.map_err(|error| Cause::NoClient(error.to_string()))?;
        let (sender, stderr) = watch::channel(String::new());
        tokio::spawn(collect(child.stderr.take().expect("stderr is piped"), sender));
        let stdin = child.stdin.take().expect("stdin is piped");
        let stdout = child.stdout.take().expect("stdout is piped");
        let stdout = BufReader::with_capacity(1 << 20, stdout);
        Ok(Self { stdin, stdout, stderr, child, account: account.clone() })
    }

    pub(super) fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Closes standard input, and waits. Fails only if `ssh` itself has failed.
    pub(super) async fn finish(self) -> Result<Finished, Cause> {
        let Self { stdin, stdout, mut stderr, mut child, account } = self;
        drop(stdin);
        let mut printed = Vec::new();
        let broken = |error: io::Error| Cause::Interrupted(error.to_string());
        stdout.take(TEXT_BYTES_MAX as u64).read_to_end(&mut printed).await.map_err(broken)?;
        let status = child.wait().await.map_err(broken)?;
        let _ = tokio::time::timeout(STDERR_WAIT, stderr.wait_for(|_| false)).await;
        let stderr = stderr.borrow().clone();
        Finished::new(status.code(), &printed, stderr, &account)
    }

    /// Ends a process whose pipes have failed with `error`, and finds the cause.
    pub(super) async fn abort(self, error: &io::Error) -> Cause {
        match tokio::time::timeout(EXIT_WAIT, self.finish()).await {
            Ok(Err(Cause::Other(reason))) => Cause::Interrupted(reason),
            Ok(Err(cause)) => cause,
            Ok(Ok(Finished { stderr, .. })) if !stderr.trim().is_empty() => {
                Cause::Interrupted(super::error::last_line(&stderr))
            }
            Ok(Ok(_)) | Err(_) => Cause::Interrupted(error.to_string()),
        }
    }
}

impl Finished {
    pub fn new(
        code: Option<i32>,
        stdout: &[u8],
        stderr: String,
        account: &Account,
    ) -> Result<Self, Cause> {
        if code.is_none_or(|code| code == SSH_FAILED) {
            return Err(Cause::of_ssh(&stderr, account.name()));
        }
        let stdout = String::from_utf8_lossy(stdout).into_owned();
        Ok(Self { is_success: code == Some(0), stdout, stderr })
    }
}

async fn collect(mut stderr: ChildStderr, text: watch::Sender<String>) {
    let mut buffer = [0; 4096];
    while let Ok(n_bytes @ 1..) = stderr.read(&mut buffer).await {
        if text.borrow().len() < TEXT_BYTES_MAX {
            text.send_modify(|text| text.push_str(&String::from_utf8_lossy(&buffer[..n_bytes])));
        }
    }
}
