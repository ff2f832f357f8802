//! The operations on a host's member and its control plane. Each returns a sentence for the report, unless stated otherwise.

use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use quorate_host::examination::{failed_start, obstacle};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::connection::Operation;
use crate::edit::{Change, Reconfiguration};
use crate::error::{ControlError, Result};
use crate::kubernetes::{ControlPlane, ControlPlaneAction};
use crate::member::{MemberSetup, is_in_use};
use crate::protocol::Kind;
use crate::{settings, state, supervisor};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ControlOperation {
    /// Returns whether a server has the member's data open.
    IsRunning(MemberSetup),
    /// Returns the `Fault` that would stop the member's next start, if there is one.
    Obstacle(MemberSetup),
    /// Returns the `Fault` of a start within the given time, if one has failed. The hosts' clocks may differ.
    FailedStart(MemberSetup, Duration),
    /// `id` identifies a run, and is part of the names of the files that it keeps.
    Member {
        id: String,
        member: MemberSetup,
        action: Action,
    },
    ControlPlane(ControlPlane, ControlPlaneAction),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Stops the member, so that neither its supervisor nor a reboot starts it again.
    Stop,
    Configure(Reconfiguration),
    /// Returns what is missing until the member would start with these changes, if anything is.
    AwaitEdits(Vec<Change>),
    /// Reverses `Stop`. Does not wait for the member.
    Start,
    /// Stops the member and reverses `Configure`.
    Revert(Reconfiguration),
    /// Reverses `Stop`, but starts the member only if it was started before.
    Release,
}

impl Operation for ControlOperation {
    const KIND: Kind = Kind::Control;
    type Error = ControlError;

    fn perform(self, _output: Option<&Path>) -> Result<Value> {
        // An earlier operation whose connection was lost may still be changing this host.
        let changes_host = matches!(self, Self::Member { .. } | Self::ControlPlane(..));
        let _lock = changes_host.then(state::lock).transpose()?;
        Ok(match self {
            Self::IsRunning(member) => json!(is_in_use(&member.data_dir())),
            Self::Obstacle(member) => {
                json!(obstacle(&member.installation, is_in_use(&member.data_dir())))
            }
            Self::FailedStart(member, age) => {
                json!(failed_start(&member.installation, Timestamp::now() - age))
            }
            Self::Member { id, member, action } => action.perform(&id, &member)?,
            Self::ControlPlane(control_plane, action) => json!(control_plane.perform(action)?),
        })
    }
}

impl Action {
    fn perform(self, id: &str, member: &MemberSetup) -> Result<Value> {
        Ok(match self {
            Self::Stop => json!(supervisor::stop(id, member)?),
            Self::Configure(changes) => json!(settings::configure(id, member, &changes)?),
            Self::AwaitEdits(changes) => json!(settings::missing_edits(member, &changes)?),
            Self::Start => json!(supervisor::unblock(member, true)?),
            Self::Revert(changes) => {
                supervisor::stop(id, member)?;
                settings::revert(id, member, &changes)?;
                json!(format!("{} has its old settings again", member.name()))
            }
            Self::Release => json!(supervisor::release(member)?),
        })
    }
}
