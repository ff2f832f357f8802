//! The agent's commands as `quorate` has them: most under `quorate backup`, and a few at its top level.
//!
//! Both come from one definition that has every command, because a config file may have keys for any of them.

use clap::{Command, CommandFactory};
use quorate_advice::QUORATE;

use super::command::CommandLine;
use super::examples;
use super::help::{RECOVER_SHORT_HELP, with_groups, with_short_help};

/// The words before most commands.
pub const GROUP: &str = "quorate backup";

/// What the released name calls `backup now`.
pub const NOW: &str = "now";

const GROUPS: [(&str, &[&str]); 4] = [
    ("Commands", &["setup", NOW, "status", "list", "drill"]),
    ("Run and monitor", &["run", "check", "verify"]),
    ("Manage backups", &["fetch", "copy", "import", "pin", "unpin", "prune"]),
    ("Read and restore", &["keys", "get", "diff", "export", "restore"]),
];

/// The commands that `quorate backup` does not list are hidden.
pub fn quorate_definition() -> Command {
    with_layout(definition(GROUP), true)
}

/// `name` is what the operator types before the command.
pub fn definition(name: &'static str) -> Command {
    let root = examples::add(CommandLine::command());
    let now =
        root.find_subcommand("backup").and_then(|backup| backup.find_subcommand(NOW)).cloned();
    root.name(QUORATE).bin_name(name).subcommands(now)
}

/// `is_long` is true for `--help`.
pub fn with_layout(root: Command, is_long: bool) -> Command {
    let root = root
        .about("Set up, take, check and list backups")
        .mut_subcommand("drill", |drill| {
            let details = drill.get_about().cloned().unwrap_or_default();
            drill.about("Test a restore on a temporary server").long_about(details)
        })
        .mut_subcommands(|command| {
            let is_listed = GROUPS.iter().any(|(_, names)| names.contains(&command.get_name()));
            command.hide(!is_listed)
        });
    with_short_help(with_groups(root, &GROUPS), short_help, is_long)
}

/// The commands whose flags would not fit 40 lines, and the only flags in their `-h`.
#[rustfmt::skip]
const SHORT_HELP: &[(&[&str], &[&str])] = &[
    (&["setup"], &["dry-run", "yes", "verbose", "endpoints", "store", "s3-endpoint", "encrypt-to", "schedule", "delta-every"]),
    (&[NOW], &["pin", "endpoints", "cacert", "cert", "key", "store", "s3-endpoint", "encrypt-to"]),
    (&["run"], &["endpoints", "store", "schedule", "delta-every", "keep-daily", "print-config"]),
    (&["status", "check"], &["cluster-id", "max-age", "max-drill-age", "store", "s3-endpoint"]),
    (&["verify"], &["from-file", "cluster-id", "store", "s3-endpoint", "identity-file"]),
    (&["fetch"], &["time", "revision", "included", "store", "s3-endpoint", "identity-file"]),
    (&["import"], &["taken-at", "store", "s3-endpoint", "encrypt-to"]),
    (&["drill"], &["from-file", "cluster-id", "server-binary", "store", "identity-file"]),
    (&["prune"], &["dry-run", "yes", "store", "keep-last", "keep-hourly", "keep-daily", "keep-weekly", "keep-monthly"]),
    (&["restore"], &["data-dir", "time", "revision", "from-file", "name", "initial-cluster", "store"]),
    (&["keys", "get"], &["namespace", "raw", "reveal", "time", "revision", "from-backup", "from-file", "live", "store"]),
    (&["diff"], &["namespace", "values", "to-time", "time", "revision", "from-backup", "from-file", "store"]),
    (&["export"], &["namespace", "reveal", "skip-secrets", "time", "from-backup", "from-file", "live", "store"]),
    (&["history"], &["namespace", "since", "limit", "deletions", "time", "live", "store"]),
    (&["restore-keys"], &["namespace", "all-keys", "dry-run", "yes", "overwrite", "undo", "time", "revision", "from-backup", "from-file", "store"]),
    (&["recover"], &RECOVER_SHORT_HELP),
    (&["rejoin"], &["endpoints", "replace", "member", "dry-run", "verbose", "yes", "undo"]),
];

fn short_help(command: &str) -> Option<&'static [&'static str]> {
    SHORT_HELP.iter().find(|(names, _)| names.contains(&command)).map(|(_, flags)| *flags)
}
