//! The TOML config file, with a key for every flag that has a variable. Flags override variables, which override the file.
//!
//! Keys are derived from the flag definitions, and a value in the file becomes the flag's default.

use std::ffi::OsString;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use clap::builder::{OsStr, Resettable};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};
use quorate_input::{decode, tidy};
use toml::{Table, Value};

use super::flags::{ClusterFlags, StoreFlags};
use super::variables::{canonical, is_replaced_global};
use crate::error::{AgentError, Result};

const VARIABLE: &str = "QUORATE_BACKUP_CONFIG";
/// The prefix of all environment variables.
const PREFIX: &str = "QUORATE_BACKUP_";

/// One setting: the flag's name, and its values as a command line would have them.
pub type Setting = (String, Vec<String>);

/// Applies the config file, if any, as the command's defaults. Also returns warnings and the file's settings.
///
/// # Errors
/// The file is unreadable, is not TOML, or has an unknown key.
pub fn with_settings(
    command: Command,
    arguments: &[OsString],
) -> Result<(Command, Vec<String>, Vec<Setting>)> {
    let settings = match named_file(arguments) {
        Some(path) => known_settings(&path, &command)?,
        None => Vec::new(),
    };
    let config_warnings = config_warnings(&command, arguments, &settings);
    Ok((without_empty_variables(apply(command, &settings)), config_warnings, settings))
}

/// The flags that another invocation needs to find and read the store. Includes values that were set by environment variables.
pub fn store_arguments(command: &Command, matches: &ArgMatches) -> Vec<String> {
    given_arguments(
        command,
        matches,
        &StoreFlags::augment_args(Command::new("store").arg(Arg::new("config"))),
    )
}

/// The flags that another invocation needs to connect to the cluster.
pub fn cluster_arguments(command: &Command, matches: &ArgMatches) -> Vec<String> {
    given_arguments(command, matches, &ClusterFlags::augment_args(Command::new("cluster")))
}

/// Formats this invocation's arguments as flags again, keeping only those that `wanted` accepts.
fn given_arguments(command: &Command, matches: &ArgMatches, wanted: &Command) -> Vec<String> {
    let (mut leaf, mut given) = (command, matches);
    while let Some((name, below)) = given.subcommand() {
        let Some(subcommand) = leaf.find_subcommand(name) else { break };
        (leaf, given) = (subcommand, below);
    }
    let is_wanted = |arg: &&Arg| wanted.get_arguments().any(|own| own.get_id() == arg.get_id());
    let config = command.get_arguments().filter(|arg| arg.get_id() == "config");
    let mut arguments = Vec::new();
    for arg in config.chain(leaf.get_arguments()).filter(is_wanted) {
        let id = arg.get_id().as_str();
        let is_given = given.value_source(id).is_some_and(|it| it != ValueSource::DefaultValue);
        let Some(long) = arg.get_long().filter(|_| is_given) else { continue };
        for value in given.get_raw(id).into_iter().flatten() {
            // The command may be run from another directory.
            let is_path = arg.get_value_parser().type_id() == std::any::TypeId::of::<PathBuf>();
            let absolute = std::path::absolute(value).ok().filter(|_| is_path);
            let value = absolute.as_deref().map_or(value, Path::as_os_str);
            arguments.extend([format!("--{long}"), value.to_string_lossy().into_owned()]);
        }
    }
    arguments
}

fn known_settings(path: &Path, command: &Command) -> Result<Vec<Setting>> {
    let settings = read(path)?;
    let known = names(command);
    if let Some((unknown, _)) = settings.iter().find(|(name, _)| !known.contains(name)) {
        return Err(AgentError::configuration(
            format!(
                "{}: \"{unknown}\" is not a known setting{}",
                path.display(),
                similar(unknown, &known)
            ),
            "`quorate-backup-agent run --print-config` lists all settings.",
        ));
    }
    Ok(settings)
}

/// `NAME=` in an environment file means unset, not an empty value.
fn without_empty_variables(command: Command) -> Command {
    let below: Vec<_> = command.get_subcommands().map(|it| it.get_name().to_owned()).collect();
    let is_empty = |arg: &Arg| {
        let value = arg.get_env().and_then(std::env::var_os);
        value.is_some_and(|value| tidy(&value.to_string_lossy()).value.is_empty())
    };
    let command = command.mut_args(|arg| match is_empty(&arg) || is_replaced_global(&arg) {
        true => arg.env(Resettable::<OsStr>::Reset),
        false => arg,
    });
    let inner = |command: Command, name| command.mut_subcommand(name, without_empty_variables);
    below.into_iter().fold(command, inner)
}

fn named_file(arguments: &[OsString]) -> Option<PathBuf> {
    let mut arguments = arguments.iter().skip(1);
    while let Some(argument) = arguments.next() {
        if argument == "--config" {
            return arguments.next().map(PathBuf::from);
        }
        if let Some(path) = argument.to_str().and_then(|text| text.strip_prefix("--config=")) {
            return Some(path.into());
        }
    }
    std::env::var_os(VARIABLE)
        .filter(|path| !tidy(&path.to_string_lossy()).value.is_empty())
        .map(PathBuf::from)
}

