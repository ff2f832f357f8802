//! The JSON that the backup agent writes, and that the dashboard and `doctor` read.
//!
//! A reader may be older or newer than the agent. It therefore ignores unknown fields, and every field that it does
//! not need has a default. Type parameters stand for the agent's own types, such as its manifests. A reader
//! substitutes a type with the fields that it needs, or [`IgnoredAny`].

use std::fmt;
use std::path::PathBuf;

use jiff::Timestamp;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::ClusterId;

/// The output of `list`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Listing<Backup, KeyLoss, Origin = IgnoredAny> {
    pub backups: Vec<Backup>,
    /// The IDs of the backups that are disputed or were found damaged. Commands use one only if it is named.
    pub invalid: Vec<String>,
    pub damaged: Vec<DamagedObject>,
    #[serde(default)]
    pub unfinished: Vec<String>,
    /// Clusters of recoveries that were undone.
    #[serde(default)]
    pub undone: Vec<String>,
    /// The ranges available for point-in-time restore.
    #[serde(default)]
    pub recorded: Vec<Window>,
    pub timelines: Vec<Timeline<Origin>>,
    /// The IDs of the backups that retention never deletes.
    pub pinned: Vec<String>,
    pub key_losses: Vec<KeyLoss>,
    /// Empty unless there are several stores.
    pub stores: Vec<StoreSummary>,
}

/// What the dashboard uses of a [`Listing`].
pub type Backups = Listing<Backup, KeyLoss>;

/// Some fields of a full backup's manifest.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Backup {
    pub id: String,
    /// The timeline's ID. A cluster's first timeline has no number here.
    pub cluster_id: String,
    pub started_at: Timestamp,
    pub snapshot: Contents,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Contents {
    pub revision: i64,
    pub total_keys: u64,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct KeyLoss {
    pub keys_before: u64,
    pub keys_now: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DamagedObject {
    pub object: String,
    #[serde(default)]
    pub reason: String,
}

/// One unbroken history of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Timeline<Origin = IgnoredAny> {
    /// The cluster ID, a dot and a number, as `--cluster-id` takes it.
    pub id: String,
    /// Whether it is the newest timeline of its cluster.
    pub is_current: bool,
    pub origin: Option<Origin>,
    pub origin_text: Option<String>,
    pub began_at: Option<Timestamp>,
    /// The number of valid backups.
    pub n_backups: u64,
    /// Keys in the newest backup.
    pub total_keys: Option<u64>,
    pub last_drill: Option<PassedDrill>,
    /// Oldest first.
    pub windows: Vec<Window>,
}

/// The cluster that a timeline belongs to. Imported files have none.
pub fn cluster_of(timeline: &str) -> Option<ClusterId> {
    timeline.split('.').next()?.parse().ok()
}

/// Revisions that can all be restored: a backup, and the deltas that follow it without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The timeline's ID, despite the field's name.
    #[serde(default)]
    pub cluster_id: String,
    /// The first and last revision.
    pub from: i64,
    pub to: i64,
    /// The first and last point in time.
    pub since: Timestamp,
    pub until: Timestamp,
    /// False if the window consists only of backups of one revision. Only the agent knows this.
    #[serde(skip)]
    pub has_deltas: bool,
}

/// The newest state that a store can restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub revision: i64,
    /// It has every write from before this time.
    pub complete_at: Timestamp,
}

/// A test restore that passed. The agent also keeps this in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassedDrill {
    /// The ID of the backup that was restored.
    pub id: String,
    pub at: Timestamp,
}

/// What one of several stores holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoreSummary {
    /// The store, without secrets.
    pub store: String,
    #[serde(default)]
    pub n_backups: usize,
    /// Of all its objects, whichever cluster they belong to.
    #[serde(default)]
    pub size_bytes: u64,
    /// Start of its newest valid backup.
    pub newest_at: Option<Timestamp>,
    /// The newest revision that it can restore without the other stores.
    pub restorable_revision: Option<i64>,
    /// Why it could not be read.
    pub error: Option<String>,
}

