//! Configures clap to parse every command the way Go's flag library does.
//!
//! - A boolean flag may have a value: `--prefix`, `--prefix=false`.
//! - If a flag is repeated, the last value wins.
//! - A flag's value may start with a dash: `--limit -1`.
//! - Commands may be abbreviated to any unambiguous prefix.

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Arg, ArgAction, Command};
use quorate_context::connection;
use std::any::TypeId;
use std::path::PathBuf;
use std::time::Duration;

/// Applies these rules to `command` and all its subcommands.
pub(super) fn adapt(command: Command) -> Command {
    let command = command
        .infer_subcommands(true)
        .args_override_self(true)
        .disable_colored_help(true)
        .color(clap::ColorChoice::Never)
        .max_term_width(100)
        .mut_args(adapt_arg);
    let command = if command.has_subcommands() {
        command.arg_required_else_help(true).subcommand_required(true)
    } else {
        command
    };
    command.mut_subcommands(adapt)
}

fn adapt_arg(arg: Arg) -> Arg {
    if arg.is_positional() {
        return arg;
    }
    // Global flags would clutter every help page. The `options` command lists them instead.
    let arg = if arg.is_global_set() && is_top_level(&arg) { arg.hide(true) } else { arg };
    match arg.get_action() {
        // The connection flags have no default, because other sources may set them.
        _ if is_connection(&arg) && is_switch(&arg) => arg.value_parser(crate::go::parse_bool),
        // etcdctl rejects an empty path only when it connects.
        _ if is_connection(&arg) && has_type::<PathBuf>(&arg) => arg
            .allow_hyphen_values(true)
            .value_parser(OsStringValueParser::new().map(PathBuf::from)),
        ArgAction::SetTrue | ArgAction::Set if is_switch(&arg) => {
            let default = arg.get_default_values().first().is_some_and(|value| value == "true");
            arg.action(ArgAction::Set)
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .default_value(if default { "true" } else { "false" })
                .value_parser(crate::go::parse_bool)
                .value_name("BOOL")
                .hide_default_value(!default)
        }
        // An optional value must not swallow the next flag.
        _ if arg.get_num_args().is_some_and(|count| count.min_values() == 0) => arg,
        ArgAction::Set | ArgAction::Append => arg.allow_hyphen_values(true),
        _ => arg,
    }
}

/// Makes a connection flag take exactly the numbers and durations that etcdctl takes.
pub(super) fn with_go_values(arg: Arg) -> Arg {
    if has_type::<Duration>(&arg) {
        arg.value_parser(super::duration)
    } else if has_type::<i64>(&arg) {
        arg.value_parser(super::int)
    } else {
        arg
    }
}

/// Whether a flag applies to all commands, not just to the subcommands of one.
fn is_top_level(arg: &Arg) -> bool {
    is_connection(arg) || arg.get_help_heading() == Some(super::global::HEADING)
}

fn is_connection(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(connection::HEADING)
}

fn is_switch(arg: &Arg) -> bool {
    has_type::<bool>(arg)
}

fn has_type<T: 'static>(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<T>()
}
