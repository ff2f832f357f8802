//! Runs `--on-failure` and `--on-success`. Event details are passed only in environment variables, so the shell never
//! parses them.

use std::process::Stdio;
use std::time::Duration;

use quorate_input::environment;
use serde_json::{Map, Value};
use tokio::process::Command;

use crate::system::child::run_with_timeout;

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
    match run_with_timeout(shell.process_group(0), timeout).await {
        Ok(Some(output)) if output.status.success() => Ok(()),
        Ok(Some(output)) => Err(output.status.to_string()),
        Ok(None) => Err(format!("killed after {timeout:?}")),
        Err(error) => Err(format!("cannot run sh: {error}")),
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
