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

pub use arguments::Arguments;
use arguments::DASHBOARD;
use kubectl::FORBIDDEN;
use process::Signals;
pub use request::{Request, TypedFlags, Usage};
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
    let with_exit_code = |error: Error| match error.code {
        // A command has printed its own error, and this is its exit code.
        _ if error.message.is_empty() => error,
        _ if arguments.request.gives_verdict => error.with_code(UNKNOWN),
        FORBIDDEN => error.with_code(1),
        _ => error,
    };
    ui.finish(outcome.map_err(with_exit_code), &Place::default())
}

async fn execute(
    tree: &clap::Command,
    arguments: &mut Arguments,
    describe: Describe,
) -> Result<()> {
    let ui = arguments.ui().clone();
    let needs = Needs::of(&arguments.names());
    let command = arguments.names()[0].to_owned();
    if arguments.wants_help && (command == DASHBOARD || needs.is_none()) {
        ui.write(include_str!("help.txt"));
        return Ok(());
    }
    if arguments.wants_version && command == DASHBOARD {
        ui.print(format!("kubectl-quorate {}", quorate_version::FULL));
        return Ok(());
    }
    let needs = needs.ok_or_else(|| agent::unknown_command(arguments))?;
    if command == recover::NAME {
        arguments.request = describe(&recover::for_release(tree), arguments.words(), &ui)?;
        return recover::run(arguments).await;
    }
    if needs == Needs::Host {
        let place = match &*command {
            "demo" => "",
            "restart" | "set" | "upgrade" | "drain" => {
                " with sudo on the node of a static pod. For a StatefulSet, make the change with `helm upgrade` or in its \
                 template. Use `kubectl rollout restart` or `kubectl drain` only while `kubectl quorate doctor` finds every \
                 member healthy"
            }
            _ => " with sudo on the member's node",
        };
        let error = Error::failed(format!("`{command}` does not work through kubectl"));
        return Err(error.hint(format!("run `quorate {command}`{place}")));
    }
    let request = describe(tree, arguments.words(), &ui);
    if request.is_err() && needs == Needs::Setup && arguments.wants_help {
        ui.print("\nWith kubectl quorate, --image IMAGE names the agent's image.");
    }
    arguments.request = request?;
    if needs == Needs::Cluster {
        return run_tool(arguments).await;
    }
    Signals::catch()?.interruptible(Box::pin(agent::run(arguments, needs))).await
}

async fn run_tool(arguments: &Arguments) -> Result<()> {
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
