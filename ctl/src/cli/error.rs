//! Command-line errors, with etcdctl's messages and exit codes. A request for help is also returned as such an error.

use super::early_flags::subcommand;
use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::any::TypeId;
use std::ffi::OsString;

/// Why parsing produced no command to run.
#[derive(Debug)]
pub enum CliError {
    /// Help for stdout; exit code 0.
    Help(String),
    /// A notice for stderr; exit code 0.
    Notice(String),
    /// An error for stderr and the usage to show below it; exit code 1.
    Error {
        /// Printed after `Error: `.
        text: String,
        /// Empty if none is shown.
        usage: String,
    },
}

impl CliError {
    /// An error without usage.
    pub fn error(text: impl Into<String>) -> CliError {
        CliError::Error { text: text.into(), usage: String::new() }
    }

    /// Translates a clap error into etcdctl's message.
    pub(super) fn from_clap(
        error: &clap::Error,
        definition: &Command,
        arguments: &[OsString],
    ) -> CliError {
        let (mut command, is_root) = find_command(definition, arguments);
        let context = |kind| match error.get(kind) {
            Some(ContextValue::String(text)) => text.clone(),
            _ => String::new(),
        };
        let help_position = arguments.iter().position(|word| word == "help");
        if let (Some(at), ErrorKind::InvalidSubcommand) = (help_position, error.kind()) {
            let topic: Vec<_> =
                arguments[at + 1..].iter().map(|word| word.to_string_lossy()).collect();
            return CliError::Notice(format!("Unknown help topic [`{}`]", topic.join("` `")));
        }
        let text = match error.kind() {
            ErrorKind::DisplayHelp => {
                return CliError::Help(with_plain_arguments(&command, error.to_string()));
            }
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand => {
                return CliError::Help(command.render_help().to_string());
            }
            ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument
                if command.has_subcommands()
                    && !context(ContextKind::InvalidArg).starts_with('-') =>
            {
                if !is_root {
                    return CliError::Help(command.render_help().to_string());
                }
                let word = match context(ContextKind::InvalidSubcommand) {
                    word if word.is_empty() => context(ContextKind::InvalidArg),
                    word => word,
                };
                return CliError::error(unknown_command(definition, &word, arguments));
            }
            ErrorKind::UnknownArgument => {
                unknown_flag(&context(ContextKind::InvalidArg), arguments)
            }
            ErrorKind::InvalidValue if context(ContextKind::InvalidValue).is_empty() => {
                missing_value(&command, &context(ContextKind::InvalidArg), arguments)
            }
            ErrorKind::ValueValidation | ErrorKind::InvalidValue => {
                let value = crate::go::quote(context(ContextKind::InvalidValue).as_bytes());
                let flag = flag_names(&command, &context(ContextKind::InvalidArg));
                let cause = std::error::Error::source(error).map(ToString::to_string);
                format!(
                    "invalid argument {value} for \"{flag}\" flag: {}",
                    cause.unwrap_or_default()
                )
            }
            _ => first_line(&error.to_string()),
        };
        let usage = command.render_usage().to_string();
        CliError::Error { text, usage: with_plain_arguments(&command, usage) }
    }
}

/// Replaces `[KEY [VALUE]]...` with `KEY [VALUE]` in a help text. Commands declare that they take any number of
/// arguments, so that they can reject a wrong number with etcdctl's message. clap would therefore show the arguments as
/// optional and repeatable.
fn with_plain_arguments(command: &Command, mut help: String) -> String {
    let unchecked_positionals = command
        .get_positionals()
        .filter(|arg| arg.get_value_parser().type_id() == TypeId::of::<OsString>());
    for name in unchecked_positionals.filter_map(|arg| arg.get_value_names()?.first()) {
        help = help.replace(&format!("[{name}]..."), name.as_str());
    }
    help
}

/// Returns the deepest command that the arguments name, and whether that is the root.
fn find_command(definition: &Command, arguments: &[OsString]) -> (Command, bool) {
    let mut command = definition.clone();
    command.build();
    let mut is_root = true;
    for word in arguments.iter().skip(1).filter_map(|word| word.to_str()) {
        if let Some(next) = subcommand(&command, word) {
            command = next.clone();
            is_root = false;
        }
    }
    (command, is_root)
}

/// Go's message for an unknown flag. Unlike clap, Go also names the argument that contains it.
fn unknown_flag(flag: &str, arguments: &[OsString]) -> String {
    if flag.starts_with("--") {
        return format!("unknown flag: {}", flag.split('=').next().unwrap_or(flag));
    }
    let letter = flag.trim_start_matches('-').chars().next().unwrap_or('-');
    let word = arguments
        .iter()
        .filter_map(|word| word.to_str())
        .find(|word| word.starts_with('-') && !word.starts_with("--") && word.contains(letter));
    format!("unknown shorthand flag: '{letter}' in {}", word.unwrap_or(flag))
}

/// Go's message for a trailing flag that lacks its value. `shown` is the flag as clap shows it.
fn missing_value(command: &Command, shown: &str, arguments: &[OsString]) -> String {
    let long = long_name(shown);
    match (short_name(command, long), arguments.last().and_then(|word| word.to_str())) {
        (Some(short), Some(last)) if !last.starts_with("--") => {
            format!("flag needs an argument: '{short}' in {last}")
        }
        _ => format!("flag needs an argument: --{long}"),
    }
}

/// The names of a flag as Go shows them: `-w, --write-out`.
fn flag_names(command: &Command, shown: &str) -> String {
    let long = long_name(shown);
    match short_name(command, long) {
        Some(short) => format!("-{short}, --{long}"),
        None => format!("--{long}"),
    }
}

fn short_name(command: &Command, long: &str) -> Option<char> {
    command.get_arguments().find(|arg| arg.get_long() == Some(long))?.get_short()
}

/// clap shows a flag as `--limit <LIMIT>` or `--prefix[=<PREFIX>]`.
fn long_name(shown: &str) -> &str {
    let start = shown.find("--").map_or(0, |at| at + 2);
    let name = &shown[start..];
    let end = name.find([' ', '[', '=']).unwrap_or(name.len());
    &name[..end]
}

/// Go's message for an unknown command, with suggestions.
fn unknown_command(definition: &Command, word: &str, arguments: &[OsString]) -> String {
    let program = definition.get_bin_name().unwrap_or_default();
    let quoted = crate::go::quote(word.as_bytes());
    let lower = word.to_lowercase();
    let near: Vec<&str> = definition
        .get_subcommands()
        .map(Command::get_name)
        .filter(|name| strsim::levenshtein(&lower, name) <= 2 || name.starts_with(&lower))
        .collect();
    let mut text = format!("unknown command {quoted} for \"{program}\"\n");
    let at = arguments.iter().position(|argument| argument == word);
    if let Some(successor) = at.and_then(|at| crate::v2::suggest_v3_command(program, arguments, at))
    {
        text.push_str(&format!("\n{successor}\n\n"));
    } else if !near.is_empty() {
        text.push_str(&format!("\nDid you mean this?\n\t{}\n\n", near.join("\n\t")));
    }
    text.push_str(&format!("Run '{program} --help' for usage."));
    text
}

fn first_line(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    line.trim_start_matches("error: ").to_owned()
}
