//! Runs `--on-failure` and `--on-success`. Event details are passed only in environment variables, so the shell never
//! parses them.

use std::process::Stdio;
use std::time::Duration;

use quorate_input::environment;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Map, Value};
use tokio::process::Command;

pub(super) const HOOK_TIMEOUT: Duration = Duration::from_secs(60);
/// The prefix is not `QUORATE_BACKUP_`, because a hook may run the agent, which would report these variables as
/// misspelled settings.
const PREFIX: &str = "QUORATE_NOTIFY_";

pub(super) async fn run(
    command: &str,
    facts: &Map<String, Value>,
    timeout: Duration,
) -> Result<(), String> {
    let mut shell = Command::new("sh");
    // Standard output is reserved for the agent's own result.
    shell.arg("-c").arg(command).stdin(Stdio::null()).stdout(std::io::stderr());
    shell.envs(environment::adopted());
    for (name, value) in facts {
        let text = match value {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        shell.env(format!("{PREFIX}{}", name.to_uppercase()), text);
    }
    let child = shell.process_group(0).kill_on_drop(true).spawn();
    let mut child = child.map_err(|error| format!("cannot start sh: {error}"))?;
    match tokio::time::timeout(timeout, child.wait()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(status.to_string()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => {
            if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
                let _ = kill_process_group(group, Signal::KILL);
            }
            Err(format!("killed after {timeout:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_fails_or_hangs_is_reported() {
        let failed = run("exit 3", &Map::new(), HOOK_TIMEOUT).await;
        assert_eq!(failed, Err("exit status: 3".to_owned()));
        let hung = run("sleep 30", &Map::new(), Duration::from_millis(50)).await;
        assert_eq!(hung, Err("killed after 50ms".to_owned()));
    }
}
