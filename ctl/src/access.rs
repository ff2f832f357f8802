//! What a command does with its cluster, for a caller that must find the cluster first.

use crate::cli::{Cli, Command};
use crate::command::{check, snapshot};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It needs no cluster.
    Offline,
    Reads,
    /// It reads from exactly one member.
    SavesSnapshot,
    MayChange,
    /// It writes to a second cluster, which the line names.
    Mirrors,
}

impl Cli {
    pub fn access(&self) -> Access {
        match &self.command {
            Command::Version(_)
            | Command::Completion(_)
            | Command::Detect(_)
            | Command::Options(_)
            | Command::PrintPem(_)
            | Command::Hashkv(_)
            | Command::Migrate(_)
            | Command::Snapshot(snapshot::Args { action: snapshot::Action::File(_) })
            | Command::Check(check::Args { action: check::Action::Disk(_) }) => Access::Offline,
            Command::Defrag(args) if args.offline.data_dir.is_some() => Access::Offline,
            Command::Du(args) if args.file.is_some() => Access::Offline,
            Command::Snapshot(_) => Access::SavesSnapshot,
            Command::Get(_) | Command::Watch(_) | Command::Endpoint(_) | Command::Du(_) => {
                Access::Reads
            }
            Command::Member(args) if args.is_list() => Access::Reads,
            Command::Alarm(args) if args.is_list() => Access::Reads,
            Command::Lease(args) if args.is_list() => Access::Reads,
            Command::MakeMirror(_) => Access::Mirrors,
            _ => Access::MayChange,
        }
    }
}
