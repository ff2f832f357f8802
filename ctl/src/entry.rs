//! Starts a command: as `quorate ctl`, with the context of `quorate`, or under etcd's names, with only what those programs use.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, Command, FromArgMatches};
use quorate_advice::Place;
use quorate_context::connection::{
    Connection, ConnectionFlags, DEFAULT_ENDPOINT, EtcdctlFlags, Sources,
};
use quorate_context::{Context, Error, Result, Threads, Ui, block_on};

use crate::cli::{self, Cli, CliError};
use crate::failure::{Failure, exit};
use crate::{CTL, IN_QUORATE, UTL, command, log, v2};

#[derive(Clone, Copy, Debug)]
pub enum Name {
    Etcdctl,
    Etcdutl,
}

/// Behaves as the program of that name.
pub fn run_as(name: Name, arguments: Vec<OsString>) -> ExitCode {
    let ui = Ui::default().as_etcdctl();
    ui.show_library_progress();
    let words = |program: &str| [vec![program.into()], arguments].concat();
    let outcome = match name {
        Name::Etcdctl if v2::is_selected() => return v2::run(&ui, CTL, &words(CTL)),
        Name::Etcdctl => run_etcdctl(&ui, &words(CTL)),
        Name::Etcdutl => run_etcdutl(&ui, &words(UTL)),
    };
    ui.finish(outcome, &Place::detect())
}

fn run_etcdutl(ui: &Ui, words: &[OsString]) -> Result<()> {
    let utl = cli::parse_utl(words).map_err(|error| show(error, ui))?;
    command::run_utl(ui, utl, UTL).map_err(|failure| with_cause_logged(failure, ui))
}

fn run_etcdctl(ui: &Ui, words: &[OsString]) -> Result<()> {
    let matches = cli::parse_etcdctl(words, ui).map_err(|error| show(error, ui))?;
    let cli = Cli::from_arg_matches(&matches).map_err(|error| ui.usage(&error))?;
    let mut etcdctl = EtcdctlFlags::from_arg_matches(&matches).map_err(|error| ui.usage(&error))?;
    // Nothing is detected, and the variables have become flags.
    if etcdctl.endpoints.is_empty() {
        etcdctl.endpoints.push(DEFAULT_ENDPOINT.to_owned());
    }
    let flags = ConnectionFlags { etcdctl, ..ConnectionFlags::default() };
    let connection = Connection::new(Sources { flags, ..Sources::default() });
    let connection = connection.map_err(|error| error.into_error(exit::BAD_ARGS))?;
    let context = Context { ui: ui.clone(), place: Place::detect(), connection, session: None };
    execute(cli, CTL, words, &context)
}

/// The v2 commands have a syntax of their own. `words` start with `ctl`.
pub fn run_v2_if_selected(words: &[OsString]) -> Option<ExitCode> {
    v2::is_selected().then(|| v2::run(&Ui::default().as_etcdctl(), IN_QUORATE, words))
}

/// Parses a line of `quorate ctl` with the tree of `quorate`, and reports mistakes as etcdctl does.
pub fn parse(tree: &Command, words: &[OsString], ui: &Ui) -> Result<ArgMatches> {
    cli::parse_in_tree(tree, words, ui).map_err(|error| show(error, ui))
}

/// Like [`parse`], but ignores the environment.
pub fn parse_typed(tree: &Command, words: &[OsString], ui: &Ui) -> Result<ArgMatches> {
    cli::parse_typed(tree, words).map_err(|error| show(error, ui))
}

/// Runs a command of `quorate ctl`. `words` start with `ctl`.
pub fn run(cli: Cli, words: &[OsString], context: &Context) -> Result<()> {
    context.ui.show_library_progress();
    execute(cli, IN_QUORATE, words, context)
}

fn execute(cli: Cli, program: &'static str, words: &[OsString], context: &Context) -> Result<()> {
    let outcome = block_on(Threads::One, command::run(cli, context, program, words))?;
    outcome.map_err(|failure| with_cause_logged(failure, &context.ui))
}

fn with_cause_logged(failure: Failure, ui: &Ui) -> Error {
    if !failure.cause.is_empty() {
        log::log(ui, "warn", "no member responded", &[("error", &failure.cause)]);
    }
    failure.into()
}

fn show(error: CliError, ui: &Ui) -> Error {
    match error {
        CliError::Help(text) => ui.write(text),
        CliError::Notice(text) => ui.note(text),
        CliError::Error { text, usage } => {
            ui.error(text);
            if !usage.is_empty() {
                ui.note(usage);
            }
            return Error::silent(exit::ERROR);
        }
    }
    Error::silent(0)
}