impl StoreSummary {
    /// Whether its newest backup is at most `max_age` old.
    pub fn is_recent(&self, max_age: jiff::SignedDuration) -> bool {
        self.newest_at.is_some_and(|at| Timestamp::now().duration_since(at) <= max_age)
    }
}

impl fmt::Display for StoreSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.error, self.newest_at) {
            (Some(error), _) => write!(f, "{}: cannot be read: {error}", self.store),
            (None, None) => write!(f, "{}: no backup", self.store),
            (None, Some(at)) => {
                let at = at.strftime("%Y-%m-%d %H:%M:%SZ");
                write!(f, "{}: {} backups, newest {at}", self.store, self.n_backups)?;
                self.restorable_revision
                    .map_or(Ok(()), |revision| write!(f, "; restores up to revision {revision}"))
            }
        }
    }
}

/// A cluster that a recovery has replaced, and its replacement. Where it is reported, both have a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TwoClusters {
    /// Hexadecimal, like `current_id`.
    pub old_id: String,
    pub current_id: String,
    /// A client URL of the current cluster.
    pub current_endpoint: Option<String>,
}

impl TwoClusters {
    pub fn includes(&self, cluster_id: &str) -> bool {
        self.old_id == cluster_id || self.current_id == cluster_id
    }
}

impl fmt::Display for TwoClusters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { old_id, current_id, current_endpoint } = self;
        write!(f, "two clusters are running: the old cluster {old_id} is back after a recovery")?;
        write!(f, ", and the current one is {current_id}")?;
        current_endpoint.as_ref().map_or(Ok(()), |url| write!(f, " at {url}"))
    }
}

/// The output of a `list` or `fetch` that has failed, and of any command that lacks a store.
#[derive(Serialize, Deserialize)]
pub struct Rejected {
    pub error: Rejection,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rejection {
    NoStore,
    InvalidSettings,
    Failed,
}

/// The output of `fetch`.
#[derive(Serialize, Deserialize)]
pub struct Fetched {
    /// The full backup that the state is built on.
    pub id: String,
    #[serde(default)]
    pub file: PathBuf,
    #[serde(default)]
    pub size_bytes: u64,
    #[serde(default)]
    pub revision: i64,
    pub timeline: String,
    pub as_of: Timestamp,
    /// The requested time was not recorded, so the state may lack changes from before it.
    #[serde(default)]
    pub may_be_outdated: bool,
    pub warnings: Vec<String>,
}

/// The fields of the `check` output that readers need. The agent flattens them into its full output.
#[derive(Default, Serialize, Deserialize)]
pub struct Checked {
    /// Why the check fails.
    pub problem: Option<String>,
    /// What needs attention although the check may pass.
    pub warning: Option<String>,
    /// The newest backup.
    #[serde(default)]
    pub id: String,
    #[serde(default)]
    pub cluster_id: String,
    #[serde(default)]
    pub revision: i64,
    /// `None` if no usable backup was found. Required, so that other JSON does not read as a passed check.
    #[serde(deserialize_with = "Option::deserialize")]
    pub age_seconds: Option<i64>,
    pub stored: Option<Stored>,
    pub two_clusters: Option<TwoClusters>,
}

/// The fields of the status file that `doctor` reads. The file holds the daemon's whole state, whose type the agent
/// declares.
#[derive(Deserialize)]
pub struct StatusSummary {
    // Required, so that an unrelated JSON file does not read as "no backup".
    #[serde(deserialize_with = "Option::deserialize")]
    pub last_success_at: Option<Timestamp>,
    pub last_backup_id: Option<String>,
    pub recorded_revision: Option<i64>,
    pub recorded_at: Option<Timestamp>,
    pub problem: Option<String>,
    pub warning: Option<String>,
    pub timeline: Option<String>,
    pub updated_at: Option<Timestamp>,
    #[serde(default)]
    pub starting: bool,
    pub two_clusters: Option<TwoClusters>,
    pub key_loss: Option<String>,
    #[serde(default)]
    pub members_without_agent: Vec<String>,
}
