//! The settings of a store that the dashboard names, merged as they are for a command.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{FromArgMatches, Subcommand};
use quorate_advice::{Flags, QUORATE, Scratch};
use quorate_backup::error::{BackupError, Result};
use quorate_context::Context;
use quorate_context::connection::{Connection, ConnectionFlags, Sources};
use quorate_input::environment::Environment;

use super::check::HealthFlags;
use super::command::Command;
use super::help::with_settings;
use super::parse::{for_this_command, has_store, lacks_store, names_store, top_level};
use super::place::flags_to_repeat;
use super::settings::Settings;
use super::{service, sources};

pub struct NamedStore {
    /// The store's flags, and the limits that `check` applies to it.
    pub flags: HealthFlags,
    /// What the commands in a hint must repeat.
    pub repeated: Flags,
}

/// `words` are the store's flags, as they are typed. Returns `None` if neither they, the variables nor the service name a store
/// for the cluster of `context`.
///
/// It prints nothing and adopts nothing: the service's variables stay in the result, so its keys cannot reach the next store.
pub async fn store_of(words: &[String], context: &Context) -> Result<Option<NamedStore>> {
    let command = Command::augment_subcommands(clap::Command::new(QUORATE))
        .mut_subcommands(|command| with_settings(ConnectionFlags::add_to(command)));
    let line = [QUORATE, "backup", "check"].into_iter().chain(words.iter().map(String::as_str));
    let line = Vec::from_iter(line.map(OsString::from));
    let Some(mut settings) = Settings::of_caller(&command, &line)? else { return Ok(None) };
    let repeated =
        flags_to_repeat(&settings, &Connection::default(), &context.place, Scratch::SpoolDir);

    let mut variables = BTreeMap::new();
    if !names_store(&settings)
        && let Some(service) = services_variables(&context.connection).await?
    {
        variables = for_this_command(service, &settings, &context.ui);
    }
    settings.add_service(&variables, &command)?;
    let environment = Environment::with(variables);

    let matches = match settings.parse(command) {
        Err(error) if lacks_store(&error) => return Ok(None),
        matches => matches.map_err(invalid)?,
    };
    let mut flags =
        HealthFlags::from_arg_matches(top_level(top_level(&matches))).map_err(invalid)?;
    flags.store.set_environment(environment);
    Ok(Some(NamedStore { flags, repeated }))
}

/// `None` unless the service has a store, and `connection` leads to its cluster.
async fn services_variables(connection: &Connection) -> Result<Option<BTreeMap<String, String>>> {
    let Ok((name, service)) = service::read_any() else { return Ok(None) };
    let variables = service::variables(&service)?;
    let service = Some(sources::of_service(name, &variables));
    let sources = Sources { service, ..connection.sources().clone() };
    let Ok(mut connection) = Connection::new(sources) else { return Ok(None) };
    let applies = has_store(&variables) && connection.join_service().await.is_ok();
    Ok(applies.then_some(variables))
}

/// Leaves out the usage of a command that nobody has typed.
fn invalid(error: clap::Error) -> BackupError {
    let text = error.to_string();
    let what = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    BackupError::configuration(what.trim(), "Correct the store's URL or flags.")
}
