//! Runs a command to completion, and retries an operation until it succeeds.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

/// Long enough for several restarts of a pod on a busy host.
const WAIT_MAX: Duration = Duration::from_secs(180);
/// Most attempts start a process, so polling faster would slow down what is being waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs a command and returns its stdout. On failure, the error includes stdout and stderr.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot run {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}\n{text}{errors}", output.status);
    Ok(text)
}

/// Retries `attempt` for up to three minutes, and then returns its last error. `what` completes "timed out waiting for".
pub fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        let result = attempt();
        if result.is_ok() || start.elapsed() > WAIT_MAX {
            return result.with_context(|| format!("timed out waiting for {what}"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
