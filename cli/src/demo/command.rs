//! Starts the demo environment, runs the interactive or the headless demo, and cleans up however it ends.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use quorate_advice::{Flag, Place};
use quorate_context::Ui;
use tokio::signal::unix::{SignalKind, signal};

use super::environment::Environment;
use super::error::{DemoError, Result};
use super::scratch::{self, Scratch};
use super::server::Server;
use super::tour::Itinerary;
use super::{dashboard, headless, variables};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Starts three members, backups and a write load on loopback, and opens the dashboard. A tour then
stages four incidents. Press q to quit; all processes and data are removed.

It needs Linux, but no root or network, and it ignores your QUORATE_*, ETCD* and AWS_* variables.
Its files are in $TMPDIR, or in /tmp.")]
pub struct Arguments {
    /// Stage and verify the incidents without a terminal, for at least this long. Exits 0 on success
    #[arg(long, value_name = "SECONDS")]
    headless: Option<u64>,
    /// Stage no incidents while the dashboard is open
    #[arg(long)]
    calm: bool,
    /// The server to run [default: the quorate-server beside this program, or else etcd]
    #[arg(long, value_name = "FILE")]
    server: Option<PathBuf>,
    /// Stage only the last incident, as soon as this file exists. For recordings and tests
    #[arg(long, hide = true, value_name = "FILE", conflicts_with_all = ["headless", "calm"])]
    disaster_when: Option<PathBuf>,
    /// Wait until standard input is closed, then clean up after the demo that has this directory
    #[arg(long = scratch::JANITOR_FLAG, hide = true, value_name = "DIR", exclusive = true)]
    janitor: Option<PathBuf>,
}

pub fn run(arguments: Arguments, ui: &Ui) -> ExitCode {
    // An early exit would leave the members running.
    ui.survive_closed_stdout();
    let outcome = match &arguments.janitor {
        Some(dir) => scratch::run_janitor(dir),
        None => start(ui, &arguments),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(DemoError::Interrupted { signal }) => ExitCode::from(128 + signal),
        Err(DemoError::Failed(error)) => ui.report(&error, &Place::default()),
    }
}

fn start(ui: &Ui, arguments: &Arguments) -> Result<()> {
    scratch::check_host()?;
    variables::restart_without_settings()?;
    let server = Server::find(arguments.server.as_deref())?;
    let has_terminal = io::stdin().is_terminal() && ui.is_stdout_terminal();
    if arguments.headless.is_none() && !has_terminal {
        let hint = "add --headless 10 to run the demo without one";
        return Err(DemoError::unmet("the dashboard needs a terminal", hint));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(DemoError::system("start the async runtime"))?;
    runtime.block_on(Box::pin(run_and_clean_up(ui, server, arguments)))
}

async fn run_and_clean_up(ui: &Ui, server: Server, arguments: &Arguments) -> Result<()> {
    // The handlers are installed before there is anything to clean up.
    let interruption = interruption().map_err(DemoError::system("handle signals"))?;
    let place = Place::detect().in_shell();
    let scratch = Scratch::create()?;
    let outcome = tokio::select! {
        // A signal to the whole process group also makes children fail, which is not worth reporting.
        biased;
        signal = interruption => Err(DemoError::Interrupted { signal }),
        outcome = Box::pin(play(ui, server, &place, &scratch, arguments)) => outcome,
    };
    scratch.remove()?;
    if matches!(outcome, Ok(()) | Err(DemoError::Interrupted { .. })) {
        ui.print("demo: stopped all processes and removed the data");
    }
    if outcome.is_ok() && arguments.headless.is_none() {
        let command = place.command(&[Flag::Endpoints.as_ref(), "HOST:2379"]);
        ui.print(format!("To watch your own cluster: {command}"));
    }
    outcome
}

async fn play(
    ui: &Ui,
    server: Server,
    place: &Place,
    scratch: &Scratch,
    arguments: &Arguments,
) -> Result<()> {
    let mut env = Environment::start(ui, server, place.clone(), scratch.path()).await?;
    if let Some(seconds) = arguments.headless {
        headless::run(&mut env, Duration::from_secs(seconds)).await?;
    } else {
        let itinerary = match &arguments.disaster_when {
            Some(file) => Itinerary::DisasterWhen(file.clone()),
            None if arguments.calm => Itinerary::Calm,
            None => Itinerary::Whole,
        };
        dashboard::run(&mut env, &itinerary).await?;
    }
    env.agent.check_running()
}

/// Resolves to the number of the first signal that asks the demo to exit.
fn interruption() -> io::Result<impl Future<Output = u8>> {
    let mut hang_up = signal(SignalKind::hangup())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = hang_up.recv() => 1,
            _ = interrupt.recv() => 2,
            _ = terminate.recv() => 15,
        }
    })
}
