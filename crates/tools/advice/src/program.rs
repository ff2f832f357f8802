//! The names of our tools: as commands of `quorate`, or as the separate programs of earlier releases.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::shell::{join, quote};

/// The program that contains every tool.
pub const QUORATE: &str = "quorate";

/// Where recoveries keep their state, and `--ssh` its copy of this program. Only root can read it. The path is fixed, so
/// that `recover` finds its journal from any working directory.
pub const STATE_DIR: &str = "/var/lib/quorate-recovery";

/// As the first argument, makes `quorate` behave as the tool that is named next, whatever its file is called.
pub const RUN_AS: &str = "--run-as";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    Ctl,
    Dashboard,
    Agent,
    Plugin,
}

impl Tool {
    pub const ALL: [Self; 4] = [Self::Ctl, Self::Dashboard, Self::Agent, Self::Plugin];

    /// The tool that `quorate` behaves as under this file name. `None` means `quorate` itself.
    pub fn of_file(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        match name.strip_suffix(env::consts::EXE_SUFFIX).unwrap_or(name) {
            "etcdctl" | "etcdutl" => Some(Self::Ctl),
            name => Self::ALL.into_iter().find(|tool| tool.released_name() == name),
        }
    }

    pub fn released_name(self) -> &'static str {
        match self {
            Self::Ctl => "quoratectl",
            Self::Dashboard => "quorate-tui",
            Self::Agent => "quorate-backup-agent",
            Self::Plugin => "kubectl-quorate",
        }
    }
}

/// How printed commands name our tools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Program {
    /// As commands of `quorate`, which is on the `PATH`.
    Quorate,
    /// As commands of `quorate` at this path, because a shell would not find it by name.
    At(PathBuf),
    /// By their released names, because this host has no `quorate`.
    #[default]
    Released,
}

impl Program {
    /// The name for a command on another host, where this host's path means nothing.
    pub fn elsewhere(&self) -> Self {
        match self {
            Self::Quorate | Self::At(_) => Self::Quorate,
            Self::Released => Self::Released,
        }
    }

    /// The shell words that run `tool` with these arguments, which are those of its released name.
    pub fn words<'a>(&'a self, tool: Tool, arguments: &[&'a str]) -> Vec<&'a str> {
        let program = match self {
            Self::Released => return [&[tool.released_name()], arguments].concat(),
            Self::Quorate => QUORATE,
            Self::At(path) => path.to_str().unwrap_or(QUORATE),
        };
        let start: &[&str] = match (tool, arguments.first().copied()) {
            (Tool::Ctl, Some("doctor")) | (Tool::Dashboard, _) => &[program],
            (Tool::Ctl, _) => &[program, "ctl"],
            (Tool::Agent, Some("backup" | "history" | "restore-keys" | "recover" | "rejoin")) => {
                &[program]
            }
            (Tool::Agent, _) => &[program, "backup"],
            (Tool::Plugin, _) => &["kubectl", QUORATE],
        };
        [start, arguments].concat()
    }

    /// The command that starts the demo, which has no released name.
    pub fn demo(&self) -> String {
        match self {
            Self::At(path) => format!("{} demo", quote(path)),
            Self::Quorate | Self::Released => format!("{QUORATE} demo"),
        }
    }

    /// Like [`Program::words`], as a quoted command line.
    pub fn command(&self, tool: Tool, arguments: &[&str]) -> String {
        join(&self.words(tool, arguments))
    }
}

/// The file that this process runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Executable {
    /// `quorate`, under any name.
    Combined,
    /// One tool, as `cargo install` builds it.
    #[default]
    Separate,
}

impl Executable {
    /// The program and the first arguments that start `tool` as a child. This is never printed.
    pub fn child(self, tool: Tool) -> Vec<OsString> {
        let name = tool.released_name();
        let Ok(own) = own_path() else { return vec![name.into()] };
        if self == Self::Combined {
            return vec![own.into(), RUN_AS.into(), name.into()];
        }
        // The tool beside this one is of the same release.
        let beside = own.with_file_name(format!("{name}{}", env::consts::EXE_SUFFIX));
        vec![if beside.is_file() { beside.into() } else { name.into() }]
    }

    /// Like [`Executable::child`] with `arguments`, in the form that an operator would type, for a child that is shown.
    pub fn command(self, tool: Tool, arguments: &[&str]) -> Vec<String> {
        if self == Self::Combined
            && let Ok(own) = own_path()
            && Tool::of_file(&own).is_none()
        {
            return Program::At(own)
                .words(tool, arguments)
                .into_iter()
                .map(str::to_owned)
                .collect();
        }
        let child = self.child(tool).into_iter().map(|word| word.to_string_lossy().into_owned());
        child.chain(arguments.iter().map(|word| (*word).to_owned())).collect()
    }

    /// Finds out how the operator's shell reaches our tools. Call it once, at the start.
    pub fn program(self) -> Program {
        if is_on_path(&format!("{QUORATE}{}", env::consts::EXE_SUFFIX)) {
            return Program::Quorate;
        }
        let typed = PathBuf::from(env::args_os().next().unwrap_or_default());
        match own_path() {
            Ok(path) if self == Self::Combined && Tool::of_file(&typed).is_none() => {
                Program::At(path)
            }
            Ok(path) if self == Self::Combined && path.starts_with(STATE_DIR) => {
                link_beside(&path).map_or(Program::Released, Program::At)
            }
            _ => Program::Released,
        }
    }
}

/// The copy that `--ssh` has left on this host is on no `PATH`, so printed commands name it by a link beside it.
fn link_beside(own: &Path) -> Option<PathBuf> {
    let link = own.with_file_name(QUORATE);
    #[cfg(unix)]
    let _ = std::os::unix::fs::symlink(own, &link);
    link.exists().then_some(link)
}

/// macOS reports the link by which a program was started.
fn own_path() -> std::io::Result<PathBuf> {
    env::current_exe()?.canonicalize()
}

fn is_on_path(name: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|dir| dir.join(name).is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_released_command_has_one_spelling_in_quorate() {
        let cases: [(Tool, &[&str], &str); 7] = [
            (Tool::Ctl, &["doctor", "--user=root"], "quorate doctor --user=root"),
            (Tool::Ctl, &["get", "a b"], "quorate ctl get 'a b'"),
            (Tool::Dashboard, &[], "quorate"),
            (Tool::Agent, &["backup", "now"], "quorate backup now"),
            (Tool::Agent, &["setup"], "quorate backup setup"),
            (Tool::Agent, &["recover", "--undo"], "quorate recover --undo"),
            (Tool::Agent, &["restore-keys", "/a"], "quorate restore-keys /a"),
        ];
        for (tool, arguments, expected) in cases {
            assert_eq!(Program::Quorate.command(tool, arguments), expected);
        }
        assert_eq!(
            Program::Released.command(Tool::Agent, &["setup"]),
            "quorate-backup-agent setup"
        );
    }

    #[test]
    fn a_path_is_quoted_and_stays_on_its_host() {
        let program = Program::At("/home/a b/quorate".into());
        assert_eq!(program.command(Tool::Agent, &["recover"]), "'/home/a b/quorate' recover");
        assert_eq!(program.elsewhere().command(Tool::Agent, &["rejoin"]), "quorate rejoin");
    }
}
