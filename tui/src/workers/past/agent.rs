//! Runs the backup agent's `list` and `fetch`, and reads their JSON output.

use std::io::ErrorKind;
use std::path::Path;

use quorate_cluster::audit::background_command;
use quorate_observe::agent_json::{Fetched, Rejected, Rejection};
use serde::de::DeserializeOwned;

use crate::past::{Agent, Backups};
use crate::style::{printable, printable_path};

/// The agent's exit code for invalid or missing settings.
const INVALID_SETTINGS: i32 = 2;

pub enum AgentError {
    /// The agent is not installed, or has no store.
    NoStore(String),
    InvalidSettings(String),
    Failed(String),
}

pub async fn list(agent: &Agent) -> Result<Backups, AgentError> {
    run(agent, &["backup", "list", "--output=json"]).await.map_err(|error| match error {
        // All settings of `list` are about the store.
        AgentError::InvalidSettings(text) => AgentError::NoStore(format!(
            "no backup store is configured, or its settings are invalid:\n{text}"
        )),
        error => error,
    })
}

/// Writes the state that `arguments` select to `file`, as a verified snapshot.
pub async fn fetch(
    agent: &Agent,
    arguments: &[String],
    file: &Path,
) -> Result<Fetched, AgentError> {
    let path = file.to_string_lossy();
    let mut words = vec!["backup", "fetch", "--output=json"];
    words.extend(arguments.iter().map(String::as_str).chain([&*path]));
    let fetched = run(agent, &words).await;
    // The exit code does not say whether the store or `arguments` are at fault.
    if matches!(fetched, Err(AgentError::InvalidSettings(_)))
        && let Err(error @ AgentError::NoStore(_)) = list(agent).await
    {
        return Err(error);
    }
    let fetched = fetched?;
    match file.exists() {
        true => Ok(fetched),
        false => Err(AgentError::Failed(format!(
            "the agent wrote {} on another host or in a container. Copy that file here and use :open --from-file, or delete it: it is not encrypted.",
            printable_path(file)
        ))),
    }
}

async fn run<T: DeserializeOwned>(agent: &Agent, words: &[&str]) -> Result<T, AgentError> {
    let command = agent.runnable(&agent.command(words));
    let Some((program, arguments)) = command.split_first() else {
        return Err(AgentError::Failed("the profile's backup command names no program".into()));
    };
    let output = background_command(program, arguments).output().await;
    let output = output.map_err(|error| match error.kind() {
        ErrorKind::NotFound => AgentError::NoStore(format!("{program} is not installed")),
        _ => AgentError::Failed(format!("cannot start {program}: {error}")),
    })?;
    if output.status.success() {
        return serde_json::from_slice(&output.stdout).map_err(|error| {
            AgentError::Failed(format!(
                "cannot read the output of {program}: {error}. Use the agent of the same release as the dashboard."
            ))
        });
    }
    if let Ok(Rejected { error: Rejection::NoStore }) = serde_json::from_slice(&output.stdout) {
        return Err(AgentError::NoStore("no backup store is configured".into()));
    }
    let text = error_text(&String::from_utf8_lossy(&output.stderr));
    Err(match output.status.code() {
        Some(INVALID_SETTINGS) if !text.is_empty() => AgentError::InvalidSettings(text),
        _ if text.is_empty() => AgentError::Failed(format!("{program} failed: {}", output.status)),
        _ => AgentError::Failed(text),
    })
}

/// The agent's error and hint, without its log and usage text. A wrapper's error is usually its last line.
fn error_text(stderr: &str) -> String {
    let lines: Vec<&str> = stderr.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let first = lines.iter().position(|line| line.starts_with("error: "));
    let is_usage = |line: &str| line.starts_with("Usage:") || line.starts_with("For more info");
    let error = lines[first.unwrap_or(lines.len().saturating_sub(1))..].iter();
    let shown = |line: &&str| printable(line.trim_start_matches("error: ").as_bytes());
    error.take_while(|line| !is_usage(line)).map(shown).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_and_its_hint_are_kept() {
        let failed = "WARN slow store\nerror: cannot read \x1b[2J\nhint: try again\n";
        assert_eq!(error_text(failed), "cannot read \\x1b[2J\nhint: try again");
        assert_eq!(error_text("error: invalid value\n\nUsage: agent\n"), "invalid value");
        assert_eq!(error_text("banner\nssh: no route to host\n"), "ssh: no route to host");
        assert_eq!(error_text(""), "");
    }
}
