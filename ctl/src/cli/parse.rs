//! Parses the command lines of `quorate ctl`, etcdctl and etcdutl, and the input lines of `txn` and `watch -i`.

use super::{Cli, CliError, Command, Utl, adapt, early_flags, environment, examples};
use crate::{CTL, IN_QUORATE, UTL};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches};
use quorate_context::Ui;
use quorate_context::connection::{ConnectionFlags, EtcdctlFlags};
use std::ffi::OsString;

/// Commands that etcdctl lacks. They are removed when the binary is invoked as `etcdctl`, because
/// they would make some of etcdctl's abbreviations ambiguous.
const OWN_COMMANDS: [&str; 7] =
    ["detect", "du", "hashkv", "migrate", "print-pem", "probe", "repair"];

/// The clap definition for the binary when it is invoked as `program`.
pub fn definition(program: &'static str) -> clap::Command {
    let command = match program {
        UTL => Utl::command(),
        CTL => {
            let flags = EtcdctlFlags::augment_args(clap::Command::new(""));
            let flags = flags.get_arguments().cloned().map(adapt::with_go_values);
            without(Cli::command().args(flags), &OWN_COMMANDS).mut_arg("endpoints", |flag| {
                flag.help("Client URLs, comma-separated [default: 127.0.0.1:2379]")
            })
        }
        _ => return with_go_syntax(ConnectionFlags::add_to(Cli::command())),
    };
    adapt::adapt(examples::add(command.name(program).bin_name(program), program))
}

/// Completes `quorate ctl`, which has its connection flags already. `quorate` has the completion script.
pub fn with_go_syntax(command: clap::Command) -> clap::Command {
    let command = without(command, &["completion"]).name("ctl").bin_name(IN_QUORATE);
    adapt::adapt(examples::add(command, IN_QUORATE))
}

/// A copy of `command` without the subcommands in `names`.
fn without(command: clap::Command, names: &[&str]) -> clap::Command {
    let about = command.get_about().cloned().unwrap_or_default();
    let after = command.get_after_help().cloned().unwrap_or_default();
    let kept = command.get_subcommands().filter(|item| !names.contains(&item.get_name()));
    clap::Command::new("")
        .about(about)
        .after_help(after)
        .args(command.get_arguments().cloned())
        .subcommands(kept.cloned())
}

/// The first word is the program's name.
pub fn parse_utl(words: &[OsString]) -> Result<Utl, CliError> {
    Parser::alone(&definition(UTL)).typed(words)
}

/// Also reads the environment. The first word is the program's name.
pub fn parse_etcdctl(words: &[OsString], ui: &Ui) -> Result<ArgMatches, CliError> {
    Parser::alone(&definition(CTL)).with_variables(words, CTL, ui)
}

/// `words` start with `quorate ctl`.
pub fn parse_in_tree(
    tree: &clap::Command,
    words: &[OsString],
    ui: &Ui,
) -> Result<ArgMatches, CliError> {
    let (before, words) = words.split_at(1);
    let own = tree.find_subcommand(&words[0]).unwrap_or(tree);
    let version = [words[0].clone(), OsString::from("version")];
    let words = if matches!(words, [_, word] if word == "--version") { &version } else { words };
    Parser { root: tree, own, before }.with_variables(words, IN_QUORATE, ui)
}

/// Like [`parse_in_tree`], but ignores the environment.
pub fn parse_typed(tree: &clap::Command, words: &[OsString]) -> Result<ArgMatches, CliError> {
    let (before, words) = words.split_at(1);
    let own = tree.find_subcommand(&words[0]).unwrap_or(tree);
    Parser { root: tree, own, before }.matches(words)
}

/// Parses one input line of `txn` or `watch -i` as a command. Ignores the environment.
pub fn parse_line(program: &'static str, words: &[OsString]) -> Result<Command, CliError> {
    let words = [&[OsString::from(program)], words].concat();
    Ok(Parser::alone(&definition(program)).typed::<Cli>(&words)?.command)
}

struct Parser<'a> {
    root: &'a clap::Command,
    /// `root`, or its command `ctl`.
    own: &'a clap::Command,
    /// The words before those of `own`.
    before: &'a [OsString],
}

impl<'a> Parser<'a> {
    fn alone(definition: &'a clap::Command) -> Self {
        Self { root: definition, own: definition, before: &[] }
    }

    fn typed<T: FromArgMatches>(&self, words: &[OsString]) -> Result<T, CliError> {
        T::from_arg_matches(&self.matches(words)?)
            .map_err(|error| CliError::from_clap(&error, self.own, words))
    }

    fn with_variables(
        &self,
        words: &[OsString],
        program: &str,
        ui: &Ui,
    ) -> Result<ArgMatches, CliError> {
        let matches = self.matches(words)?;
        let completed = environment::complete(self.own, &matches, words, program, ui)?;
        if completed == words { Ok(matches) } else { self.matches(&completed) }
    }

    fn matches(&self, words: &[OsString]) -> Result<ArgMatches, CliError> {
        let matches = self.root.clone().try_get_matches_from([self.before, words].concat());
        if matches.as_ref().is_err_and(|error| error.kind() == ErrorKind::UnknownArgument)
            && let Some(moved) = early_flags::move_behind_command(self.own, words)
        {
            return self.matches(&moved);
        }
        matches.map_err(|error| CliError::from_clap(&error, self.own, words))
    }
}
