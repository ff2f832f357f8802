//! The operations on a host. They cross `ssh` as JSON, so no value passes through a shell. Each returns
//! a sentence for the report, unless stated otherwise.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use quorate_backup::error::BackupError;
use quorate_etcd_files::datadir::DataDir;
use quorate_host::examination::{failed_start, obstacle};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::kubernetes::{ControlPlane, ControlPlaneAction};
use super::own_command::OwnCommand;
use super::{check_scratch_space, control, data, settings, state, survey};
use crate::edit::{Change, Reconfiguration};
use crate::error::{RecoveryError, Result};
use crate::member::MemberSetup;
use crate::survivor::{Tail, export_survivor, is_in_use, read_log_end};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Returns a `Survey`. The name selects one of several members.
    Survey(Option<String>),
    /// Returns whether a server has the member's data open.
    IsRunning(MemberSetup),
    /// Returns the `Fault` that would stop the member's next start, if there is one.
    Obstacle(MemberSetup),
    /// Returns the `Fault` of a start within the given time, if one has failed. The hosts' clocks may differ.
    FailedStart(MemberSetup, Duration),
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
    Member {
        id: String,
        member: MemberSetup,
        action: Action,
    },
    ControlPlane(ControlPlane, ControlPlaneAction),
    /// Returns a `CommandOutput`, also if the command has failed.
    Run(OwnCommand),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Stops the member, so that neither its supervisor nor a reboot starts it again.
    Stop,
    /// Renames the member's data. Fails if its log no longer ends at this term and index.
    SetAside(Option<(u64, u64)>),
    Configure(Reconfiguration),
    /// Returns what is missing until the member would start with these changes, if anything is.
    AwaitEdits(Vec<Change>),
    /// Reverses `Stop`. Does not wait for the member.
    Start,
    /// Fails if the old data that `SetAside` moved no longer exists.
    CheckKept {
        had_data: bool,
    },
    /// Stops the member and reverses `Configure` and `SetAside`. Its new data is renamed.
    Revert(Reconfiguration),
    /// Reverses `Stop`, but starts the member only if it was started before.
    Release,
}

impl Operation {
    /// Runs on this host, on a blocking thread. `Export` writes to `output`.
    pub(super) async fn perform(self, output: Option<&Path>) -> Result<Value> {
        let output = output.map(Path::to_owned);
        let performed = tokio::task::spawn_blocking(move || self.dispatch(output.as_deref()));
        performed.await.map_err(|_| BackupError::Cancelled)?
    }

    fn dispatch(self, output: Option<&Path>) -> Result<Value> {
        // An earlier operation whose connection was lost may still be changing this host.
        let changes_host = matches!(self, Self::Member { .. } | Self::ControlPlane(..));
        let _lock = changes_host.then(state::lock).transpose()?;
        Ok(match self {
            Self::Survey(name) => json!(survey::survey(name.as_deref())?),
            Self::IsRunning(member) => json!(is_in_use(&member.data_dir())),
            Self::Obstacle(member) => {
                json!(obstacle(&member.installation, is_in_use(&member.data_dir())))
            }
            Self::FailedStart(member, age) => {
                json!(failed_start(&member.installation, Timestamp::now() - age))
            }
            Self::LogEnd(member) => json!(read_log_end(&member.data_dir())?),
            Self::Export { path, wal_dir, tail, size, backup, omits_digest } => {
                let missing =
                    || RecoveryError::host("the export has no target file", "Report this.");
                let target = output.ok_or_else(missing)?;
                check_scratch_space(target.parent().unwrap_or(target), size)?;
                let data_dir = DataDir::new(&path, wal_dir.as_deref());
                json!(export_survivor(&data_dir, tail, backup.as_deref(), omits_digest, target)?)
            }
            Self::Member { id, member, action } => action.perform(&id, &member)?,
            Self::ControlPlane(control_plane, action) => json!(control_plane.perform(action)?),
            Self::Run(command) => json!(command.run()?),
        })
    }
}

impl Action {
    fn perform(self, id: &str, member: &MemberSetup) -> Result<Value> {
        Ok(json!(match self {
            Self::Stop => control::stop(id, member)?,
            Self::SetAside(log_end) => {
                if !data::is_set_aside(id, member) {
                    control::check_stopped(member)?;
                    control::stop(id, member)?;
                }
                data::set_aside(id, member, log_end)?
            }
            Self::Configure(changes) => settings::configure(id, member, &changes)?,
            Self::AwaitEdits(changes) =>
                return Ok(json!(settings::missing_edits(member, &changes)?)),
            Self::Start => control::unblock(member, true)?,
            Self::CheckKept { had_data } => data::check_kept(id, member, had_data)?,
            Self::Revert(changes) => {
                control::stop(id, member)?;
                settings::revert(id, member, &changes)?;
                data::move_back(id, member)?
            }
            Self::Release => control::unblock(member, member.was_started)?,
        }))
    }
}
