//! `quorate ctl`: a drop-in replacement for `etcdctl` and `etcdutl`. When invoked through a symlink
//! with one of those names, it behaves like that program.
//!
//! - `cli` parses the command line with clap, following Go's flag rules.
//! - `command` has one module per command, built on `quorate-client`.
//! - `print` has one module per output format.
//! - `offline` reads stopped members through `quorate-etcd-files` and `quorate-storage`.
//! - `v2` is the separate v2 etcdctl, selected by `ETCDCTL_API=2`.
//! - `go`, `input`, `log` and `failure` provide Go's text formats, and etcdctl's input, log lines and exit codes.
//!
//! Results go to stdout. Errors go to stderr as `Error: …`, with etcdctl's exit codes.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod cli;
mod command;
mod connect;
mod discovery;
mod failure;
mod go;
mod input;
mod log;
mod offline;
mod print;
mod v2;

pub use cli::definition;

use cli::CliError;
use failure::{Failure, Outcome, exit};
use quorate_advice::{Invocation, Place, QUORATE};
use quorate_context::Ui;
use std::ffi::OsString;
use std::process::ExitCode;

const PROGRAM: &str = "quoratectl";

/// When invoked under this name, only the offline commands are available.
const UTL: &str = "etcdutl";

/// The name of these commands in `quorate`. It also has `doctor` at its top level.
pub const IN_QUORATE: &str = "quorate ctl";

/// Runs one command line.
pub fn run(invocation: &Invocation) -> ExitCode {
    let arguments = invocation.command_line();
    let program = invocation.name;
    let ui = &Ui::default().as_etcdctl();
    ui.show_library_progress();
    // Neither etcdutl nor `quorate doctor` has a v2 counterpart.
    if program != UTL && program != QUORATE && v2::is_selected() {
        return v2::run(ui, program, &arguments);
    }
    let outcome = if program == UTL {
        cli::parse_utl(program, &arguments).map(|utl| command::run_utl(ui, utl, program))
    } else {
        cli::parse(program, &arguments).map(|mut cli| {
            cli.global.place = Place::detect();
            cli.global.ui = ui.clone();
            execute(cli, program, &arguments)
        })
    };
    match outcome {
        Ok(Ok(())) => ui.finish(Ok(()), &Place::default()),
        Ok(Err(failure)) => {
            if !failure.cause.is_empty() {
                report_cause(ui, &failure.cause, is_doctor(program, &arguments));
            }
            ui.report(&failure.into(), &Place::default())
        }
        Err(CliError::Help(text)) => {
            ui.write(text);
            ExitCode::SUCCESS
        }
        Err(CliError::Notice(text)) => {
            ui.note(text);
            ExitCode::SUCCESS
        }
        Err(CliError::Error { text, usage }) => {
            ui.error(text);
            if !usage.is_empty() {
                ui.note(usage);
            }
            // `doctor` uses exit code 1 for a cluster with warnings, so its errors need a different code.
            let is_doctor = is_doctor(program, &arguments);
            ExitCode::from(if is_doctor { command::doctor::UNKNOWN } else { exit::ERROR })
        }
    }
}

/// Whether the program stands in for one of etcd's, and so leaves out Quorate's additions.
fn has_etcds_name(program: &str) -> bool {
    matches!(program, "etcdctl" | UTL)
}

/// The name for completion scripts and man pages, which belong to a file.
fn file_name(program: &'static str) -> &'static str {
    if has_etcds_name(program) { program } else { PROGRAM }
}

fn is_doctor(program: &'static str, arguments: &[OsString]) -> bool {
    let matches = definition(program).ignore_errors(true).try_get_matches_from(arguments);
    matches.is_ok_and(|matches| matches.subcommand_name() == Some("doctor"))
}

fn report_cause(ui: &Ui, cause: &str, is_doctor: bool) {
    if is_doctor && ui.is_stderr_terminal() {
        ui.warn(format!("no member responded: {cause}"));
    } else {
        log::log(ui, "warn", "no member responded", &[("error", cause)]);
    }
}

fn execute(cli: cli::Cli, program: &'static str, arguments: &[OsString]) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::new(exit::IO, error.to_string()))?;
    let outcome = runtime.block_on(command::run(cli, program, arguments));
    // Do not wait for a thread that is blocked on stdin.
    runtime.shutdown_background();
    outcome
}
