//! What only a recovery does on a host. Each operation returns a sentence for the report, unless stated otherwise.

use std::path::{Path, PathBuf};

use quorate_backup::format::member_files::MemberFiles;
use quorate_control::protocol::Kind;
use quorate_control::{MemberSetup, state, supervisor};
use quorate_etcd_files::datadir::DataDir;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::member_files::{self, Needs};
use super::own_command::OwnCommand;
use super::space::check_scratch_space;
use super::{data, survey};
use crate::error::{RecoveryError, Result};
use crate::survivor::{Tail, export_survivor, read_log_end};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Returns a `HostSurvey`. The name selects one of several members.
    Survey(Option<String>),
    /// Returns whether members are installed, and none has data. It works where a survey fails.
    IsBlank,
    /// Returns the term and index at which a stopped member's log ends.
    LogEnd(MemberSetup),
    /// Writes a member's data to a snapshot file, and returns `Exported`. `backup` is a snapshot on
    /// the same host, which fills in what a damaged database lacks.
    Export {
        path: PathBuf,
        wal_dir: Option<PathBuf>,
        tail: Tail,
        size: u64,
        backup: Option<PathBuf>,
        #[serde(default)]
        omits_digest: bool,
    },
    /// `id` identifies a recovery, and is part of the names of the files that it keeps.
    Data { id: String, member: MemberSetup, action: DataAction },
    /// Returns the host's `Needs`.
    Inspect(Box<MemberFiles>),
    /// Returns nothing.
    Install { id: String, files: Box<MemberFiles>, needs: Needs },
    /// Returns a `CommandOutput`, also if the command has failed.
    Run(OwnCommand),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum DataAction {
    /// Renames the member's data. Fails if its log no longer ends at this term and index.
    SetAside(Option<(u64, u64)>),
    /// Fails if the old data that `SetAside` moved no longer exists.
    CheckKept { had_data: bool },
    /// Reverses `SetAside`, after `Action::Revert` has stopped the member. Its new data is renamed.
    MoveBack,
}

impl Operation {
    /// An export with its digest, and with nothing filled in.
    pub fn export(path: &Path, wal_dir: Option<PathBuf>, tail: Tail, size: u64) -> Self {
        Self::Export { path: path.into(), wal_dir, tail, size, backup: None, omits_digest: false }
    }
}

impl quorate_control::Operation for Operation {
    const KIND: Kind = Kind::Recovery;
    type Error = RecoveryError;

    /// `Export` writes to `output`.
    fn perform(self, output: Option<&Path>) -> Result<Value> {
        Ok(match self {
            Self::Survey(name) => json!(survey::survey(name.as_deref())?),
            Self::IsBlank => json!(survey::is_blank()),
            Self::LogEnd(member) => json!(read_log_end(&member.data_dir())?),
            Self::Export { path, wal_dir, tail, size, backup, omits_digest } => {
                let missing =
                    || RecoveryError::host("the export has no target file", "Report this.");
                let target = output.ok_or_else(missing)?;
                check_scratch_space(target.parent().unwrap_or(target), size)?;
                let data_dir = DataDir::new(&path, wal_dir.as_deref());
                json!(export_survivor(&data_dir, tail, backup.as_deref(), omits_digest, target)?)
            }
            Self::Data { id, member, action } => json!(action.perform(&id, &member)?),
            Self::Inspect(files) => json!(member_files::inspect(&files)?),
            Self::Install { id, files, needs } => {
                member_files::install(&id, &files, &needs)?;
                Value::Null
            }
            Self::Run(command) => json!(command.run()?),
        })
    }
}

impl DataAction {
    fn perform(self, id: &str, member: &MemberSetup) -> Result<String> {
        // An earlier operation whose connection was lost may still be changing this host.
        let _lock = state::lock()?;
        match self {
            Self::SetAside(log_end) => {
                if !data::is_set_aside(id, member) {
                    supervisor::check_stopped(member)?;
                    supervisor::stop(id, member)?;
                }
                data::set_aside(id, member, log_end)
            }
            Self::CheckKept { had_data } => data::check_kept(id, member, had_data),
            Self::MoveBack => {
                supervisor::check_stopped(member)?;
                data::move_back(id, member)
            }
        }
    }
}