pub fn read(path: &Path) -> Result<Vec<Setting>> {
    let bytes = std::fs::read(path).map_err(AgentError::io("read", path))?;
    let invalid = |what: String| {
        AgentError::configuration(
            format!("{}: {what}", path.display()),
            "Write it as TOML: key = \"value\".",
        )
    };
    let text = decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    let table: Table = text.parse().map_err(|error: toml::de::Error| invalid(error.to_string()))?;
    let mut settings = Vec::new();
    flatten("", table, &mut settings).map_err(invalid)?;
    Ok(settings)
}

/// `[keep]` with `daily = 7` is `keep-daily = 7`; letter case and underscores do not matter.
fn flatten(prefix: &str, table: Table, settings: &mut Vec<Setting>) -> Result<(), String> {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.trim().to_lowercase().replace('_', "-"));
        let word = |value: Value| match value {
            Value::String(text) => Ok(text),
            Value::Integer(number) => Ok(number.to_string()),
            Value::Boolean(is_so) => Ok(is_so.to_string()),
            other => Err(format!("{name}: a {} is not a valid value", other.type_str())),
        };
        let values = match value {
            Value::Table(inner) => {
                flatten(&format!("{name}-"), inner, settings)?;
                continue;
            }
            Value::Array(values) => values.into_iter().map(word).collect::<Result<_, _>>()?,
            value => vec![word(value)?],
        };
        if settings.iter().any(|(known, _)| *known == name) {
            return Err(format!("{name} is given twice"));
        }
        settings.push((name, values));
    }
    Ok(())
}

/// The config key of an argument, if it has one.
fn setting_name(arg: &Arg) -> Option<&str> {
    let variable = arg.get_env()?.to_str()?;
    (variable.starts_with(PREFIX) && variable != VARIABLE).then(|| arg.get_long())?
}

/// The names of all settings of a command and of its subcommands.
fn names(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(setting_name).map(str::to_owned);
    let below = command.get_subcommands().flat_map(names);
    let mut all: Vec<_> = own.chain(below).collect();
    all.sort();
    all.dedup();
    all
}

fn apply(command: Command, settings: &[Setting]) -> Command {
    let below: Vec<_> = command.get_subcommands().map(|it| it.get_name().to_owned()).collect();
    let command = command.mut_args(|arg| {
        let found = setting_name(&arg)
            .and_then(|name| settings.iter().find(|(known, _)| known == name))
            .map(|(_, values)| values.iter().map(|it| canonical(&arg, it)).collect::<Vec<_>>())
            .filter(|values| values.iter().any(|value| !value.trim().is_empty()));
        match found {
            // clap needs `'static` defaults.
            Some(values) => {
                arg.default_values(values.into_iter().map(|value| &*value.leak())).required(false)
            }
            None => arg,
        }
    });
    below
        .into_iter()
        .fold(command, |command, name| command.mut_subcommand(name, |below| apply(below, settings)))
}

/// Secrets that have no flag, because other users of the host can see command lines.
const SECRETS: [&str; 2] = ["QUORATE_BACKUP_PASSWORD", "QUORATE_BACKUP_HEARTBEAT_URL"];

/// The variable and the flag that set the encryption recipients.
const ENCRYPTION: &str = "QUORATE_BACKUP_ENCRYPT_TO";
const ENCRYPTION_FLAG: &str = "encrypt-to";

/// Warnings about likely mistakes. An unknown variable is not an error, because it may be meant for another release. An
/// empty recipient list gets a warning, because a template may have failed to fill it in.
fn config_warnings(command: &Command, arguments: &[OsString], settings: &[Setting]) -> Vec<String> {
    let mut known = variables(command);
    known.extend(SECRETS.map(str::to_owned));
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let set = set.filter_map(|(name, _)| name.into_string().ok());
    let unknown = set.filter(|name| name.starts_with(PREFIX) && !known.contains(name));
    let own_part = |name: &str| name.strip_prefix(PREFIX).unwrap_or_default().to_owned();
    let parts: Vec<_> = known.iter().map(|name| own_part(name)).collect();
    let meant = |name: &str| {
        similar(&own_part(name), &parts).replace("did you mean ", &format!("did you mean {PREFIX}"))
    };
    let unknown = unknown.map(|name| format!("{name} is not a known setting{}", meant(&name)));
    unknown.chain(empty_recipients_warning(arguments, settings)).collect()
}

