//! What is known about a member's pod that does not serve. It holds no secret.

use serde::{Deserialize, Serialize};

use crate::examination::fault::Fault;
use crate::examination::member::Quote;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DownPod {
    pub name: String,
    /// The container that runs the member.
    pub container: String,
    /// The URL at which the tools dial it.
    pub endpoint: String,
    /// `--name`, or else the pod's name.
    pub member_name: String,
    /// Empty if its settings do not show them.
    pub peer_urls: Vec<String>,
    /// The names in `--initial-cluster`.
    pub initial_cluster: Vec<String>,
    pub joining: Joining,
    pub initial_state: InitialState,
    pub volume: DataVolume,
    pub diagnosis: Diagnosis,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnosis {
    pub cause: Option<Fault>,
    /// The container that the diagnosis is about, which may be an init container.
    pub container: String,
    /// Set if the container has exited and not started again, such as `exit status 1`.
    pub failure: Option<String>,
    pub quote: Option<Quote>,
    /// Why its log could not be read.
    pub log_error: Option<String>,
    /// Why its events could not be read.
    pub events_error: Option<String>,
}

/// How a pod with an empty volume becomes a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Joining {
    /// The init container of our chart removes the old member, and adds a new one.
    Chart,
    /// Bitnami's start script adds a member, but cannot be relied on to remove the old one.
    Bitnami,
    /// The operator does both.
    StatefulSet,
    /// A static pod is repaired on its node.
    OnNode,
    /// Another controller owns the pod, or none.
    #[default]
    Unknown,
}

/// What it takes for a pod without data to join the cluster, instead of founding one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InitialState {
    /// Nothing.
    Joins,
    NeedsVariable,
    /// A flag, a script or a config file may have the setting. etcd would then reject or ignore the variable.
    #[default]
    NeedsEdit,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataVolume {
    /// The name of a claim that the StatefulSet has made for this pod alone.
    Claim(String),
    /// The data is deleted with the pod.
    Ephemeral,
    #[default]
    Other,
}
