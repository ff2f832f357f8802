//! Reads the command line, starts the runtime, and turns an error into one line, a hint and an exit code.

use std::path::Path;
use std::process::ExitCode;

use quorate_advice::{Invocation, Place};
use quorate_backup::error::BackupError;
use quorate_context::{Context, Result, Ui};
use quorate_recovery::host::CommandError;

use super::command::{CommandLine, execute, init_logs, read_command_line};

/// Runs one command line.
pub fn run(invocation: &Invocation) -> ExitCode {
    let detected = Place::detect();
    let line = match read_command_line(invocation) {
        Ok(line) => line,
        Err(error) => return finish(Err(error.into()), &Ui::default(), &detected),
    };
    let context = Context { ui: Ui::new(line.output()), place: line.place(&detected) };
    finish(try_run(line, &context), &context.ui, &context.place)
}

fn finish(result: Result<()>, ui: &Ui, place: &Place) -> ExitCode {
    if let Err(error) = &result {
        let hint = error.hint.as_ref().map(|hint| hint.render(place));
        CommandError { what: error.message.clone(), hint }.send();
    }
    ui.finish(result, place)
}

fn try_run(line: CommandLine, context: &Context) -> Result<()> {
    init_logs(&line, &context.ui);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(BackupError::io("start the threads of", Path::new("process")))?;
    // Boxed: the state of the largest command would not fit the main thread's stack comfortably in debug builds.
    let result = runtime.block_on(Box::pin(execute(line, context)));
    // A blocking read from the terminal must not delay the exit.
    runtime.shutdown_background();
    result
}
