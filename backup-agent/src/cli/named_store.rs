//! The settings of a store that the dashboard names, merged as they are for a command.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches};
use quorate_advice::{Flags, QUORATE};
use quorate_backup::error::{BackupError, Result};
use quorate_input::environment::Environment;

use super::check::HealthFlags;
use super::command::{CommandLine, lacks_store};
use super::place::flags_to_repeat;
use super::service;
use super::settings::Settings;

pub struct NamedStore {
    /// The store's flags, and the limits that `check` applies to it.
    pub flags: HealthFlags,
    /// What the commands in a hint must repeat.
    pub repeated: Flags,
}

/// `words` are the store's flags, as they are typed. Returns `None` if neither they, the variables nor the service name a store.
///
/// It prints nothing and adopts nothing: the service's variables stay in the result, so its keys cannot reach the next store.
pub fn store_of(words: &[String]) -> Result<Option<NamedStore>> {
    let command = CommandLine::command();
    let line = [QUORATE, "check"].into_iter().chain(words.iter().map(String::as_str));
    let line = Vec::from_iter(line.map(OsString::from));
    let Some(mut settings) = Settings::of_caller(&command, &line)? else { return Ok(None) };
    let repeated = flags_to_repeat(&command, &settings);

    let mut variables = BTreeMap::new();
    if !service::names_store(&settings)
        && let Ok((_, service)) = service::read_any()
        && let Some((applicable, _)) = service::applicable_variables(&service, &settings)?
    {
        variables = applicable;
    }
    let environment = Environment::with(variables);
    settings.add_variables(&environment)?;
    settings.add_config_file(&command)?;

    let matches = match settings.parse(command) {
        Err(error) if lacks_store(&error) => return Ok(None),
        matches => matches.map_err(invalid)?,
    };
    let Some(matches) = matches.subcommand_matches("check") else { return Ok(None) };
    let mut flags = HealthFlags::from_arg_matches(matches).map_err(invalid)?;
    flags.store.set_environment(environment);
    Ok(Some(NamedStore { flags, repeated }))
}

/// Leaves out the usage of a command that nobody has typed.
fn invalid(error: clap::Error) -> BackupError {
    let text = error.to_string();
    let what = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    BackupError::configuration(what.trim(), "Correct the store's URL or flags.")
}
