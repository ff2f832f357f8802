//! A cluster's policy, and what follows from it.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_advice::text::printable;
use serde::{Deserialize, Serialize};

use super::settings::{PolicySettings, Rules};
use crate::error::{BackupError, Result};
use crate::format::encryption::NO_ENCRYPTION;

/// Where a policy is from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    Stored,
    /// From the cluster that this one was recovered from.
    Inherited,
    /// None is stored, so it is what the lease, the checkpoint and the backups show.
    Derived,
    /// The store has no trace of the cluster.
    #[default]
    New,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// To these public keys. Empty if the release that took the backups did not record them.
    Keys(Vec<String>),
    Off,
    Undecided,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    pub settings: PolicySettings,
    /// If the rules under which earlier backups were taken are unknown: they are kept, up to this time.
    pub keep_before: Option<Timestamp>,
    pub changed_by: String,
    pub changed_at: Option<Timestamp>,
    /// Whether somebody has chosen a setting, as opposed to an agent that merely started with one.
    pub(super) is_settled: bool,
    /// Whether it began as [`Origin::Derived`], and so may lack settings that only a host knows.
    #[serde(default)]
    pub(super) was_derived: bool,
    /// By source.
    pub(super) declarations: BTreeMap<String, Declaration>,
    /// A random number from its founding, and those of the policies that it has absorbed.
    #[serde(default)]
    pub(super) foundings: BTreeSet<u32>,
    /// Orders the copies in several stores. It grows with each write, whatever the clock says.
    pub(super) written_at: Timestamp,
    #[serde(skip)]
    pub origin: Origin,
    #[serde(skip)]
    pub(super) cluster_id: String,
    #[serde(skip)]
    pub(super) evidence: Evidence,
    /// Whether it has changes that no store has yet.
    #[serde(skip)]
    pub(super) is_unsaved: bool,
}

/// What a host or a Kubernetes workload had in its settings when it last started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Declaration {
    pub(super) cluster_id: String,
    pub(super) at: Timestamp,
    pub(super) settings: PolicySettings,
}

/// What the store showed when the policy was read.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Evidence {
    /// The public keys of the newest encrypted backup.
    pub(super) newest_keys: Option<Vec<String>>,
    /// The values of `encrypt-to` that only older backups have.
    pub(super) retired_keys: BTreeSet<String>,
    /// The host that took all backups, if no agent has ever held the lease.
    pub(super) only_host: Option<String>,
    /// One of several stores could not be read, and no other has a policy.
    pub(super) is_partial: bool,
}

impl Policy {
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Without a decision, a single encrypted backup makes the store an encrypted one.
    pub fn encryption(&self) -> Encryption {
        match (self.settings.get(Flag::EncryptTo), &self.evidence.newest_keys) {
            (Some(NO_ENCRYPTION), _) => Encryption::Off,
            (Some(keys), _) => Encryption::Keys(keys.split(',').map(str::to_owned).collect()),
            (None, Some(keys)) => Encryption::Keys(keys.clone()),
            (None, None) => Encryption::Undecided,
        }
    }

    pub fn is_encrypted(&self) -> bool {
        matches!(self.encryption(), Encryption::Keys(_))
    }

    /// Whether somebody has decided to encrypt.
    pub(super) fn forbids_plaintext(&self) -> bool {
        self.settings.get(Flag::EncryptTo).is_some_and(|keys| keys != NO_ENCRYPTION)
    }

    /// # Errors
    /// A setting is invalid, or names a time zone that this host lacks.
    pub fn rules(&self) -> Result<Rules> {
        let mut rules = self.settings.rules().map_err(|error| {
            let why = printable(error.to_string().as_bytes());
            BackupError::refused(
                format!("the cluster's backup policy cannot be used: {why}"),
                "Give that setting a valid value, with setup or in the agent's settings.",
            )
        })?;
        rules.retention.keep_before = self.keep_before;
        Ok(rules)
    }

    /// The same policy for the cluster that has taken this one's place.
    #[must_use]
    pub fn inherited_by(self, heir: &Self) -> Self {
        Self {
            origin: Origin::Inherited,
            cluster_id: heir.cluster_id.clone(),
            evidence: heir.evidence.clone(),
            is_unsaved: true,
            ..self
        }
    }

    pub fn is_founded(&self) -> bool {
        matches!(self.origin, Origin::Stored | Origin::Inherited)
    }
}
