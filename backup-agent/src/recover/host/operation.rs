//! The operations on a host. They cross `ssh` as JSON, so no value passes through a shell.

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::kubernetes::ControlPlane;
use super::survey::{MemberSetup, survey};
use super::{data, driver, state};
use crate::error::{AgentError, Result};
use crate::recover::edit::Reconfiguration;
use crate::recover::request::Tail;
use crate::recover::survivor::{Values, export_survivor, read_stopped};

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
        member: MemberSetup,
    },
    /// Writes a stopped member's data to a snapshot file.
    Export {
        member: MemberSetup,
        tail: Tail,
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
            Self::Read { member } => json!(read_stopped(&member.data_dir(), Values::Ignore)?),
            Self::Export { member, tail } => {
                let missing = || AgentError::host("the export has no target file", "Report this.");
                let output = output.ok_or_else(missing)?;
                json!(export_survivor(&member.data_dir(), tail, None, output)?.revision)
            }
            Self::Stop { id, member } => json!(driver::stop(&id, &member)?),
            Self::SetAside { id, member, log_end } => {
                if !data::is_set_aside(&id, &member) {
                    driver::stop(&id, &member)?;
                }
                json!(data::set_aside(&id, &member, log_end)?)
            }
            Self::Configure { id, member, changes } => {
                json!(driver::configure(&id, &member, &changes)?)
            }
            Self::Start { member } => json!(driver::release(&member, true)?),
            Self::CheckKept { id, member, had_data } => {
                json!(data::check_kept(&id, &member, had_data)?)
            }
            Self::Revert { id, member, changes } => {
                driver::stop(&id, &member)?;
                driver::revert(&id, &member, &changes)?;
                json!(data::put_back(&id, &member)?)
            }
            Self::Release { member } => json!(driver::release(&member, member.was_started)?),
            Self::StopControlPlane { control_plane } => json!(control_plane.stop()?),
            Self::StartApiServer { control_plane } => json!(control_plane.start_api_server()?),
            Self::ProbeApiServer { control_plane } => json!(control_plane.probe()?),
            Self::StartControllers { control_plane } => json!(control_plane.start_controllers()?),
        })
    }
}
