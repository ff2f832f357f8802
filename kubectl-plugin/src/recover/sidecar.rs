//! Runs the backup agent in a pod's sidecar, which is up even while the member cannot start.

use std::process::Stdio;

use quorate_context::{Error, Result, Ui};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::kubectl::{Kubectl, cannot_run};

/// How kubectl reports the agent's exit code.
pub const EXITED: &str = "command terminated with exit code ";

pub const RESUME: &str = "run this command again to resume";

/// kubectl's arguments, to which those of `quorate` are appended.
pub fn exec<'a>(pod: &'a str, flags: &[&'a str]) -> Vec<&'a str> {
    [&["exec", pod, "--container=agent"], flags, &["--", "quorate"]].concat()
}

/// Runs `quorate backup pod ARGUMENTS` in the sidecar, and returns the line that it prints.
pub async fn query(
    kubectl: &Kubectl,
    pod: &str,
    arguments: &[&str],
    input: Option<std::fs::File>,
) -> Result<String> {
    let mut command = kubectl.command(&exec(pod, input.as_ref().map(|_| "--stdin").as_slice()));
    command.stdin(input.map_or_else(Stdio::null, Stdio::from)).stdout(Stdio::piped());
    run(&kubectl.ui, command.args(["backup", "pod"]).args(arguments), pod).await
}

/// Runs the command and returns its captured stdout. Forwards the agent's stderr without kubectl's
/// line about the exit code, so that the agent's hint stays the last line.
pub async fn run(ui: &Ui, command: &mut Command, pod: &str) -> Result<String> {
    let mut child = command.stderr(Stdio::piped()).spawn().map_err(cannot_run)?;
    let mut lines = BufReader::new(child.stderr.take().expect("it is piped")).lines();
    let mut code = None;
    while let Some(line) = lines.next_line().await.map_err(cannot_run)? {
        match line.strip_prefix(EXITED) {
            Some(number) => code = number.parse::<u8>().ok(),
            None => ui.note(line),
        }
    }
    let output = child.wait_with_output().await.map_err(cannot_run)?;
    match code {
        _ if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).trim().into()),
        // The agent has printed the cause. 130 is the operator's own cancellation, and higher codes are other signals.
        Some(code @ ..=130) => Err(Error::silent(code)),
        _ => Err(Error::failed(format!("the command in {pod} was interrupted")).hint(RESUME)),
    }
}
