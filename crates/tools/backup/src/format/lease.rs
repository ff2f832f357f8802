//! The name of a cluster's lease, and the part of it that shows whether the cluster is running. `daemon::lease` has the
//! rest, and the rules of the election.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Caps the duration read from a stored lease, so that an invalid value cannot make anybody wait indefinitely.
pub const DURATION_MAX: Duration = Duration::from_secs(86_400);

/// How much of its cluster an agent reaches, from worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    #[default]
    Nothing,
    MemberWithoutQuorum,
    Quorum,
}

/// The result of an agent's last linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub revision: i64,
    /// Counts the agent's probes.
    pub sequence: u64,
}

pub fn lease_object(cluster_id: &str) -> String {
    format!("{cluster_id}/lease.json")
}

/// What the lease's holder knew of its cluster when it last wrote the lease.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Holder {
    #[serde(rename = "holder")]
    pub name: String,
    pub duration_seconds: u64,
    pub is_released: bool,
    pub reach: Reachability,
    pub position: Option<Position>,
    /// How long the lease has said that its holder reaches no quorum.
    pub seconds_without_quorum: u64,
}

impl Holder {
    /// `None` if the lease is damaged.
    pub fn decode(lease: &[u8]) -> Option<Self> {
        serde_json::from_slice(lease).ok()
    }

    pub fn has_quorum(&self) -> bool {
        !self.is_released && self.reach == Reachability::Quorum
    }

    pub fn duration(&self) -> Duration {
        Duration::from_secs(self.duration_seconds).min(DURATION_MAX)
    }
}
