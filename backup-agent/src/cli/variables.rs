//! Tolerates the formatting that environment files leave in `QUORATE_BACKUP_*` values: CRLF, quotes, spaces and a
//! different letter case.
//!
//! clap would read them verbatim, and its error for an invalid value names the flag instead of the variable.

use std::error::Error;
use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};
use quorate_advice::{Flag, HEARTBEAT_URL_VARIABLE, VARIABLE_PREFIX};
use quorate_backup::error::{BackupError, Result};
use quorate_input::environment::Environment;
use quorate_input::{split_list, tidy};

/// These settings are shell commands, so quotes and `#` are part of their values.
const SHELL_COMMANDS: [Flag; 2] = [Flag::OnFailure, Flag::OnSuccess];
/// Secrets that have no flag, because other users of the host can see command lines.
const SECRETS: [&str; 2] = ["QUORATE_BACKUP_PASSWORD", HEARTBEAT_URL_VARIABLE];

/// The cleaned values of a flag's variable. `NAME=` in an environment file means unset, not an empty value.
pub fn values_of(arg: &Arg, environment: &Environment) -> Result<Option<Vec<OsString>>> {
    let (Some(variable), Some(long)) = (arg.get_env(), arg.get_long()) else { return Ok(None) };
    let raw = match environment.var_os(variable).map(OsString::into_string) {
        Some(Ok(raw)) if !tidy(&raw).value.is_empty() => raw,
        Some(Err(not_text)) => return Ok(Some(vec![not_text])),
        _ => return Ok(None),
    };
    if SHELL_COMMANDS.iter().any(|flag| flag.name() == long) {
        return Ok(Some(vec![raw.trim().into()]));
    }
    let variable = variable.display();
    // Stripping the comment could change the store URL that earlier backups used, so the operator has to decide.
    if raw.split_whitespace().skip(1).any(|word| word.starts_with('#')) {
        return Err(BackupError::configuration(
            format!("{variable} contains a comment: {raw:?}"),
            format!(
                "In an environment file, a comment needs its own line. If the # is part of the value, pass it with --{long} or in the config file."
            ),
        ));
    }
    let value = clean(arg, &raw);
    if let Some(reason) = rejection(arg, &value) {
        return Err(BackupError::configuration(
            format!("invalid value {value:?} for {variable}: {reason}"),
            format!("Correct or unset {variable}. `--help` describes it under --{long}."),
        ));
    }
    Ok(Some(value.split(|c| Some(c) == arg.get_value_delimiter()).map(OsString::from).collect()))
}

/// A variable's value, as the flag takes it.
pub fn clean(arg: &Arg, raw: &str) -> String {
    match arg.get_value_delimiter() {
        Some(_) => split_list(raw).collect::<Vec<_>>().join(","),
        None => canonical(arg, tidy(raw).value),
    }
}

/// An unknown variable is only a warning, because it may be meant for another release.
pub fn unknown_variable_warnings(command: &Command) -> Vec<String> {
    let known = flags(command).into_iter().filter_map(|arg| arg.get_env()?.to_str()).chain(SECRETS);
    let known = Vec::from_iter(known.filter_map(|name| name.strip_prefix(VARIABLE_PREFIX)));
    let warning = |(name, value): (String, String)| {
        let name = name.strip_prefix(VARIABLE_PREFIX)?;
        let meant =
            similar(name, &known).map(|name| format!("; did you mean {VARIABLE_PREFIX}{name}?"));
        (!value.is_empty() && !known.contains(&name)).then(|| {
            format!("{VARIABLE_PREFIX}{name} is not a known setting{}", meant.unwrap_or_default())
        })
    };
    Environment::current().vars().into_iter().filter_map(warning).collect()
}

/// The flags of a command and of its subcommands.
pub fn flags(command: &Command) -> Vec<&Arg> {
    command.get_arguments().chain(command.get_subcommands().flat_map(flags)).collect()
}

/// Suggests a known name for an unknown one: the name with the longest common prefix, of at least three bytes.
/// The shorter name wins a tie.
pub fn similar<'a>(unknown: &str, known: &[&'a str]) -> Option<&'a str> {
    let common_prefix_len =
        |name: &str| name.bytes().zip(unknown.bytes()).take_while(|(a, b)| a == b).count();
    let best =
        known.iter().copied().max_by_key(|name| (common_prefix_len(name), usize::MAX - name.len()));
    best.filter(|name| common_prefix_len(name) >= 3)
}

/// The spelling that clap accepts, for a setting that has a fixed set of values.
pub fn canonical(arg: &Arg, value: &str) -> String {
    let boolean = match value.to_ascii_lowercase().as_str() {
        "1" | "yes" | "on" => "true",
        "0" | "no" | "off" => "false",
        _ => value,
    };
    let choices = arg.get_possible_values();
    let choice =
        choices.iter().find(|choice| choice.matches(value, true) || choice.matches(boolean, true));
    choice.map_or(value, |choice| choice.get_name()).to_owned()
}

/// Why clap would reject `value` for this flag, or `None` if it is valid. Parses it with a command that has only that
/// flag.
fn rejection(arg: &Arg, value: &str) -> Option<String> {
    let alone = Arg::new("value").long("value").action(ArgAction::Append);
    let alone = alone.value_parser(arg.get_value_parser().clone());
    let command = Command::new("check").arg(alone.value_delimiter(arg.get_value_delimiter()));
    let error = command.try_get_matches_from(["check", &format!("--value={value}")]).err()?;
    let choices = arg.get_possible_values();
    let choices: Vec<_> = choices.iter().map(|choice| choice.get_name()).collect();
    Some(match error.source() {
        Some(cause) => cause.to_string(),
        None if choices.is_empty() => error.kind().to_string(),
        None => format!("expected one of {}", choices.join(", ")),
    })
}
