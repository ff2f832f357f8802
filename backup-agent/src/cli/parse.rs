//! Parses the line of a backup or recovery command, and merges its settings.
//!
//! A setting comes from the first of: a flag, its variable, the installed service, the config file. The service counts only for
//! a command that names neither a store nor a config file, because its retention rules and keys belong to its own store. That store
//! is used only with the service's cluster, and its S3 keys only with its S3 endpoint.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, FromArgMatches};
use quorate_advice::{Call, Flag, Hint, Place, variable_of};
use quorate_backup::error::BackupError;
use quorate_context::connection::{
    Connection, ConnectionError, ConnectionFlags, Profiles, Purpose, Sources,
};
use quorate_context::{Context, Error, Result, Threads, Ui, block_on};
use quorate_input::environment;
use quorate_observe::agent_json::{Rejected, Rejection};

use super::cluster::convert;
use super::command::{BackupCommand, Command, GlobalFlags};
use super::place::{flags_to_repeat, in_sidecar};
use super::recover::RecoverCommand;
use super::saved_access::is_same_endpoint;
use super::service::{self, UNIT};
use super::settings::{Settings, map_flags};
use super::variables::unknown_variable_warnings;
use super::{help, logs, sources};

/// What the merge needs to know of a command before its flags are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It writes the service's settings, and so merges them itself.
    Setup,
    /// It runs without an operator.
    Daemon,
    /// It works on this host's member, whose cluster is the service's.
    Recover,
    Rejoin,
    Other,
}

