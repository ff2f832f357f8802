//! Runs one of our own commands on another host.

use quorate_advice::Hint;
use quorate_advice::text::is_printable;
use quorate_control::Hosts;
use quorate_control::ssh::Destination;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::host::{CommandError, CommandOutput, Operation, OwnCommand};
use serde::de::DeserializeOwned;

/// Runs a command that prints JSON. If it fails, returns its error and its hint.
pub async fn run<T: DeserializeOwned>(
    hosts: &Hosts,
    destination: &Destination,
    command: OwnCommand,
) -> Result<T> {
    let output: CommandOutput = hosts.get(Some(destination)).run(Operation::Run(command)).await?;
    if output.exit_code != Some(0) {
        let (what, hint) = error_and_hint(&output);
        return Err(RecoveryError::host(format!("{destination}: {what}"), hint));
    }
    serde_json::from_str(&output.stdout).map_err(|error| {
        let what = format!("{destination}: cannot parse the command's output: {error}");
        RecoveryError::host(what, "Install the same release of Quorate on all hosts.")
    })
}

fn error_and_hint(output: &CommandOutput) -> (String, Hint) {
    let printable =
        |text: &str| String::from_iter(text.chars().filter(|it| *it == '\n' || is_printable(*it)));
    let Some(CommandError { what, hint }) = &output.error else {
        let last = output.stderr.trim_end().lines().last().unwrap_or_default();
        return (format!("the command ended unexpectedly. {}", printable(last)), Hint::default());
    };
    (printable(what), printable(hint.as_deref().unwrap_or_default()).into())
}
