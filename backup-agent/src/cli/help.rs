//! Gives the backup and recovery commands their shared flags, and lays out their help: commands in groups, and a `-h` that leaves
//! the details to `--help`.

use std::ffi::OsString;
use std::fmt::Write;

use clap::{Arg, Args, Command};
use quorate_advice::variable_of;
use quorate_backup::policy::RetentionPolicy;
use quorate_context::connection::{ConnectionFlags, HEADING};
use quorate_context::{Error, Ui};

use super::command::GlobalFlags;
use super::examples;
use super::flags::{BackupFlags, StoreFlags};
use super::notify::NotifyFlags;
use super::settings::map_flags;

/// The commands under each heading of `quorate backup`. clap has no headings for subcommands.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Commands", &["setup", "now", "status", "list", "drill"]),
    ("Run and monitor", &["run", "check", "verify"]),
    ("Manage backups", &["fetch", "copy", "import", "pin", "unpin", "prune"]),
    ("Read and restore", &["keys", "get", "diff", "export", "restore"]),
];

/// Flags that many commands accept and few invocations need.
const LONG_HELP_ONLY: [&str; 9] = [
    "store-timeout",
    "stores-needed",
    "s3-path-style",
    "s3-sse",
    "s3-sse-kms-key-id",
    "s3-checksum",
    "s3-cacert",
    "object-lock-days",
    "object-lock-mode",
];

/// The commands whose flags would not fit 40 lines, and the only flags in their `-h`.
#[rustfmt::skip]
const SHORT_HELP: &[(&[&str], &[&str])] = &[
    (&["setup"], &["dry-run", "yes", "verbose", "ssh", "endpoints", "store", "s3-endpoint", "encrypt-to", "schedule", "delta-every"]),
    (&["now"], &["pin", "endpoints", "cacert", "cert", "key", "store", "s3-endpoint", "encrypt-to"]),
    (&["run"], &["endpoints", "store", "schedule", "delta-every", "keep-daily", "print-config"]),
    (&["status", "check"], &["cluster-id", "max-age", "max-drill-age", "store", "s3-endpoint"]),
    (&["verify"], &["from-file", "cluster-id", "store", "s3-endpoint", "identity-file"]),
    (&["fetch"], &["time", "revision", "included", "store", "s3-endpoint", "identity-file"]),
    (&["import"], &["taken-at", "store", "s3-endpoint", "encrypt-to"]),
    (&["drill"], &["from-file", "cluster-id", "server-binary", "store", "identity-file"]),
    (&["prune"], &["dry-run", "yes", "store", "keep-last", "keep-hourly", "keep-daily", "keep-weekly", "keep-monthly"]),
    (&["restore"], &["data-dir", "time", "revision", "from-file", "name", "initial-cluster", "store"]),
    (&["keys"], &["namespace", "time", "revision", "from-backup", "from-file", "live", "store"]),
    (&["get"], &["namespace", "raw", "reveal", "time", "revision", "from-backup", "from-file", "live", "store"]),
    (&["diff"], &["namespace", "values", "to-time", "time", "revision", "from-backup", "from-file", "store"]),
    (&["export"], &["namespace", "reveal", "skip-secrets", "time", "from-backup", "from-file", "live", "store"]),
    (&["history"], &["namespace", "since", "limit", "deletions", "time", "live", "store"]),
    (&["restore-keys"], &["namespace", "all-keys", "dry-run", "yes", "overwrite", "undo", "time", "revision", "from-backup", "from-file", "store"]),
    (&["recover"], &["dry-run", "yes", "roll-back", "undo", "ssh", "member", "from-backup", "from-file", "time", "with-wal", "store"]),
    (&["rejoin"], &["endpoints", "replace", "member", "ssh", "dry-run", "verbose", "yes", "undo"]),
];

/// Completes a top-level command.
pub fn with_settings(command: Command) -> Command {
    let saved = ConnectionFlags::saved_names();
    let command = ConnectionFlags::add_to(command).mut_args(|arg| match arg.get_long() {
        // clap needs a `'static` name.
        Some(flag) if saved.iter().any(|name| name == flag) => {
            let name = &*variable_of(flag).leak();
            arg.env(name).hide_env_values(true)
        }
        _ => arg,
    });
    let shared = [
        StoreFlags::augment_args,
        BackupFlags::augment_args,
        RetentionPolicy::augment_args,
        NotifyFlags::augment_args,
    ]
    .map(|add| add(Command::new("shared")));
    let shared = Vec::from_iter(shared.iter().flat_map(Command::get_arguments));
    let mut command = arrange(examples::add(command), &shared);
    for flag in GlobalFlags::augment_args(Command::new("global")).get_arguments() {
        // Some commands describe `--verbose` in their own words.
        if command.get_arguments().all(|own| own.get_id() != flag.get_id()) {
            command = command.arg(flag.clone());
        }
    }
    if command.has_subcommands() { with_groups(command) } else { command }
}

