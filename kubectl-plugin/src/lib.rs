//! `kubectl quorate`: runs the dashboard, `ctl` and the backup commands against etcd in Kubernetes pods.
//!
//! ```text
//! discovery ─► settings ─► addresses, credentials ─► session
//! quorate ─► relay ─► tunnel (kubectl port-forward) ─► pod
//! ```
//!
//! The tools dial the members' advertised addresses, and the relay routes each one to its pod.
//! They therefore see the cluster as they would from inside it.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod addresses;
mod agent;
mod arguments;
mod credentials;
mod discovery;
mod down_pods;
mod kubectl;
mod pod;
mod pod_files;
mod process;
mod recover;
mod relay;
mod session;
mod settings;
mod setup;
mod snapshot;
mod tunnel;
mod volumes;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::process::ExitCode;

use quorate_advice::Place;
use quorate_context::{Error, Result, Ui};

use agent::AgentCommand;
use arguments::Arguments;
use process::Signals;
use session::Session;

/// The exit code for an error in `doctor` or `--check`, which use 1 and 2 for their verdicts.
const UNKNOWN: u8 = 3;

/// Runs one command line.
#[tokio::main(flavor = "current_thread")]
pub async fn run(words: Vec<OsString>) -> ExitCode {
    let arguments = match Arguments::parse(words) {
        Ok(arguments) => arguments,
        Err(error) => return Ui::default().report(&error, &Place::default()),
    };
    let gives_verdict = arguments.command() == Some("doctor") || arguments.has("--check");
    let ui = arguments.ui();
    // An early exit would leave tunnels and temporary pods behind.
    ui.survive_closed_stdout();
    let outcome = Box::pin(execute(&arguments)).await;
    let code = if gives_verdict { UNKNOWN } else { 1 };
    let outcome = outcome.and_then(|code| ui.check_output().map(|()| code));
    outcome.unwrap_or_else(|error| ui.report(&error.with_code(code), &Place::default()))
}

async fn execute(arguments: &Arguments) -> Result<ExitCode> {
    if let Some(command) = AgentCommand::of(arguments) {
        return command.run().await;
    }
    match arguments.command() {
        None | Some("backup") if arguments.wants_help() => {
            arguments.ui().write(include_str!("help.txt"))
        }
        None if arguments.has("--version") => {
            arguments.ui().print(format!("kubectl-quorate {}", quorate_version::FULL));
        }
        Some("backup") => return Err(agent::unknown_command(arguments)),
        Some("recover") => return recover::run(arguments).await,
        Some(name @ ("rejoin" | "demo")) => {
            let place = if name == "demo" { "" } else { " with sudo on the member's node" };
            let error = Error::failed(format!("`{name}` does not work through kubectl"));
            return Err(error.hint(format!("run `quorate {name}`{place}")));
        }
        _ => return run_tool(arguments).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_tool(arguments: &Arguments) -> Result<ExitCode> {
    let mut signals = Signals::catch()?;
    if !arguments.needs_cluster() {
        return signals.run(process::quorate().args(arguments.words()), None).await;
    }
    let session = signals.interruptible(connect(arguments)).await?;
    let mut tool = session.quorate();
    // `snapshot save` accepts only one endpoint.
    if arguments.command() == Some("snapshot") && !arguments.has("--endpoints") {
        let endpoint = snapshot::most_recent(&session, arguments);
        tool.env("ETCDCTL_ENDPOINTS", signals.interruptible(endpoint).await?);
    }
    signals.run(tool.args(arguments.words()), Some(&session.group)).await
}

async fn connect(arguments: &Arguments) -> Result<Session> {
    let Arguments { kubectl, selection, .. } = arguments;
    let cluster = discovery::select(kubectl, selection, arguments.is_read_only()).await?;
    Box::pin(Session::open(&cluster, arguments)).await
}
