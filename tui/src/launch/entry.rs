//! Parses the flags, runs what they ask for, and maps errors to exit codes.

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Command, CommandFactory, FromArgMatches};
use quorate_advice::Invocation;
use quorate_cluster::backups::BackupReader;

use super::help::quorate_definition;
use super::launcher::Launcher;
use super::print::UNKNOWN_EXIT_CODE;
use crate::cli::Flags;

/// Runs one command line.
pub fn run(invocation: &Invocation, backup_reader: Arc<dyn BackupReader>) -> ExitCode {
    let is_check = invocation.arguments.iter().any(|word| word == "--check");
    let matches = match definition(invocation).try_get_matches_from(invocation.command_line()) {
        Ok(matches) => matches,
        Err(error) if is_check && error.use_stderr() => {
            let _ = error.print();
            return ExitCode::from(UNKNOWN_EXIT_CODE);
        }
        Err(error) => error.exit(),
    };
    let flags = Flags::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    match Launcher::new(invocation, matches, flags, backup_reader).run() {
        Ok(code) => code,
        Err(error) => {
            // Standard error may have closed along with the terminal.
            let _ = writeln!(std::io::stderr(), "{}: {}", invocation.name, error.with_causes());
            if is_check { ExitCode::from(UNKNOWN_EXIT_CODE) } else { ExitCode::FAILURE }
        }
    }
}

fn definition(invocation: &Invocation) -> Command {
    if !invocation.is_quorate() {
        return Flags::command();
    }
    let is_short_help = invocation.arguments.iter().any(|word| word == "-h");
    quorate_definition(invocation.name).mut_args(|flag| flag.hide_env(is_short_help))
}
