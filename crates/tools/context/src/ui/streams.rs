//! Results on standard output, and notes, warnings and errors on standard error. No write panics.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use clap::ValueEnum;
use indicatif::MultiProgress;
use quorate_advice::Place;
use serde::Serialize;

use crate::error::{Error, Result};

/// Exit code of a process ended by SIGPIPE, as a shell shows it.
const EXIT_PIPE: i32 = 141;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text
    #[default]
    Table,
    /// One JSON document on standard output
    Json,
}

/// Whose conventions errors follow.
#[derive(Clone, Copy, Debug, Default)]
enum Dialect {
    #[default]
    Quorate,
    Etcdctl,
}

/// A handle to the terminal. Its clones share their progress bars and their state.
#[derive(Clone, Debug, Default)]
pub struct Ui {
    format: Output,
    dialect: Dialect,
    pub(super) shared: Arc<Shared>,
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    pub bars: MultiProgress,
    /// The time that the operator has taken to answer.
    pub waited_ms: AtomicU64,
    survives_stdout: AtomicBool,
    has_lost_output: AtomicBool,
}

impl Ui {
    /// The same terminal, for a part of a command that prints in another format.
    pub fn with_format(&self, format: Output) -> Self {
        Self { format, ..self.clone() }
    }

    /// The same terminal with etcdctl's `Error: ` and its exit code for a failed write, which scripts match.
    pub fn as_etcdctl(&self) -> Self {
        Self { dialect: Dialect::Etcdctl, ..self.clone() }
    }

    pub fn format(&self) -> Output {
        self.format
    }

    pub fn is_json(&self) -> bool {
        self.format == Output::Json
    }

    pub fn is_stdout_terminal(&self) -> bool {
        io::stdout().is_terminal()
    }

    pub fn is_stderr_terminal(&self) -> bool {
        io::stderr().is_terminal()
    }

    /// From now on, the command runs to its end even if standard output fails. Call it before a change or its plan,
    /// so that `| head` cannot leave the change half done.
    pub fn survive_closed_stdout(&self) {
        self.shared.survives_stdout.store(true, Ordering::Relaxed);
    }

    /// Prints a line to standard output, as [`Self::write`] does.
    pub fn print(&self, line: impl Display) {
        self.write(format!("{line}\n"));
    }

    /// Writes to standard output. Before [`Self::survive_closed_stdout`], a failure ends the process, quietly if the pipe is closed.
    pub fn write(&self, bytes: impl AsRef<[u8]>) {
        let mut stdout = io::stdout().lock();
        let Err(error) = stdout.write_all(bytes.as_ref()).and_then(|()| stdout.flush()) else {
            return;
        };
        drop(stdout);
        let is_closed = error.kind() == io::ErrorKind::BrokenPipe;
        if !is_closed && !self.shared.has_lost_output.swap(true, Ordering::Relaxed) {
            self.error(format_args!("write to standard output: {error}"));
        }
        if !self.shared.survives_stdout.load(Ordering::Relaxed) {
            std::process::exit(if is_closed { EXIT_PIPE } else { self.io_exit_code().into() });
        }
    }

    pub fn json(&self, value: &impl Serialize) {
        match serde_json::to_string_pretty(value) {
            Ok(text) => self.print(text),
            // Only a bug can cause this: all printed types are plain data.
            Err(error) => self.error(format_args!("result cannot be printed as JSON: {error}")),
        }
    }

    /// Prints a line for a person: to standard output, unless that is reserved for JSON.
    pub fn say(&self, line: impl Display) {
        match self.format {
            Output::Table => self.print(line),
            Output::Json => self.note(line),
        }
    }

    /// Prints a line to standard error, above the progress bars.
    pub fn note(&self, line: impl Display) {
        self.write_stderr(format!("{line}\n"));
    }

    /// A failure is ignored, because there is nowhere to report it.
    pub fn write_stderr(&self, bytes: impl AsRef<[u8]>) {
        let _ = self.shared.bars.suspend(|| io::stderr().write_all(bytes.as_ref()));
    }

    /// A writer for log lines.
    pub fn stderr(&self) -> Stderr {
        Stderr(self.clone())
    }

    pub fn warn(&self, text: impl Display) {
        self.note(format_args!("warning: {text}"));
    }

    pub fn hint(&self, text: impl Display) {
        self.note(format_args!("hint: {text}"));
    }

    /// For an error after which the command continues. Return any other as an [`Error`].
    pub fn error(&self, text: impl Display) {
        match self.dialect {
            Dialect::Quorate => self.note(format_args!("error: {text}")),
            Dialect::Etcdctl => self.note(format_args!("Error: {text}")),
        }
    }

    /// Prints clap's help, version or usage error. The result has only the exit code, which may be 0.
    pub fn usage(&self, error: &clap::Error) -> Error {
        _ = error.print();
        Error::silent(u8::try_from(error.exit_code()).unwrap_or(1))
    }

    pub fn report(&self, error: &Error, place: &Place) -> ExitCode {
        if !error.message.is_empty() {
            self.error(&error.message);
        }
        if let Some(hint) = &error.hint {
            self.hint(hint.render(place));
        }
        ExitCode::from(error.code)
    }

    /// Fails if output was lost during a change, as on a full disk. A reader that closes the pipe has not lost any.
    pub fn check_output(&self) -> Result<()> {
        if self.shared.has_lost_output.load(Ordering::Relaxed) {
            return Err(Error::silent(self.io_exit_code()));
        }
        Ok(())
    }

    /// Turns a command's result into its exit code, and reports a failure.
    pub fn finish(&self, result: Result<()>, place: &Place) -> ExitCode {
        match result.and_then(|()| self.check_output()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => self.report(&error, place),
        }
    }

    fn io_exit_code(&self) -> u8 {
        match self.dialect {
            Dialect::Quorate => 1,
            Dialect::Etcdctl => 6,
        }
    }
}

/// Standard error as a writer that never fails. `tracing-subscriber` would report a failure with a macro that panics.
#[derive(Clone, Debug)]
pub struct Stderr(Ui);

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_stderr(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
