//! The dashboard's flags as a command of `quorate`, whose `-h` leaves the details to `--help`.

use clap::{Command, CommandFactory};
use quorate_advice::QUORATE;

use crate::cli::Flags;

/// The only flags in `-h`.
const SHORT_HELP: [&str; 13] = [
    "endpoints",
    "cacert",
    "cert",
    "key",
    "user",
    "profile",
    "write",
    "record",
    "replay",
    "open",
    "once",
    "check",
    "output",
];

/// `name` is what the operator types before the flags.
pub fn quorate_definition(name: &'static str) -> Command {
    let command = Flags::command();
    let notes = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let example = format!("Example:\n  {name} --endpoints 10.0.0.1:2379");
    let command = command.name(QUORATE).bin_name(name).after_help(example).after_long_help(notes);
    command.mut_args(|flag| {
        let is_short = flag.get_long().is_some_and(|name| SHORT_HELP.contains(&name));
        flag.hide_short_help(!is_short)
    })
}
