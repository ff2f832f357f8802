//! The recovery request. It is stored in the journal, so that a resumed run does the same thing.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::snapshot::file_error;
use quorate_etcd_files::datadir::{InitialCluster, InitialUrls};
use quorate_observe::ClusterId;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::in_place::InPlace;
use crate::in_pods::InPods;
use crate::inventory::{Base, Inventory, ServerKind, SurvivorFacts};
use crate::member::MemberTarget;
use crate::survivor::{Exported, Tail};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceRequest {
    /// The data directory of a stopped member.
    DataDir {
        /// Never modified.
        path: PathBuf,
        wal_dir: Option<PathBuf>,
        server: ServerKind,
        /// What to do with entries not known to be committed.
        tail: Tail,
        /// What the plan found, if the WAL is joined to a backup or a file. The directory alone
        /// cannot show that to a resumed run.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        joined: Option<Box<SurvivorFacts>>,
    },
    Backup {
        id: String,
        cluster_id: String,
        /// Also restore its deltas, up to this revision.
        until_revision: Option<i64>,
    },
    File {
        path: PathBuf,
        /// What the file held, so that resuming and undoing work without it.
        manifest: Box<Manifest>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverRequest {
    pub source: SourceRequest,
    /// The first member is restored, and the others join it.
    pub members: Vec<MemberTarget>,
    /// Members that are no longer in the plan, but that an earlier run may have added as learners.
    #[serde(default)]
    pub dropped: Vec<MemberTarget>,
    /// The first member's new data directory. Must not exist, or be empty.
    pub data_dir: PathBuf,
    /// The cluster token, from which the new IDs are derived.
    pub token: String,
    /// Raise the revision by this much and mark everything before as compacted.
    pub bump_revision: Option<u64>,
    /// The backend quota in bytes, if the default is too small for the data.
    pub quota_bytes: Option<u64>,
    /// The highest revision that another source may have, if that is newer than this source. Otherwise 0.
    #[serde(default)]
    pub known_revision: i64,
    /// The server binary in the printed start commands.
    pub server_binary: PathBuf,
    /// Shell command that starts a member; without one the operator starts it and the recovery waits.
    pub start_hook: Option<String>,
    /// Seconds to wait for a member to start, or to catch up.
    pub wait_seconds: u64,
    /// Skip probing the old members, because the operator has confirmed that they are stopped.
    pub is_fenced: bool,
    /// Term and index of the survivor's last log entry when the log was first read.
    pub log_end: Option<(u64, u64)>,
    /// Discard what the survivor has written after `log_end`.
    #[serde(default)]
    pub is_later_lost: bool,
    /// What the survivor's export held when the plan was made.
    pub exported: Option<Exported>,
    /// Where the writes to the cluster of an undone recovery are. No source has them.
    pub undone_writes: Option<String>,
    /// The value of `--time`.
    pub time: Option<Timestamp>,
    /// The source's keys, if the planner has counted them.
    pub n_keys: Option<u64>,
    /// What the operator must know before confirming.
    #[serde(default)]
    pub warnings: Vec<String>,
    #[serde(default)]
    pub has_store: bool,
    #[serde(default)]
    pub succession: Succession,
    /// The store's URL, if the operator typed it at a prompt.
    pub typed_store: Option<String>,
    /// Present if the recovery stops, configures and starts the members itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_place: Option<Box<InPlace>>,
    /// Present instead for a Helm release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_pods: Option<Box<InPods>>,
    /// Present if the cluster is not lost, and returns to an earlier state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
}

/// A return of a working cluster to an earlier state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The running cluster. The source may be a backup of one of its predecessors, or a file.
    pub cluster_id: String,
    /// A snapshot file with every write until the members were stopped.
    pub saved_state: PathBuf,
    pub size_bytes: u64,
    /// The source is the state that the previous rollback saved.
    pub is_undo: bool,
}

/// Whether the new cluster takes the old one's place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Succession {
    Replaces(Replaced),
    /// Nothing shows that the old cluster is down, so this may be a rehearsal.
    Unproved {
        silent: Vec<String>,
    },
    Rehearsal,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaced {
    /// The IDs of the clusters in the store whose place the new one takes.
    pub clusters: Vec<String>,
    /// Those that must show no life until the new one starts. The recovery stops the others itself.
    pub silent: Vec<String>,
    /// The IDs of the old members whose data or addresses the new cluster has.
    pub taken_members: Vec<String>,
    /// An agent has left its lease in the store.
    #[serde(default)]
    pub had_agents: bool,
    pub at: Timestamp,
}

impl Default for Succession {
    fn default() -> Self {
        Self::Replaces(Replaced::default())
    }
}

impl Succession {
    /// The IDs of the clusters that must show no life until the new one starts.
    pub fn silent(&self) -> &[String] {
        match self {
            Self::Replaces(Replaced { silent, .. }) | Self::Unproved { silent } => silent,
            Self::Rehearsal => &[],
        }
    }
}

/// Each mode has its own list of steps.
#[derive(Clone, Copy)]
pub enum Mode<'a> {
    /// The operator or a hook stops and starts the members.
    Manual,
    InPlace(&'a InPlace),
    /// k3s or RKE2 restores a snapshot that the recovery prepares.
    Embedded(&'a InPlace),
    /// One pod of a Helm release is restored, and the others join automatically.
    Pods(&'a InPods),
}

impl SourceRequest {
    pub fn base(&self) -> Option<&Base> {
        let Self::DataDir { joined, .. } = self else { return None };
        joined.as_ref()?.base.as_ref()
    }
}

impl RecoverRequest {
    pub fn mode(&self) -> Mode<'_> {
        match self.in_place.as_deref() {
            None => self.in_pods.as_deref().map_or(Mode::Manual, Mode::Pods),
            Some(in_place) if in_place.first().is_embedded() => Mode::Embedded(in_place),
            Some(in_place) => Mode::InPlace(in_place),
        }
    }

    pub fn keeps_tail(&self) -> bool {
        matches!(self.source, SourceRequest::DataDir { tail: Tail::Keep, .. })
    }

    pub fn undoes_rollback(&self) -> bool {
        self.rollback.as_ref().is_some_and(|rollback| rollback.is_undo)
    }

    /// The member that is restored.
    pub fn first(&self) -> &MemberTarget {
        &self.members[0]
    }

    /// The member whose data is recovered, unless the source is a backup or the recovery is manual.
    pub fn source_member(&self) -> Option<&str> {
        match self.mode() {
            Mode::Manual => None,
            Mode::InPlace(plan) | Mode::Embedded(plan) => plan.source_member.as_deref(),
            Mode::Pods(plan) => {
                matches!(plan.inventory, Inventory::Survivor(_)).then_some(&plan.name)
            }
        }
    }

    /// Whether the new cluster stands beside the source's cluster, instead of replacing it.
    pub fn is_copy(&self) -> bool {
        self.in_pods.as_ref().is_some_and(|in_pods| in_pods.is_copy)
    }

    /// The members of the recovered cluster, including those that join automatically.
    pub fn final_members(&self) -> impl Iterator<Item = &MemberTarget> {
        self.members.iter().chain(self.in_pods.iter().flat_map(|in_pods| &in_pods.pods))
    }

    /// The initial cluster of the restore, which has only the first member.
    pub fn first_cluster(&self) -> InitialUrls {
        InitialUrls::from([(self.first().name.clone(), self.first().peer_urls.clone())])
    }

    /// The ID of the cluster that this recovery creates.
    pub fn cluster_id(&self) -> Result<ClusterId> {
        let cluster = InitialCluster::new(&self.first_cluster(), &self.token);
        Ok(ClusterId(cluster.map_err(file_error)?.cluster_id))
    }

    /// `name=url,…` of the first `n` members.
    pub fn initial_cluster(&self, n: usize) -> String {
        let pairs =
            self.members.iter().take(n).flat_map(|member| {
                member.peer_urls.iter().map(|url| format!("{}={url}", member.name))
            });
        pairs.collect::<Vec<_>>().join(",")
    }

    /// True if every member has a client URL, so that the recovery can run to completion.
    pub fn is_online(&self) -> bool {
        self.members.iter().all(|member| member.client_url.is_some())
    }
}