fn empty_recipients_warning(arguments: &[OsString], settings: &[Setting]) -> Option<String> {
    let flag = format!("--{ENCRYPTION_FLAG}");
    if arguments.iter().any(|argument| argument.to_string_lossy().starts_with(&flag)) {
        return None;
    }
    let message = |source_name: &str| Some(format!("{source_name} is empty: nothing is encrypted"));
    let is_blank = |value: &String| tidy(value).value.is_empty();
    let in_file = settings.iter().find(|(name, _)| name == ENCRYPTION_FLAG);
    let names_keys = in_file.is_some_and(|(_, keys)| !keys.iter().all(is_blank));
    match std::env::var(ENCRYPTION) {
        Ok(keys) if !is_blank(&keys) => None,
        _ if names_keys => None,
        Ok(_) => message(ENCRYPTION),
        Err(_) => in_file.and_then(|_| message(&format!("{ENCRYPTION_FLAG} in the config file"))),
    }
}

fn variables(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(|arg| arg.get_env()?.to_str());
    let below = command.get_subcommands().flat_map(variables);
    own.map(str::to_owned).chain(below).collect()
}

/// Suggests the known key that has the most in common with an unknown one.
fn similar(unknown: &str, known: &[String]) -> String {
    let shared = |name: &str| name.bytes().zip(unknown.bytes()).take_while(|(a, b)| a == b).count();
    let best = known.iter().max_by_key(|name| (shared(name), usize::MAX - name.len()));
    match best.filter(|name| shared(name) >= 3) {
        Some(name) => format!("; did you mean {name}?"),
        None => String::new(),
    }
}

/// Prints a command's settings as documented TOML. Defaults are commented out.
pub fn print_settings(command: &Command, matches: &ArgMatches, file: &[Setting]) -> String {
    let mut text = String::from(
        "# Settings of quorate-backup-agent. Variables (QUORATE_BACKUP_…) and flags override them.\n\
         # Do not put secrets here: use the settings that point to files.\n",
    );
    for arg in command.get_arguments() {
        let Some(name) = setting_name(arg) else { continue };
        let help =
            arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
        let _ = write!(text, "\n# {}\n", help.replace("\n\n", "\n").replace('\n', "\n# "));
        let values: Vec<_> = matches
            .get_raw(arg.get_id().as_str())
            .into_iter()
            .flatten()
            .map(|value| toml_word(&value.to_string_lossy()))
            .collect();
        let is_given = matches!(
            matches.value_source(arg.get_id().as_str()),
            Some(ValueSource::CommandLine | ValueSource::EnvVariable)
        );
        let is_in_file = file.iter().any(|(known, _)| known == name);
        let mark = if is_given || is_in_file { "" } else { "# " };
        let _ = writeln!(text, "{mark}{name} = {}", toml_value(&values));
    }
    let own = names(command);
    for (name, values) in file.iter().filter(|(name, _)| !own.contains(name)) {
        let values: Vec<_> = values.iter().map(|value| toml_word(value)).collect();
        let _ = writeln!(text, "\n# Used by another command\n{name} = {}", toml_value(&values));
    }
    text
}

fn toml_value(items: &[String]) -> String {
    match items {
        [] => "\"\"".to_owned(),
        [one] => one.clone(),
        several => format!("[{}]", several.join(", ")),
    }
}

fn toml_word(text: &str) -> String {
    match (text.parse::<i64>(), text.parse::<bool>()) {
        (Ok(number), _) if number.to_string() == text => number.to_string(),
        (_, Ok(is_so)) => is_so.to_string(),
        _ => Value::String(text.to_owned()).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(bytes: &[u8]) -> Result<Vec<Setting>> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("backup.toml");
        std::fs::write(&path, bytes).expect("written");
        read(&path)
    }

    /// CRLF, a BOM and UTF-16 do not change the settings.
    #[test]
    fn config_files_are_read_in_any_encoding() {
        let text = "# a comment\nStore = \"file:///b\"\nkeep_last = 3\n[keep]\ndaily = 7\n";
        let expected = settings(text.as_bytes()).expect("settings");
        assert_eq!(expected.len(), 3);
        assert!(expected.contains(&("keep-daily".into(), vec!["7".into()])));
        let crlf = text.replace('\n', "\r\n");
        let little: Vec<_> = crlf.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<_> = crlf.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        for saved in [
            crlf.clone().into_bytes(),
            marked(b"\xef\xbb\xbf", crlf.as_bytes()),
            marked(b"\xff\xfe", &little),
            marked(b"\xfe\xff", &big),
            little.clone(),
        ] {
            assert_eq!(settings(&saved).expect("settings"), expected, "{:?}", &saved[..4]);
        }
    }

    /// The error names the line or the key.
    #[test]
    fn invalid_config_files_are_rejected() {
        for (text, message) in [
            ("store = ", "line 1"),
            ("store = 2026-06-01", "datetime"),
            ("keep-last = 1\n[keep]\nlast = 2", "twice"),
        ] {
            let error = settings(text.as_bytes()).expect_err(text);
            assert!(error.to_string().contains(message), "{error}");
            assert_eq!(error.exit_code(), 2);
        }
    }
}
