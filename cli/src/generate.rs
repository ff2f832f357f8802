//! Completion scripts and man pages, from the command tree.

use std::io;
use std::path::Path;

use clap::Command;
use clap_complete::Shell;
use quorate_advice::QUORATE;
use quorate_context::{Error, Result, Ui};

use crate::tree::{self, DASHBOARD};

pub fn print_completion(shell: Shell, ui: &Ui) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut documented(), QUORATE, &mut script);
    ui.write(script);
}

pub fn write_files(dir: &Path) -> Result<()> {
    write(dir).map_err(|error| Error::failed(format!("cannot write to {}: {error}", dir.display())))
}

fn write(dir: &Path) -> io::Result<()> {
    let man = dir.join("man");
    let completions = dir.join("completions");
    std::fs::create_dir_all(&man)?;
    std::fs::create_dir_all(&completions)?;
    // Another build may generate the pages, so they do not name the commit.
    let tree = documented().version(quorate_version::RELEASE);
    clap_mangen::generate_to(tree.clone(), &man)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut tree.clone(), QUORATE, &completions)?;
    }
    Ok(())
}

/// The tree as users see it: the top level takes the dashboard's flags, and hidden commands are left out.
fn documented() -> Command {
    let tree = tree::build();
    let dashboard = tree.find_subcommand(DASHBOARD).into_iter().flat_map(Command::get_arguments);
    let flags = Vec::from_iter(dashboard.map(|flag| flag.clone().global(false)));
    without_hidden(tree).args(flags).subcommand_required(false)
}

/// Completion scripts would offer hidden commands too, and clap cannot remove a command.
fn without_hidden(command: Command) -> Command {
    if !command.get_subcommands().any(Command::is_hide_set) {
        return command;
    }
    let listed = command.get_subcommands().filter(|below| !below.is_hide_set());
    Command::new(&*command.get_name().to_owned().leak())
        .about(command.get_about().cloned().unwrap_or_default())
        .after_long_help(command.get_after_long_help().cloned().unwrap_or_default())
        .display_order(command.get_display_order())
        .disable_help_subcommand(true)
        .args(command.get_arguments().cloned())
        .subcommands(listed.cloned().map(without_hidden))
        .subcommand_required(true)
}
