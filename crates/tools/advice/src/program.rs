//! This program: the names of its file, how printed commands name it, and how it starts itself.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The program that contains every tool.
pub const QUORATE: &str = "quorate";

/// Where recoveries keep their state, and `--ssh` its copy of this program. Only root can read it. The path is fixed, so
/// that `recover` finds its journal from any working directory.
pub const STATE_DIR: &str = "/var/lib/quorate-recovery";

/// A file name under which `quorate` takes another command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alias {
    Etcdctl,
    Etcdutl,
    KubectlPlugin,
    /// Means `quorate backup`. Saved units and DaemonSets run it.
    BackupAgent,
}

impl Alias {
    pub fn of_file(path: impl AsRef<Path>) -> Option<Self> {
        match path.as_ref().file_name()?.to_str()? {
            "etcdctl" => Some(Self::Etcdctl),
            "etcdutl" => Some(Self::Etcdutl),
            "kubectl-quorate" => Some(Self::KubectlPlugin),
            "quorate-backup-agent" => Some(Self::BackupAgent),
            _ => None,
        }
    }
}

/// The path of this program, if the operator's shell would not find it by name.
pub(crate) fn path_to_type() -> Option<PathBuf> {
    let own = own_path();
    let is_found = which::which(QUORATE).is_ok() || Alias::of_file(&own).is_some();
    if is_found { None } else { Some(own) }
}

/// The file that this process runs. If an upgrade has replaced it, this is the `quorate` on the `PATH`.
pub fn own_path() -> PathBuf {
    // macOS reports the link by which a program was started.
    env::current_exe().and_then(|path| path.canonicalize()).unwrap_or_else(|_| QUORATE.into())
}

/// Starts this program as `quorate`, whatever its file is called.
pub fn own_command() -> Command {
    command_for(own_path())
}

/// Starts any program. If it is this one, it runs as `quorate`, although its file may have the name of an [`Alias`].
pub fn command_for(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    if program.as_ref() == own_path() {
        command.arg0(QUORATE);
    }
    command
}
