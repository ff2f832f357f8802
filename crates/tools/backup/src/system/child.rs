//! Runs a program with a timeout.

use std::io;
use std::pin::pin;
use std::process::Output;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;

/// Returns the status, and the streams that `command` pipes. `None` if the program was killed after `timeout`, with its
/// process group if it leads one. Dropping the future kills only the program.
pub async fn run_with_timeout(
    command: &mut Command,
    timeout: Duration,
) -> io::Result<Option<Output>> {
    let child = command.kill_on_drop(true).spawn()?;
    let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    // It outlives the signal below, so that the child's ID is not released before.
    let mut output = pin!(child.wait_with_output());
    if let Ok(finished) = tokio::time::timeout(timeout, &mut output).await {
        return finished.map(Some);
    }
    if let Some(group) = pid {
        let _ = kill_process_group(group, Signal::KILL);
    }
    Ok(None)
}
