//! The names of the steps, which the journal records.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The names are stored in journals, so they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepId {
    Fetch,
    ReadFile,
    Fence,
    StopKubernetes,
    Stop,
    Rescue,
    Compare,
    PrepareSnapshot,
    Edit,
    SetAside,
    Restore,
    AddLearner,
    StartFirst,
    Confirm,
    StartKubernetes,
    OldMembers,
    Keep,
    Backup,
    /// Not a step: marks the end of an in-place recovery.
    Finish,
    /// Not a step: marks the rollback of an in-place recovery.
    Rollback,
    /// `join-NAME` or `remove-ID`.
    #[serde(untagged)]
    OfMember(String),
}

impl StepId {
    pub fn join(name: &str) -> Self {
        Self::OfMember(format!("join-{name}"))
    }
}

impl fmt::Display for StepId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
