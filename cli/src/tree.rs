//! Every tool's definition, arranged as one tree. It describes the commands, and never parses a line that is run.

use clap::{Command, CommandFactory};
use quorate_advice::QUORATE;

use crate::commands::{self, Entry, Kind};
use crate::own;

/// A name is suggested only if at least this share of its letters needs no edit.
const LIKENESS_MIN: f64 = 0.6;

pub fn whole() -> Command {
    let agent = quorate_backup_agent::cli::quorate_definition();
    let command = |entry: &Entry| match entry.kind {
        Kind::Dashboard => {
            quorate_tui::launch::quorate_definition("quorate dashboard").version(None)
        }
        Kind::Ctl => quorate_ctl::definition(quorate_ctl::IN_QUORATE),
        Kind::OfCtl => lifted(&quorate_ctl::definition(QUORATE), entry.name),
        Kind::Backup => without_hidden(&agent),
        Kind::OfAgent => lifted(&agent, entry.name),
        Kind::Own => lifted(&own::Line::command(), entry.name),
    };
    let commands =
        commands::listed().map(|entry| command(entry).name(entry.name).about(entry.about));
    let commands = commands.enumerate().map(|(index, command)| command.display_order(index));
    commands::as_root(quorate_tui::launch::quorate_definition(QUORATE)).subcommands(commands)
}

/// A subcommand that stands alone, and so has its parent's global flags as its own.
fn lifted(parent: &Command, name: &str) -> Command {
    let command = parent.find_subcommand(name).expect("the tool has the listed command");
    let inherited = parent
        .get_arguments()
        .filter(|flag| command.get_arguments().all(|own| own.get_id() != flag.get_id()));
    command.clone().hide(false).args(inherited.cloned())
}

/// Completion scripts would offer hidden commands too.
fn without_hidden(group: &Command) -> Command {
    let listed = group.get_subcommands().filter(|command| !command.is_hide_set());
    Command::new("")
        .after_long_help(group.get_after_long_help().cloned().unwrap_or_default())
        .args(group.get_arguments().cloned())
        .subcommands(listed.cloned())
        .subcommand_required(true)
}

/// The commands that are called `word`, or else have the most similar name, as the operator would type them.
pub fn similar(word: &str) -> Vec<String> {
    let mut known = Vec::new();
    for command in whole().get_subcommands() {
        let name = command.get_name();
        known.push((name.to_owned(), format!("{QUORATE} {name}")));
        // Some of `ctl`'s commands are at the top level too.
        let below =
            command.get_subcommands().filter(|below| !below.is_hide_set()).map(Command::get_name);
        for below in below.filter(|below| commands::kind_of(below).is_none()) {
            known.push((below.to_owned(), format!("{QUORATE} {name} {below}")));
        }
    }
    let likeness = |name: &str| strsim::normalized_damerau_levenshtein(word, name);
    let best = known.iter().map(|(name, _)| likeness(name)).fold(LIKENESS_MIN, f64::max);
    let matching = known.into_iter().filter(|(name, _)| likeness(name) >= best);
    matching.map(|(_, command)| command).collect()
}
