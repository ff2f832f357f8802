//! Parses the line of a backup or recovery command, and merges its settings.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, FromArgMatches};
use quorate_advice::{Call, Flag, Hint, Place};
use quorate_backup::error::BackupError;
use quorate_context::connection::Connection;
use quorate_context::{Context, Error, Result, Threads, Ui, block_on};
use quorate_host::installation::ProblemKind;
use quorate_input::environment;
use quorate_observe::agent_json::{Rejected, Rejection};

use super::cluster::convert;
use super::command::{BackupCommand, Command, GlobalFlags};
use super::place::{flags_to_repeat, in_sidecar};
use super::service_store::{Notes, merge_service};
use super::settings::{Settings, map_flags, top_level};
use super::variables::unknown_variable_warnings;
use super::{help, logs, service, sources};

/// `tree` is all of `quorate`, and `words` the whole line. Completes `context`, and starts logging.
pub fn parse(tree: clap::Command, words: &[OsString], context: &mut Context) -> Result<Command> {
    let Some(mut settings) = Settings::of_caller(&tree, words)? else {
        return Err(help::show(tree, words, &context.ui));
    };
    settings.add_config_file(&tree)?;
    let own = sources::of_command(&settings, &context.place).map_err(convert)?;
    let merging = merge_service(&tree, &mut settings, own, &context.ui, Notes::Shown);
    let (connection, variables) = block_on(Threads::One, merging)??;
    environment::adopt(variables);
    context.connection = connection;
    let matches = match settings.parse(tree.clone()) {
        Ok(matches) => matches,
        Err(error) if lacks_store(&error) => return Err(no_store(&settings, &context.ui)),
        Err(error) => return Err(context.ui.usage(&error)),
    };
    if settings.is_given(Flag::PrintConfig) {
        context.ui.write(print_config(tree, &settings, &matches, &context.connection));
        return Err(Error::silent(0));
    }
    let invalid = |error| context.ui.usage(&error);
    let global = GlobalFlags::from_arg_matches(top_level(&matches)).map_err(invalid)?;
    let mut command = Command::from_arg_matches(&matches).map_err(invalid)?;
    // Logging starts only once, so it is left to the wrapped line.
    if command.in_session().is_some() {
        return Ok(command);
    }
    if command.writes_backups() {
        settings.require_recipients_if_set()?;
    }
    match &mut command {
        Command::Backup(BackupCommand::Setup(setup)) => {
            let connection = context.connection.sources().given().settings().into_iter();
            setup.given = settings.explicit();
            setup.given.extend(connection.map(|(name, value)| (name.to_owned(), value)));
        }
        Command::Backup(BackupCommand::Run(run)) => run.declare(settings.policy(|_| true)?),
        Command::Backup(BackupCommand::Prune(prune)) => prune.note_sources(&settings)?,
        _ => {}
    }
    context.ui = context.ui.with_format(global.output);
    let flags = flags_to_repeat(&settings, &context.connection, &context.place, command.scratch());
    let place = Place { flags, ..context.place.clone() };
    context.place = if command.is_for_sidecar() { in_sidecar(place) } else { place };
    let asks_for_logs = logs::FLAGS.into_iter().any(|flag| settings.is_given(flag));
    global.init_logs(&command, asks_for_logs, &context.ui);
    for warning in unknown_variable_warnings(&tree) {
        tracing::warn!("{warning}");
    }
    Ok(command)
}

/// Parses only what was typed, for a command that gets its other settings in a pod.
pub fn parse_typed(tree: &clap::Command, words: &[OsString], ui: &Ui) -> Result<ArgMatches> {
    let typed = map_flags(tree.clone(), &|arg| arg.env(None));
    let matches = match typed.clone().try_get_matches_from(words) {
        Err(error) if !error.use_stderr() => return Err(help::show(tree.clone(), words, ui)),
        Err(error) if error.kind() == ErrorKind::MissingRequiredArgument => {
            typed.ignore_errors(true).try_get_matches_from(words)
        }
        matches => matches,
    };
    matches.map_err(|error| ui.usage(&error))
}

fn print_config(
    mut tree: clap::Command,
    settings: &Settings,
    matches: &ArgMatches,
    connection: &Connection,
) -> String {
    // This copies the global flags into `run`.
    tree.build();
    let run = tree.find_subcommand("backup").and_then(|backup| backup.find_subcommand("run"));
    settings.to_toml(run.unwrap_or(&tree), top_level(top_level(matches)), connection)
}

pub(super) fn lacks_store(error: &clap::Error) -> bool {
    let Some(ContextValue::Strings(flags)) = error.get(ContextKind::InvalidArg) else {
        return false;
    };
    error.kind() == ErrorKind::MissingRequiredArgument
        && flags.iter().any(|flag| flag.starts_with(&format!("{} ", Flag::Store)))
}

/// The exit code does not tell this error from other invalid settings, so JSON output names it.
fn no_store(settings: &Settings, ui: &Ui) -> Error {
    if settings.values(Flag::Output).iter().any(|format| format == "json") {
        ui.json(&Rejected { error: Rejection::NoStore, message: None, hint: None });
    }
    if service::read().is_err_and(|problem| problem.kind == ProblemKind::PermissionDenied) {
        return BackupError::configuration("no backup store is known", service::USE_SUDO).into();
    }
    let hint = Hint::from("Pass --store. To schedule backups on this host, run ")
        .code(Call::new(["backup", "setup"]).as_root());
    BackupError::configuration("no backup store is configured", hint.then(".")).into()
}
