//! Finds the command among the arguments. It may follow its flags, and without one, the line is for the dashboard.

use std::ffi::{OsStr, OsString};

use clap::Command;
use quorate_advice::{Flag, QUORATE};
use quorate_context::{Error, Result};

use crate::tree::{DASHBOARD, Family};

/// The exit code for an invalid command line, as clap has it.
pub const USAGE_ERROR: u8 = 2;

/// A name is suggested only if at least this share of its letters needs no edit.
const LIKENESS_MIN: f64 = 0.6;

pub struct Line {
    pub family: Family,
    /// The program, the command, and then the rest.
    pub words: Vec<OsString>,
}

/// The arguments under the file name `quorate-backup-agent`. 0.4.0's manual has `backup now` after it, so cron jobs may.
pub fn of_agent(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.first().is_none_or(|word| word != "backup" && word != "--version") {
        arguments.insert(0, "backup".into());
    }
    arguments
}

impl Line {
    pub fn new(tree: &Command, mut arguments: Vec<OsString>) -> Result<Self> {
        if arguments.first().is_some_and(|word| word == "help") {
            arguments.retain(|word| word != "help");
            arguments.push("--help".into());
        }
        // These describe the whole program, and not one of its commands.
        if matches!(&arguments[..], [group, word, ..] if group == "ctl" && (word == "completion" || word == "generate"))
        {
            arguments.remove(0);
        }
        let first = arguments.first().and_then(|word| word.to_str());
        if matches!(first, Some("-h" | "--help" | "-V" | "--version")) {
            return Ok(Self::of(Family::Offline, arguments));
        }
        let Some(at) = command_position(tree, &arguments) else {
            return Ok(Self::of(Family::Dashboard, [vec![DASHBOARD.into()], arguments].concat()));
        };
        let name = arguments[at].to_string_lossy().into_owned();
        let family = Family::of(&name).ok_or_else(|| unknown_command(tree, &name))?;
        let mut command = arguments.split_off(at);
        // `ctl lock` and `ctl watch` end in another program's arguments.
        let first_flag = command.iter().position(|word| is_flag(word)).unwrap_or(command.len());
        let at = if family == Family::Ctl { 1 } else { first_flag };
        command.splice(at..at, arguments);
        Ok(Self::of(family, command))
    }

    fn of(family: Family, arguments: Vec<OsString>) -> Self {
        Self { family, words: [vec![QUORATE.into()], arguments].concat() }
    }

    /// Whether the exit code is a verdict for monitoring, which must not read an error as one.
    pub fn gives_verdict(&self) -> bool {
        self.family == Family::Doctor || (self.family == Family::Dashboard && is_check(&self.words))
    }
}

fn is_check(words: &[OsString]) -> bool {
    words.iter().any(|word| *word == *Flag::Check.to_string())
}

fn is_flag(word: &OsStr) -> bool {
    word.as_encoded_bytes().starts_with(b"-")
}

/// `None` leaves the whole line to the dashboard.
fn command_position(tree: &Command, arguments: &[OsString]) -> Option<usize> {
    if !is_flag(arguments.first()?) {
        return Some(0);
    }
    let dashboard = tree.find_subcommand(DASHBOARD)?;
    let mut words = arguments.iter().map(|word| word.to_string_lossy()).enumerate();
    let mut is_after_other_flag = false;
    while let Some((at, word)) = words.next() {
        if word.starts_with('-') {
            let flag = dashboard.get_arguments().find(|flag| is_named(flag, &word));
            is_after_other_flag = flag.is_none() && !word.contains('=');
            if flag.is_some_and(|flag| {
                flag.get_action().takes_values() && !flag.is_require_equals_set()
            }) {
                words.next();
            }
        } else if Family::of(&word).is_some() {
            return Some(at);
        } else if !std::mem::take(&mut is_after_other_flag) {
            // Monitoring would read our exit code as a verdict, so the dashboard rejects the word.
            return (!is_check(arguments)).then_some(at);
        }
    }
    None
}

fn is_named(flag: &clap::Arg, word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(long) => flag.get_long() == Some(long),
        None => flag.get_short().is_some_and(|short| word == format!("-{short}")),
    }
}

fn unknown_command(tree: &Command, word: &str) -> Error {
    let hint = match (word, similar(tree, word).as_slice()) {
        ("import", _) => format!(
            "to import keys from JSON, run `{QUORATE} restore-keys --all-keys --from-file FILE`. To add a snapshot to the store, run `{QUORATE} backup import`"
        ),
        ("export", _) => format!(
            "to export keys as JSON, run `{QUORATE} ctl get --prefix PREFIX -w json`. For Kubernetes manifests, run `{QUORATE} backup export`"
        ),
        (_, []) => format!("`{QUORATE} -h` lists the commands"),
        (_, commands) => format!("did you mean `{}`?", commands.join("` or `")),
    };
    Error::new(USAGE_ERROR, format!("unknown command {word:?}")).hint(hint)
}

/// The commands that are called `word`, or else have the most similar name, as the operator would type them.
fn similar(tree: &Command, word: &str) -> Vec<String> {
    let is_listed = |command: &&Command| !command.is_hide_set();
    let mut known = Vec::new();
    for command in tree.get_subcommands().filter(is_listed) {
        let name = command.get_name();
        known.push((name, format!("{QUORATE} {name}")));
        for below in command.get_subcommands().filter(is_listed).map(Command::get_name) {
            known.push((below, format!("{QUORATE} {name} {below}")));
        }
    }
    let likeness = |name: &str| strsim::normalized_damerau_levenshtein(word, name);
    let best = known.iter().map(|(name, _)| likeness(name)).fold(LIKENESS_MIN, f64::max);
    let matching = known.into_iter().filter(|(name, _)| likeness(name) >= best);
    matching.map(|(_, command)| command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_comes_first() {
        let tree = crate::tree::build();
        for (typed, expected) in [
            ("", "dashboard"),
            ("--profile demo", "dashboard --profile demo"),
            ("--unknown value", "dashboard --unknown value"),
            ("--check stray", "dashboard --check stray"),
            ("--write dashboard --ascii", "dashboard --write --ascii"),
            ("--user ctl -w json doctor -v", "doctor --user ctl -w json -v"),
            ("--endpoints=a ctl lock l ls", "ctl --endpoints=a lock l ls"),
            ("--store /s backup get -- -k", "backup get --store /s -- -k"),
            ("-v recover", "recover -v"),
            ("help backup now", "backup now --help"),
            ("help", "--help"),
            ("ctl completion zsh", "completion zsh"),
            ("--endpoints a get k", "unknown command \"get\""),
        ] {
            let line = Line::new(&tree, typed.split_whitespace().map(OsString::from).collect());
            let words = line.map(|line| line.words[1..].join(OsStr::new(" ")));
            let found = words.map_or_else(|error| error.message, |it| it.display().to_string());
            assert_eq!(found, expected);
        }
    }
}
