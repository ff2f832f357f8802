//! Reads the command line, starts the runtime, and turns an error into one line, a hint and an exit code.

use std::path::Path;
use std::process::ExitCode;

use quorate_advice::{Invocation, Place};
use quorate_backup::error::BackupError;

use super::command::{CommandLine, execute, init_logs, read_command_line};
use super::failure::Failure;

/// Runs one command line.
pub fn run(invocation: &Invocation) -> ExitCode {
    let detected = Place::detect();
    let line = match read_command_line(invocation) {
        Ok(line) => line,
        Err(error) => return Failure::from(error).report(&detected),
    };
    let place = line.place(&detected);
    try_run(line, &place).map_or_else(|failure| failure.report(&place), |()| ExitCode::SUCCESS)
}

fn try_run(line: CommandLine, place: &Place) -> Result<(), Failure> {
    init_logs(&line);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(BackupError::io("start the threads of", Path::new("process")))?;
    // Boxed: the state of the largest command would not fit the main thread's stack comfortably in debug builds.
    let result = runtime.block_on(Box::pin(execute(line, place)));
    // A blocking read from the terminal must not delay the exit.
    runtime.shutdown_background();
    result
}
