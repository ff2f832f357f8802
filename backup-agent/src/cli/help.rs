//! The layout of the help: commands in groups, and a `-h` that leaves the details to `--help`.

use std::fmt::Write;

use clap::{Arg, Args, Command};
use quorate_backup::policy::RetentionPolicy;

use super::flags::{BackupFlags, ClusterFlags, StoreFlags};
use super::notify::NotifyFlags;

/// The subcommands under each heading of the top-level help. clap has no headings for subcommands.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Set up and back up", &["setup", "backup", "run", "completion"]),
    ("Monitor and test", &["status", "check", "verify", "drill"]),
    ("Manage backups", &["list", "fetch", "copy", "import", "pin", "unpin", "prune"]),
    ("Read and restore keys", &["keys", "get", "history", "diff", "restore-keys", "export"]),
    ("Restore a cluster", &["restore", "recover", "rejoin"]),
];

/// Flags that many commands accept and few invocations need.
const LONG_HELP_ONLY: [&str; 11] = [
    "log-format",
    "log-level",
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

/// The only flags in `recover -h`. On a terminal, it asks for what else it needs.
pub const RECOVER_SHORT_HELP: [&str; 11] = [
    "dry-run",
    "yes",
    "roll-back",
    "undo",
    "ssh",
    "member",
    "from-backup",
    "from-file",
    "time",
    "with-wal",
    "store",
];

/// The only flags in `setup -h`.
const SETUP_SHORT_HELP: [&str; 16] = [
    "dry-run",
    "yes",
    "verbose",
    "endpoints",
    "store",
    "s3-endpoint",
    "encrypt-to",
    "schedule",
    "time-zone",
    "delta-every",
    "drill-schedule",
    "keep-hourly",
    "keep-daily",
    "keep-weekly",
    "keep-monthly",
    "notify-url-file",
];

/// Applies the layout of the released name. `is_long` is true for `--help`.
pub fn with_layout(command: Command, is_long: bool) -> Command {
    let short_help = |name: &str| match name {
        "recover" => Some(&RECOVER_SHORT_HELP[..]),
        "setup" => Some(&SETUP_SHORT_HELP[..]),
        _ => None,
    };
    with_short_help(with_groups(command, &GROUPS), short_help, is_long)
}

/// Lists the subcommands under headings.
pub fn with_groups(command: Command, groups: &[(&str, &[&str])]) -> Command {
    let style = *command.get_styles().get_header();
    let names = groups.iter().flat_map(|(_, names)| names.iter());
    let width = names.map(|name| name.len() + 2).max().unwrap_or_default();
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in groups {
        let _ = writeln!(template, "\n{style}{heading}:{style:#}");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = subcommand.get_about().cloned().unwrap_or_default();
            let _ = writeln!(template, "  {:width$}{about}", subcommand.get_name());
        }
    }
    let _ = write!(template, "\n{style}Options:{style:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

/// The only flags in the `-h` of the command with this name. With `None`, it has all but [`LONG_HELP_ONLY`].
type ShortHelp = fn(&str) -> Option<&'static [&'static str]>;

pub fn with_short_help(command: Command, short_help: ShortHelp, is_long: bool) -> Command {
    let shared = [
        StoreFlags::augment_args,
        ClusterFlags::augment_args,
        BackupFlags::augment_args,
        RetentionPolicy::augment_args,
        NotifyFlags::augment_args,
    ]
    .map(|add| add(Command::new("shared")));
    let shared: Vec<_> = shared.iter().flat_map(Command::get_arguments).collect();
    arrange(command, &shared, short_help, is_long)
}

/// Corrects the headings of flags and hides details from `-h`, in this command and all its subcommands. `shared`
/// holds the flags of the groups that several commands flatten. `is_long` is true for `--help`.
fn arrange(command: Command, shared: &[&Arg], short_help: ShortHelp, is_long: bool) -> Command {
    let only = short_help(command.get_name());
    let is_detail =
        |name: &str| only.map_or(LONG_HELP_ONLY.contains(&name), |only| !only.contains(&name));
    let command = command.mut_args(|mut arg| {
        // clap also applies the heading of a flattened group to the command's own flags that follow it.
        if shared.iter().any(|other| other.get_help_heading() == arg.get_help_heading())
            && shared.iter().all(|other| other.get_id() != arg.get_id())
        {
            arg = arg.help_heading(None::<&str>);
        }
        if arg.get_long().is_some_and(is_detail) {
            arg = arg.hide_short_help(true);
        }
        if is_long { arg } else { arg.hide_env(true) }
    });
    command.mut_subcommands(|subcommand| arrange(subcommand, shared, short_help, is_long))
}
