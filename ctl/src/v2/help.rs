//! Renders help for the v2 commands in the v2 etcdctl's layout.

use super::command_table::{COMMANDS, GLOBAL, HELP};
use super::definition::{Action, Command, Flag, FlagType};

/// The emulated etcdctl version, printed by `--version`.
pub const VERSION: &str = "3.4.23";

const ABOUT: &str = "client for the etcd v2 API (ETCDCTL_API=2)";

pub fn program_help(program: &str) -> String {
    let mut text =
        head(program, ABOUT, "[global options] command [command options] [arguments...]");
    let commands =
        COMMANDS.iter().map(|command| (command.name.to_owned(), command.about.to_owned()));
    let help = ("help, h".to_owned(), "lists commands, or shows help for one".to_owned());
    text.push_str(&list("COMMANDS", commands.chain([help])));
    text.push_str(&list("GLOBAL OPTIONS", GLOBAL.iter().map(row)));
    text.push_str("\nUnset ETCDCTL_API to use the v3 commands.\n");
    text
}

/// `path` is the full command name, such as `etcdctl member add`.
pub fn command_help(path: &str, command: &Command) -> String {
    if let Action::Group(members) = command.action {
        let mut text = head(path, command.about, "command [command options] [arguments...]");
        let rows = members.iter().map(|member| (member.name.to_owned(), member.about.to_owned()));
        text.push_str(&list("COMMANDS", rows));
        text.push_str(&list("OPTIONS", [row(&HELP)]));
        return text;
    }
    let options = if command.flags.is_empty() { "" } else { "[command options] " };
    let mut text = head(path, command.about, &format!("{options}{}", command.arguments));
    if !command.flags.is_empty() {
        text.push_str(&list("OPTIONS", command.flags.iter().map(row)));
    }
    text
}

fn head(path: &str, about: &str, usage: &str) -> String {
    let usage = format!("{path} {usage}");
    format!("NAME:\n   {path} - {about}\n\nUSAGE:\n   {}\n", usage.trim_end())
}

/// Two columns under a title.
fn list(title: &str, rows: impl IntoIterator<Item = (String, String)>) -> String {
    let rows: Vec<(String, String)> = rows.into_iter().collect();
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
    let lines = rows.iter().map(|(name, about)| format!("   {name:width$}  {about}\n"));
    format!("\n{title}:\n{}", lines.collect::<String>())
}

fn row(flag: &Flag) -> (String, String) {
    let value = if flag.kind == FlagType::Bool { "" } else { " value" };
    let names = flag.names.iter().map(|name| {
        let dashes = if name.len() == 1 { "-" } else { "--" };
        format!("{dashes}{name}{value}")
    });
    let about = match flag.kind {
        FlagType::Text(default) | FlagType::Duration(default) if !default.is_empty() => {
            format!("{} (default: {default})", flag.about)
        }
        _ => flag.about.to_owned(),
    };
    (names.collect::<Vec<_>>().join(", "), about)
}
