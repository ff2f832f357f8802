//! Decides which tool runs a command line.

use std::ffi::{OsStr, OsString};

use quorate_advice::{Alias, Invocation, QUORATE};

use crate::commands::{Kind, kind_of};
use crate::tree;

#[derive(Clone, Copy, Debug)]
pub enum Tool {
    Ctl,
    Dashboard,
    Agent,
    Plugin,
}

pub enum Route {
    Tool(Tool, Invocation),
    /// The arguments for [`crate::own`].
    Own(Vec<OsString>),
}

#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    #[error("unknown command {0:?}")]
    UnknownCommand(String),
}

impl RouteError {
    pub fn hint(&self) -> String {
        match self {
            Self::UnknownCommand(word) if word == "import" => format!(
                "to import keys from JSON, run `{QUORATE} restore-keys --all-keys --from-file FILE`. To add a snapshot to the store, run `{QUORATE} backup import`"
            ),
            Self::UnknownCommand(word) if word == "export" => format!(
                "to export keys as JSON, run `{QUORATE} ctl get --prefix PREFIX -w json`. For Kubernetes manifests, run `{QUORATE} backup export`"
            ),
            Self::UnknownCommand(word) => match tree::similar(word).as_slice() {
                [] => format!("`{QUORATE} -h` lists the commands"),
                commands => format!("did you mean `{}`?", commands.join("` or `")),
            },
        }
    }
}

impl Route {
    /// The first word is the name that the program was started by.
    pub fn of(mut words: impl Iterator<Item = OsString>) -> Result<Self, RouteError> {
        let file = words.next().unwrap_or_default();
        let arguments = Vec::from_iter(words);
        match Alias::of_file(file) {
            None => Self::of_quorate(arguments),
            Some(Alias::BackupAgent) => {
                Self::of_quorate([vec!["backup".into()], arguments].concat())
            }
            Some(Alias::Etcdctl) => Ok(Self::tool(Tool::Ctl, "etcdctl", arguments)),
            Some(Alias::Etcdutl) => Ok(Self::tool(Tool::Ctl, "etcdutl", arguments)),
            Some(Alias::KubectlPlugin) => {
                Ok(Self::tool(Tool::Plugin, "kubectl-quorate", arguments))
            }
        }
    }

    fn of_quorate(mut arguments: Vec<OsString>) -> Result<Self, RouteError> {
        if arguments.first().is_some_and(|word| word == "help") {
            arguments.retain(|word| word != "help");
            arguments.push("--help".into());
        }
        let first = arguments.first().and_then(|word| word.to_str());
        if matches!(first, Some("-h" | "--help" | "-V" | "--version")) {
            return Ok(Self::Own(arguments));
        }
        let Some(at) = command_position(&arguments) else {
            return Ok(Self::tool(Tool::Dashboard, QUORATE, arguments));
        };
        let name = arguments[at].to_string_lossy().into_owned();
        let kind = kind_of(&name).ok_or(RouteError::UnknownCommand(name))?;
        let mut rest = arguments.split_off(at);
        let flags = arguments;
        if matches!(kind, Kind::Dashboard | Kind::Ctl | Kind::Backup) {
            rest.remove(0);
        }
        let is_completion = rest.first().is_some_and(|word| word == "completion");
        Ok(match kind {
            Kind::Dashboard => {
                Self::tool(Tool::Dashboard, "quorate dashboard", [flags, rest].concat())
            }
            // A shell completes the whole program, not one of its commands.
            Kind::Ctl | Kind::Backup if is_completion => Self::Own(rest),
            Kind::Ctl => Self::tool(Tool::Ctl, quorate_ctl::IN_QUORATE, [flags, rest].concat()),
            Kind::OfCtl => Self::tool(Tool::Ctl, QUORATE, with_flags(rest, flags)),
            Kind::Backup => {
                Self::tool(Tool::Agent, quorate_backup_agent::cli::GROUP, with_flags(rest, flags))
            }
            Kind::OfAgent => Self::tool(Tool::Agent, QUORATE, with_flags(rest, flags)),
            Kind::Own => Self::Own(with_flags(rest, flags)),
        })
    }

    fn tool(tool: Tool, name: &'static str, arguments: Vec<OsString>) -> Self {
        Self::Tool(tool, Invocation { name, arguments })
    }
}

fn is_flag(word: &OsStr) -> bool {
    word.as_encoded_bytes().starts_with(b"-")
}

/// Finds the command, which may follow flags. `None` leaves the whole line to the dashboard.
fn command_position(arguments: &[OsString]) -> Option<usize> {
    if !is_flag(arguments.first()?) {
        return Some(0);
    }
    let dashboard = quorate_tui::launch::quorate_definition(QUORATE);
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
        } else if kind_of(&word).is_some() {
            return Some(at);
        } else if !std::mem::take(&mut is_after_other_flag) {
            // Monitoring would read our exit code as a verdict, so the dashboard rejects the word.
            let is_check = arguments.iter().any(|word| word == "--check");
            return (!is_check).then_some(at);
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

/// Moves the flags that were typed before a command behind its words, where its parser takes them.
fn with_flags(mut command: Vec<OsString>, flags: Vec<OsString>) -> Vec<OsString> {
    let at = command.iter().position(|word| is_flag(word)).unwrap_or(command.len());
    command.splice(at..at, flags);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(line: &str) -> String {
        match Route::of(line.split(' ').map(OsString::from)) {
            Ok(Route::Tool(tool, Invocation { name, arguments })) => {
                format!("{tool:?} as {name}: {}", arguments.join(OsStr::new(" ")).display())
            }
            Ok(Route::Own(arguments)) => {
                format!("own: {}", arguments.join(OsStr::new(" ")).display())
            }
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn each_line_reaches_its_tool() {
        for (line, expected) in [
            ("/bin/etcdutl version", "Ctl as etcdutl: version"),
            ("quorate-backup-agent run", "Agent as quorate backup: run"),
            ("q", "Dashboard as quorate: "),
            ("q --profile demo", "Dashboard as quorate: --profile demo"),
            ("q --unknown value", "Dashboard as quorate: --unknown value"),
            ("q --check stray", "Dashboard as quorate: --check stray"),
            ("q --write dashboard --ascii", "Dashboard as quorate dashboard: --write --ascii"),
            ("q --user ctl -w json doctor -v", "Ctl as quorate: doctor --user ctl -w json -v"),
            ("q --endpoints=a ctl lock l ls", "Ctl as quorate ctl: --endpoints=a lock l ls"),
            ("q --store /s backup get -- -k", "Agent as quorate backup: get --store /s -- -k"),
            ("q -v recover", "Agent as quorate: recover -v"),
            ("q help backup now", "Agent as quorate backup: now --help"),
            ("q help", "own: --help"),
            ("q ctl completion zsh", "own: completion zsh"),
            ("q --endpoints a get k", "unknown command \"get\""),
        ] {
            assert_eq!(route(line), expected);
        }
    }
}
