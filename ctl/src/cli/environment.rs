//! Reads global flags from `QUORATECTL_<FLAG>` or `ETCDCTL_<FLAG>`. For etcdctl, setting both a flag and its variable is an error.
//! In `quorate ctl` the flag wins, and the connection flags are merged as for every other command.

use super::error::CliError;
use crate::log::log;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use quorate_context::Ui;
use quorate_context::connection::{etcdctl_variable, unknown_etcdctl_variables};
use std::ffi::{OsStr, OsString};

/// Returns `arguments` plus the flags that are set in the environment.
pub(super) fn complete(
    definition: &Command,
    matches: &ArgMatches,
    arguments: &[OsString],
    program: &str,
    ui: &Ui,
) -> Result<Vec<OsString>, CliError> {
    let mut extended = arguments.to_vec();
    let mut deepest = matches;
    while let Some((_, below)) = deepest.subcommand() {
        deepest = below;
    }
    let is_etcdctl = crate::has_etcds_name(program);
    let is_read =
        |flag: &&clap::Arg| is_etcdctl || flag.get_help_heading() == Some(super::global::HEADING);
    for flag in definition.get_arguments().filter(is_read) {
        let Some(name) = flag.get_long() else { continue };
        let Some((variable, value)) = etcdctl_variable(name) else { continue };
        if deepest.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine) {
            if !is_etcdctl {
                continue;
            }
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
    for variable in unknown_etcdctl_variables() {
        // etcdctl also logs the value, but it may be a password under a mistyped name.
        let fields = [("environment-variable", variable.as_str())];
        log(ui, "warn", "unrecognized environment variable", &fields);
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
    etcdctl_variable(flag).map(|(_, value)| value)
}