/// Prints the help or the version that the line asks for. Only `--help` names the variables.
pub(super) fn show(tree: Command, words: &[OsString], ui: &Ui) -> Error {
    let is_long = words.iter().any(|word| word == "--help" || word == "help");
    let tree = map_flags(tree, &|arg| arg.hide_env(!is_long));
    tree.try_get_matches_from(words).err().map_or(Error::silent(0), |help| ui.usage(&help))
}

/// Lists the subcommands under headings.
fn with_groups(command: Command) -> Command {
    let style = *command.get_styles().get_header();
    let names = GROUPS.iter().flat_map(|(_, names)| names.iter());
    let width = names.map(|name| name.len() + 2).max().unwrap_or_default();
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{style}{heading}:{style:#}");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = subcommand.get_about().cloned().unwrap_or_default();
            let _ = writeln!(template, "  {:width$}{about}", subcommand.get_name());
        }
    }
    let _ = write!(template, "\n{style}Options:{style:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

/// Corrects the headings of flags and hides details from `-h`, in this command and all its subcommands. `shared`
/// holds the flags of the groups that several commands flatten.
fn arrange(command: Command, shared: &[&Arg]) -> Command {
    let is_connection = |arg: &Arg| arg.get_help_heading() == Some(HEADING);
    let connection =
        Vec::from_iter(command.get_arguments().filter(|it| is_connection(it)).cloned());
    let only = SHORT_HELP.iter().find(|(names, _)| names.contains(&command.get_name()));
    let is_detail = |arg: &Arg| match (only, arg.get_long()) {
        (_, None) => false,
        (Some((_, only)), Some(name)) => !only.contains(&name),
        (None, Some(name)) => is_connection(arg) || LONG_HELP_ONLY.contains(&name),
    };
    let command = command.mut_args(|mut arg| {
        // clap also applies the heading of a flattened group to the command's own flags that follow it.
        if shared.iter().any(|other| other.get_help_heading() == arg.get_help_heading())
            && shared.iter().all(|other| other.get_id() != arg.get_id())
        {
            arg = arg.help_heading(None::<&str>);
        }
        if is_detail(&arg) { arg.hide_short_help(true) } else { arg }
    });
    // Each gets its own copy of the connection flags, so that its `-h` can show others.
    command.mut_subcommands(|below| arrange(below.args(&connection), shared))
}

#[cfg(test)]
mod tests {
    use clap::Subcommand;

    use super::*;

    /// The command with this name, at the top level or under `backup`, with its global flags.
    fn find(name: &str) -> Command {
        let mut tree = crate::cli::Command::augment_subcommands(Command::new("quorate"))
            .mut_subcommands(with_settings);
        tree.build();
        let backup = tree.find_subcommand("backup").expect("backup");
        tree.find_subcommand(name).or(backup.find_subcommand(name)).expect(name).clone()
    }

    fn flag<'a>(command: &'a Command, name: &str) -> &'a Arg {
        let found = command.get_arguments().find(|arg| arg.get_long() == Some(name));
        found.unwrap_or_else(|| panic!("{} has no --{name}", command.get_name()))
    }

    #[test]
    fn each_variable_is_named_after_its_flag() {
        for arg in find("run").get_arguments() {
            if let (Some(name), Some(variable)) = (arg.get_long(), arg.get_env()) {
                assert_eq!(variable, variable_of(name).as_str());
            }
        }
    }

    #[test]
    fn the_layout_names_only_flags_of_their_commands() {
        for (commands, names) in
            SHORT_HELP.iter().copied().chain([(&["run"][..], &LONG_HELP_ONLY[..])])
        {
            for command in commands.iter().copied().map(find) {
                for name in names {
                    flag(&command, name);
                }
            }
        }
    }

    #[test]
    fn the_groups_list_each_visible_command_once() {
        let backup = find("backup");
        let visible = backup.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible =
            Vec::from_iter(visible.map(Command::get_name).filter(|name| *name != "help"));
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }
}
