//! The operations on a host. They cross `ssh` as JSON, so no value passes through a shell.

use std::path::{Path, PathBuf};

use quorate_etcd_files::datadir::DataDir;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::kubernetes::ControlPlane;
use super::setup::MemberSetup;
use super::survey::survey;
use super::{data, settings, state, supervisor};
use crate::error::{AgentError, Result};
use crate::recover::edit::{Change, Reconfiguration};
use crate::recover::preflight::check_scratch_space;
use crate::recover::request::Tail;
use crate::recover::survivor::{export_survivor, read_stopped};

/// `id` identifies a recovery, and is part of the names of the files that it keeps. Operations return a sentence for the report, unless
/// stated otherwise.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "operation", rename_all = "snake_case")]
pub enum Operation {
    /// Returns a `Survey`. `name` selects one of several members.
    Survey {
        name: Option<String>,
    },
    /// Returns the `SurvivorFacts` of a stopped member.
    Read {
        path: PathBuf,
        wal_dir: Option<PathBuf>,
    },
    /// Writes a member's data to a snapshot file, and returns `Exported`. `backup` is a snapshot on
    /// the same host, which fills in what a damaged database lacks.
    Export {
        path: PathBuf,
        wal_dir: Option<PathBuf>,
        tail: Tail,
        size_bytes: u64,
        backup: Option<PathBuf>,
    },
    /// Stops the member, so that neither its supervisor nor a reboot starts it again.
    Stop {
        id: String,
        member: MemberSetup,
    },
    /// Renames the member's data. Fails if its log no longer ends at `log_end`.
    SetAside {
        id: String,
        member: MemberSetup,
        log_end: Option<(u64, u64)>,
    },
    Configure {
        id: String,
        member: MemberSetup,
        changes: Reconfiguration,
    },
    /// Returns whether the operator has made these changes.
    IsEdited {
        member: MemberSetup,
        changes: Vec<Change>,
    },
    /// Reverses `Stop`. Does not wait for the member.
    Start {
        member: MemberSetup,
    },
    /// Fails if the old data that `SetAside` moved no longer exists.
    CheckKept {
        id: String,
        member: MemberSetup,
        had_data: bool,
    },
    /// Stops the member and reverses `Configure` and `SetAside`. Its new data is renamed.
    Revert {
        id: String,
        member: MemberSetup,
        changes: Reconfiguration,
    },
    /// Reverses `Stop`, but starts the member only if it was started before.
    Release {
        member: MemberSetup,
    },
    StopControlPlane {
        control_plane: ControlPlane,
    },
    StartApiServer {
        control_plane: ControlPlane,
    },
    /// Returns why the API server is not ready, or null.
    ProbeApiServer {
        control_plane: ControlPlane,
    },
    /// Starts the controller manager and the scheduler, and restarts the kubelet.
    StartControllers {
        control_plane: ControlPlane,
    },
}

impl Operation {
    pub(super) fn changes_host(&self) -> bool {
        !matches!(
            self,
            Self::Survey { .. }
                | Self::Read { .. }
                | Self::Export { .. }
                | Self::IsEdited { .. }
                | Self::CheckKept { .. }
                | Self::ProbeApiServer { .. }
        )
    }

    /// Runs on this host, on a blocking thread. `Export` writes to `output`.
    pub(super) async fn perform(self, output: Option<&Path>) -> Result<Value> {
        let output = output.map(Path::to_owned);
        let performed = tokio::task::spawn_blocking(move || {
            // Take the host's lock, because an earlier operation whose connection was lost may still be running.
            let _lock = self.changes_host().then(state::lock).transpose()?;
            self.dispatch(output.as_deref())
        });
        performed.await.map_err(|_| AgentError::Cancelled)?
    }

    fn dispatch(self, output: Option<&Path>) -> Result<Value> {
        Ok(match self {
            Self::Survey { name } => json!(survey(name.as_deref())?),
            Self::Read { path, wal_dir } => {
                json!(read_stopped(&DataDir::new(&path, wal_dir.as_deref()))?)
            }
            Self::Export { path, wal_dir, tail, size_bytes, backup } => {
                let missing = || AgentError::host("the export has no target file", "Report this.");
                let target = output.ok_or_else(missing)?;
                check_scratch_space(target.parent().unwrap_or(target), size_bytes)?;
                let data_dir = DataDir::new(&path, wal_dir.as_deref());
                json!(export_survivor(&data_dir, tail, backup.as_deref(), target)?)
            }
            Self::IsEdited { member, changes } => json!(settings::is_edited(&member, &changes)?),
            Self::Stop { id, member } => json!(supervisor::stop(&id, &member)?),
            Self::SetAside { id, member, log_end } => {
                if !data::is_set_aside(&id, &member) {
                    supervisor::stop(&id, &member)?;
                }
                json!(data::set_aside(&id, &member, log_end)?)
            }
            Self::Configure { id, member, changes } => {
                json!(settings::configure(&id, &member, &changes)?)
            }
            Self::Start { member } => json!(supervisor::release(&member, true)?),
            Self::CheckKept { id, member, had_data } => {
                json!(data::check_kept(&id, &member, had_data)?)
            }
            Self::Revert { id, member, changes } => {
                supervisor::stop(&id, &member)?;
                settings::revert(&id, &member, &changes)?;
                json!(data::put_back(&id, &member)?)
            }
            Self::Release { member } => json!(supervisor::release(&member, member.was_started)?),
            Self::StopControlPlane { control_plane } => json!(control_plane.stop()?),
            Self::StartApiServer { control_plane } => json!(control_plane.start_api_server()?),
            Self::ProbeApiServer { control_plane } => json!(control_plane.probe()?),
            Self::StartControllers { control_plane } => json!(control_plane.start_controllers()?),
        })
    }
}
