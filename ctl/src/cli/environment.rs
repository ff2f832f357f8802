//! Reads global flags from `QUORATECTL_<FLAG>` or `ETCDCTL_<FLAG>`. As in etcdctl, setting both a
//! flag and its variable is an error, because one of them would be silently ignored.

use super::error::CliError;
use crate::log::log;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use quorate_context::Ui;
use std::ffi::{OsStr, OsString};

/// In order of precedence.
const PREFIXES: [&str; 2] = ["QUORATECTL_", "ETCDCTL_"];

/// Known variables that are not flags: commands read them, or older versions did.
const NOT_FLAGS: [&str; 3] = ["API", "WATCH_KEY", "WATCH_RANGE_END"];

/// Returns `arguments` plus the flags that are set in the environment.
pub(super) fn complete(
    definition: &Command,
    matches: &ArgMatches,
    arguments: &[OsString],
) -> Result<Vec<OsString>, CliError> {
    let mut extended = arguments.to_vec();
    let mut deepest = matches;
    while let Some((_, below)) = deepest.subcommand() {
        deepest = below;
    }
    for flag in definition.get_arguments() {
        let Some(name) = flag.get_long() else { continue };
        let Some((variable, value)) = lookup(name) else { continue };
        if deepest.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine) {
            let text =
                "conflicting environment variable is shadowed by corresponding command-line flag";
            let hint = "Either unset the variable or drop the flag.";
            return Err(CliError::error(format!("{text}: {variable}. {hint}")));
        }
        let mut word = OsString::from(format!("--{name}="));
        word.push(clean_value(name, &value));
        // Like etcdctl, ignore a value that is invalid for the flag. To find out, parse the flag
        // alone, with `version` as a placeholder command.
        let trial = [arguments[0].clone(), word.clone(), OsString::from("version")];
        if definition.clone().try_get_matches_from(trial).is_ok() {
            extended.insert(1, word);
        }
    }
    // Only etcdctl's commands have to log as it does.
    let is_doctor = matches.subcommand_name() == Some("doctor");
    let ui = &Ui::default();
    for variable in unknown_variables(definition) {
        if is_doctor && ui.is_stderr_terminal() {
            ui.warn(format!("{variable} is not a known setting"));
        } else {
            // etcdctl also logs the value, but it may be a password under a mistyped name.
            let fields = [("environment-variable", variable.as_str())];
            log(ui, "warn", "unrecognized environment variable", &fields);
        }
    }
    Ok(extended)
}

/// Strips the quotes and whitespace that environment files leave around a value. A password keeps
/// them, because they may be part of it.
fn clean_value<'a>(flag: &str, value: &'a OsStr) -> &'a OsStr {
    let is_login = matches!(flag, "user" | "password");
    match value.to_str() {
        Some(text) if is_login => OsStr::new(quorate_input::secret_in_variable(text)),
        Some(text) => OsStr::new(quorate_input::tidy(text).value),
        None => value,
    }
}

/// The value of a flag's environment variable, unless it is unset or empty.
pub fn variable_of(flag: &str) -> Option<OsString> {
    lookup(flag).map(|(_, value)| value)
}

/// Like [`variable_of`], but also returns the variable's name.
fn lookup(flag: &str) -> Option<(String, OsString)> {
    let upper = flag.to_uppercase().replace('-', "_");
    PREFIXES.iter().find_map(|prefix| {
        let variable = format!("{prefix}{upper}");
        let value = std::env::var_os(&variable).filter(|value| !value.is_empty())?;
        Some((variable, value))
    })
}

fn unknown_variables(definition: &Command) -> Vec<String> {
    let known = |name: &str| {
        NOT_FLAGS.contains(&name)
            || definition.get_arguments().any(|flag| {
                flag.get_long().is_some_and(|long| long.to_uppercase().replace('-', "_") == name)
            })
    };
    let is_unknown = |variable: &String| {
        let name = PREFIXES.iter().find_map(|prefix| variable.strip_prefix(prefix));
        name.is_some_and(|name| !known(name))
    };
    let variables = std::env::vars_os().filter_map(|(variable, _)| variable.into_string().ok());
    variables.filter(is_unknown).collect()
}