/// `tree` is all of `quorate`, and `words` the whole line. Completes `context`, and starts logging.
pub fn parse(tree: clap::Command, words: &[OsString], context: &mut Context) -> Result<Command> {
    let Some(mut settings) = Settings::of_caller(&tree, words)? else {
        return Err(help::show(tree, words, &context.ui));
    };
    settings.add_config_file(&tree)?;
    context.connection = merge_service(&tree, &mut settings, context)?;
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
    if let Command::Backup(BackupCommand::Setup(setup)) = &mut command {
        let connection = context.connection.sources().given().settings().into_iter();
        setup.given = settings.explicit();
        setup.given.extend(connection.map(|(name, value)| (name.to_owned(), value)));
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

pub(super) fn top_level(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, below)| below)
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

/// Builds the connection, and adds the service's settings where they apply.
fn merge_service(
    tree: &clap::Command,
    settings: &mut Settings,
    context: &Context,
) -> Result<Connection> {
    let role = match settings.command.as_deref() {
        Some("setup") => Role::Setup,
        Some("run" | "pod") => Role::Daemon,
        Some("recover") => Role::Recover,
        Some("rejoin") => Role::Rejoin,
        _ => Role::Other,
    };
    let mut sources = own_sources(settings, role, &context.place).map_err(convert)?;
    if !may_use_service(tree, settings, role) {
        if role != Role::Daemon {
            sources.service = sources::read_service();
        }
        return Ok(Connection::new(sources).map_err(convert)?);
    }
    let found = service::read_any().inspect_err(|problem| {
        context.ui.warn(format_args!("the settings of {UNIT} are not used: {problem}"));
    });
    let Ok((name, service)) = found else { return Ok(Connection::new(sources).map_err(convert)?) };
    let variables = service::variables(&service)?;
    sources.service = Some(sources::of_service(name.clone(), &variables));
    let mut connection = Connection::new(sources).map_err(convert)?;
    if !has_store(&variables) {
        return Ok(connection);
    }
    if matches!(role, Role::Recover | Role::Rejoin) {
        connection.use_service();
    } else if let Err(reason) = block_on(Threads::One, connection.join_service())? {
        context.ui.note(format_args!("not using the store of {name}: {reason}"));
        return Ok(connection);
    }
    if !settings.values(Flag::LogLevel).iter().any(|level| level == "warn" || level == "error") {
        context.ui.note(format_args!("using the settings of {name}"));
    }
    let mut variables = for_this_command(variables, settings, &context.ui);
    if connection.service_in_use().is_none() {
        variables.retain(|name, _| !name.starts_with("ETCDCTL_"));
    }
    settings.add_service(&variables, tree)?;
    environment::adopt(variables);
    Ok(connection)
}

/// Either one turns the service's settings off.
const STORE_FLAGS: [Flag; 2] = [Flag::Store, Flag::Config];

pub(super) fn names_store(settings: &Settings) -> bool {
    STORE_FLAGS.into_iter().any(|flag| settings.is_given(flag) || service::is_set(&flag.variable()))
}

pub(super) fn has_store(service: &BTreeMap<String, String>) -> bool {
    STORE_FLAGS.into_iter().any(|flag| service.contains_key(&flag.variable()))
}

fn own_sources(settings: &Settings, role: Role, place: &Place) -> Result<Sources, ConnectionError> {
    // An invalid flag is reported once the whole line is parsed.
    let flags = ConnectionFlags::from_arg_matches(top_level(&settings.typed)).unwrap_or_default();
    if flags.has_secret() {
        return Err(ConnectionError::SecretInArguments);
    }
    let purpose = if role == Role::Daemon { Purpose::Daemon } else { Purpose::Backups };
    let mut sources = Sources::new(purpose, flags, &Profiles::default_path(), place)?;
    sources.is_config_typed = settings.is_typed(&Flag::Config.name());
    Ok(sources::with_files(sources::with_own_variables(sources), settings.file()))
}

fn may_use_service(tree: &clap::Command, settings: &Settings, role: Role) -> bool {
    if names_store(settings) {
        return false;
    }
    match role {
        Role::Setup => false,
        // It has no store, but needs the service's login.
        Role::Rejoin => true,
        Role::Recover => {
            let matches = settings.parse(tree.clone().ignore_errors(true)).unwrap_or_default();
            let parsed = matches.subcommand().map(|(_, it)| RecoverCommand::from_arg_matches(it));
            parsed.and_then(Result::ok).is_none_or(|recover| recover.may_use_service_store())
        }
        Role::Daemon | Role::Other => settings.has_flag(Flag::Store),
    }
}

/// The service's variables without those of the connection, which has its own merge, and without those that would mislead.
pub(super) fn for_this_command(
    mut variables: BTreeMap<String, String>,
    settings: &Settings,
    ui: &Ui,
) -> BTreeMap<String, String> {
    let mut removed =
        Vec::from_iter(ConnectionFlags::setting_names().iter().map(|it| variable_of(it)));
    let endpoint = settings.values(Flag::S3Endpoint).last().map(|url| url.display().to_string());
    let own_endpoint = variables.get(&Flag::S3Endpoint.variable()).cloned();
    if endpoint.is_some() && !is_same_endpoint(&endpoint, &own_endpoint) {
        removed.extend(Flag::S3_KEY_FILES.map(Flag::variable));
        removed.extend(
            ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(str::to_owned),
        );
    }
    // The service's log settings are for its journal, and do not ask for log lines on a terminal.
    if ui.is_stderr_terminal() && settings.command.as_deref() != Some("run") {
        removed.extend(logs::FLAGS.map(Flag::variable));
    }
    variables.retain(|name, _| !removed.contains(name));
    variables
}

pub(super) fn lacks_store(error: &clap::Error) -> bool {
    let Some(ContextValue::Strings(flags)) = error.get(ContextKind::InvalidArg) else {
        return false;
    };
    error.kind() == ErrorKind::MissingRequiredArgument
        && flags.iter().any(|flag| flag.starts_with("--store "))
}

/// The exit code does not tell this error from other invalid settings, so JSON output names it.
fn no_store(settings: &Settings, ui: &Ui) -> Error {
    if settings.values(Flag::Output).iter().any(|format| format == "json") {
        ui.json(&Rejected { error: Rejection::NoStore, message: None, hint: None });
    }
    let hint = Hint::from("Pass --store. To schedule backups on this host, run ")
        .code(Call::new(["backup", "setup"]).as_root());
    BackupError::configuration("no backup store is configured", hint.then(".")).into()
}
