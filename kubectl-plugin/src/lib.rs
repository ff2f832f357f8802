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
mod request;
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

use quorate_advice::{Needs, Place};
use quorate_context::{Error, Result, Ui};

use agent::AgentCommand;
pub use arguments::Arguments;
use arguments::DASHBOARD;
use process::Signals;
pub use request::{AgentRequest, Request, Usage};
use session::Session;

/// The exit code for an error in `doctor` or `--check`, which use 1 and 2 for their verdicts.
const UNKNOWN: u8 = 3;

/// Parses the words after `quorate` with the tree. Its error is a mistake or the help, with that command's exit code.
pub type Describe = fn(&clap::Command, Vec<OsString>, &Ui) -> Result<Request>;

/// Runs one command line. `tree` is all of `quorate`.
#[tokio::main(flavor = "current_thread")]
pub async fn run(tree: &clap::Command, words: Vec<OsString>, describe: Describe) -> ExitCode {
    let mut arguments = match Arguments::parse(tree, words) {
        Ok(arguments) => arguments,
        Err(error) => return Ui::default().report(&error, &Place::default()),
    };
    let ui = arguments.ui().clone();
    // An early exit would leave tunnels and temporary pods behind.
    ui.survive_closed_stdout();
    let outcome = Box::pin(execute(tree, &mut arguments, describe)).await;
    let code = if arguments.request.gives_verdict { UNKNOWN } else { 1 };
    let outcome = outcome.and_then(|code| ui.check_output().map(|()| code));
    outcome.unwrap_or_else(|error| ui.report(&error.with_code(code), &Place::default()))
}

async fn execute(
    tree: &clap::Command,
    arguments: &mut Arguments,
    describe: Describe,
) -> Result<ExitCode> {
    let ui = arguments.ui().clone();
    let needs = Needs::of(&arguments.names());
    let command = arguments.names()[0].to_owned();
    match command.as_str() {
        name if (name == DASHBOARD || needs.is_none()) && arguments.wants_help => {
            ui.write(include_str!("help.txt"));
            return Ok(ExitCode::SUCCESS);
        }
        DASHBOARD if arguments.wants_version => {
            ui.print(format!("kubectl-quorate {}", quorate_version::FULL));
            return Ok(ExitCode::SUCCESS);
        }
        _ if needs.is_none() => return Err(agent::unknown_command(arguments)),
        "recover" => return recover::run(arguments).await,
        name if needs == Some(Needs::Host) => {
            let place = if name == "demo" { "" } else { " with sudo on the member's node" };
            let error = Error::failed(format!("`{name}` does not work through kubectl"));
            return Err(error.hint(format!("run `quorate {name}`{place}")));
        }
        _ => {}
    }
    match describe(tree, arguments.words(), &ui) {
        Ok(request) => arguments.request = request,
        Err(error) => {
            if needs == Some(Needs::Setup) && arguments.wants_help {
                ui.print("\nWith kubectl quorate, --image IMAGE names the agent's image.");
            }
            return Ok(ui.report(&error, &Place::default()));
        }
    }
    match AgentCommand::of(arguments) {
        Some(command) => command.run().await,
        None => run_tool(arguments).await,
    }
}

async fn run_tool(arguments: &Arguments) -> Result<ExitCode> {
    let mut signals = Signals::catch()?;
    let request = &arguments.request;
    if request.usage == Usage::Offline {
        return signals.run(process::quorate().args(arguments.words()), None).await;
    }
    let session = signals.interruptible(connect(arguments)).await?;
    let mut tool = session.quorate();
    if request.usage == Usage::Snapshot && request.connection.etcdctl.endpoints.is_empty() {
        let endpoint = snapshot::most_recent(&session, arguments);
        tool.env("ETCDCTL_ENDPOINTS", signals.interruptible(endpoint).await?);
    }
    signals.run(tool.args(arguments.words()), Some(&session.group)).await
}

async fn connect(arguments: &Arguments) -> Result<Session> {
    let Arguments { kubectl, selection, .. } = arguments;
    let cluster = discovery::select(kubectl, selection, arguments.request.is_harmless).await?;
    Box::pin(Session::open(&cluster, arguments)).await
}
