//! Help texts of the v2 commands, made from their definitions, in the layout of the v2 etcdctl.

use super::command_table::{COMMANDS, GLOBAL, HELP};
use super::definition::{Command, Does, Flag, Takes};

/// What `--version` shows, and what this is a twin of.
pub const VERSION: &str = "3.4.23";

const ABOUT: &str = "speaks the v2 API of etcd (ETCDCTL_API=2)";

/// Help of the program.
pub fn of_program(program: &str) -> String {
    let mut text =
        head(program, ABOUT, "[global options] command [command options] [arguments...]");
    let commands =
        COMMANDS.iter().map(|command| (command.name.to_owned(), command.about.to_owned()));
    let help = ("help, h".to_owned(), "shows the commands, or the help of one".to_owned());
    text.push_str(&list("COMMANDS", commands.chain([help])));
    text.push_str(&list("GLOBAL OPTIONS", GLOBAL.iter().map(row)));
    text.push_str("\nWithout ETCDCTL_API=2 the commands are those of API 3.\n");
    text
}

/// Help of a command; `path` is the program with the names that led to it.
pub fn of_command(path: &str, command: &Command) -> String {
    if let Does::Group(members) = command.does {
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
    let value = if flag.takes == Takes::Nothing { "" } else { " value" };
    let names = flag.names.iter().map(|name| {
        let dashes = if name.len() == 1 { "-" } else { "--" };
        format!("{dashes}{name}{value}")
    });
    let about = match flag.takes {
        Takes::Text(default) | Takes::Duration(default) if !default.is_empty() => {
            format!("{} (default: {default})", flag.about)
        }
        _ => flag.about.to_owned(),
    };
    (names.collect::<Vec<_>>().join(", "), about)
}
