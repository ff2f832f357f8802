//! The top-level commands of `quorate`, and the help that lists them. Nothing here builds a tool's definition.

use std::fmt::Write;

use clap::Command;
use quorate_advice::QUORATE;

pub const ABOUT: &str = "Watch, back up and recover etcd";

const NOTES: &str = "\
Without a command, it takes the dashboard's flags, such as --endpoints.
`quorate help COMMAND` describes a command, and `quorate --version` this build.

Examples:
  quorate demo
  quorate --endpoints 10.0.0.1:2379
  sudo quorate doctor
  sudo quorate backup setup

Manual: /usr/share/doc/quorate/docs (under /usr/local with the tarball)";

/// What runs a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Dashboard,
    /// All commands of `ctl`.
    Ctl,
    /// The command of the same name in `ctl`.
    OfCtl,
    /// The agent's other commands.
    Backup,
    /// The command of the same name in the agent.
    OfAgent,
    /// This crate.
    Own,
}

pub struct Entry {
    pub name: &'static str,
    pub kind: Kind,
    pub about: &'static str,
}

const fn entry(name: &'static str, kind: Kind, about: &'static str) -> Entry {
    Entry { name, kind, about }
}

const GROUPS: [(&str, &[Entry]); 4] = [
    (
        "Watch",
        &[
            entry("dashboard", Kind::Dashboard, "Members, keys, load and problems, live"),
            entry("doctor", Kind::OfCtl, "Say what is wrong, and how to fix it"),
            entry("demo", Kind::Own, "Try everything on a temporary cluster"),
        ],
    ),
    ("Protect", &[entry("backup", Kind::Backup, "Set up, take, check and list backups")]),
    (
        "Get data back",
        &[
            entry("history", Kind::OfAgent, "Show when keys were changed or deleted"),
            entry("restore-keys", Kind::OfAgent, "Bring keys back while the cluster keeps running"),
            entry("recover", Kind::OfAgent, "Recover a lost cluster, or roll one back"),
            entry("rejoin", Kind::OfAgent, "Add this host to the cluster, or replace its member"),
        ],
    ),
    (
        "Other",
        &[
            entry("ctl", Kind::Ctl, "The commands of etcdctl and etcdutl"),
            entry("completion", Kind::Own, "Print a shell completion script"),
        ],
    ),
];

/// The commands that the help lists, in its order.
pub fn listed() -> impl Iterator<Item = &'static Entry> {
    GROUPS.iter().flat_map(|(_, entries)| entries.iter())
}

pub fn kind_of(name: &str) -> Option<Kind> {
    match name {
        "generate" => Some(Kind::Own),
        _ => listed().find(|entry| entry.name == name).map(|entry| entry.kind),
    }
}

/// Makes `command` the top level: it gets the name, the version and the help of `quorate`.
pub fn as_root(command: Command) -> Command {
    let style = *command.get_styles().get_header();
    let mut template = format!(
        "{ABOUT}\n\n{style}Usage:{style:#} {QUORATE} [COMMAND]        Without a command, opens the dashboard."
    );
    for (heading, entries) in GROUPS {
        _ = write!(template, "\n\n{style}{heading}{style:#}");
        for Entry { name, about, .. } in entries {
            _ = write!(template, "\n  {name:14}{about}");
        }
    }
    command
        .name(QUORATE)
        .bin_name(QUORATE)
        .version(quorate_version::FULL)
        .about(ABOUT)
        .long_about(None)
        .after_long_help(NOTES)
        .help_template(template + "{after-help}")
}
