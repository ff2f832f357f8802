//! What the steps of a recovery share: the request, the work directory and the connections.

use std::cell::{OnceCell, RefCell};
use std::path::PathBuf;
use std::time::Duration;

use quorate_advice::Place;
use quorate_advice::progress::report_step;
use quorate_backup::catalogue::lease_watch::LeaseWatch;
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::snapshot::SnapshotContent;
use quorate_backup::store::SnapshotStore;
use quorate_backup::system::waiting::Waiting;
use quorate_client::Client;
use quorate_control::edit::Reconfiguration;
use quorate_control::{Host, Hosts, Managed};
use quorate_observe::MemberView;

use crate::access::Access;
use crate::error::{RecoveryError, Result};
use crate::hook_processes::HookProcesses;
use crate::in_place::{HostPlan, InPlace};
use crate::inventory::Inventory;
use crate::member::MemberTarget;
use crate::operator::Store;
use crate::prober::Prober;
use crate::request::{RecoverRequest, Succession};
use crate::sources::Inspected;

/// Name of an in-place recovery's work directory, in the state directory.
pub const WORK_DIR: &str = "work";
/// Name of the journal in the work directory.
pub const JOURNAL: &str = "journal.jsonl";

pub struct Workspace {
    pub request: RecoverRequest,
    pub inventory: Inventory,
    /// Holds the journal and intermediate files.
    pub directory: PathBuf,
    pub store: Store,
    pub keys: Keys,
    pub access: Access,
    pub hosts: Hosts,
    pub prober: Prober,
    pub leases: LeaseWatch,
    pub place: Place,
    /// Members that start hooks have started on this host.
    pub hook_processes: RefCell<HookProcesses>,
    /// The planner's findings about the survivor's export, if planning ran in this process.
    pub planned: Option<Inspected>,
    /// The snapshot's verified content, so that a large file is read only once during an outage.
    pub content: OnceCell<SnapshotContent>,
}

impl Workspace {
    /// The cluster that the new one replaces.
    pub fn old_cluster_id(&self) -> &str {
        self.request
            .rollback
            .as_ref()
            .map_or(cluster_of(self.inventory.cluster_id()), |rollback| &rollback.cluster_id)
    }

    /// `None` without a store, and if the store's cluster may be running.
    pub fn store_to_write(&self) -> Option<&dyn SnapshotStore> {
        match self.request.succession {
            Succession::Replaces(_) => self.store.as_deref(),
            Succession::Unproved { .. } | Succession::Rehearsal => None,
        }
    }

    /// The revision that the plan recovers. For a plan without an export, it is an upper bound.
    pub fn revision(&self) -> i64 {
        let exported = self.request.exported.as_ref();
        exported.map_or(self.inventory.revision_max(), |exported| exported.revision)
    }

    pub fn host(&self, host: &HostPlan) -> Host {
        self.hosts.get(host.ssh.as_ref())
    }

    pub fn member<'a>(&self, in_place: &'a InPlace, index: usize) -> Managed<'a> {
        let (host, member) = in_place.member(index);
        Managed { host: self.host(host), id: &in_place.id, member }
    }

    /// The configuration edits for the member at `index`.
    pub fn edits(&self, in_place: &InPlace, index: usize) -> Result<Reconfiguration> {
        let (_, member) = in_place.member(index);
        if member.is_embedded() {
            return Ok(Reconfiguration::default());
        }
        let (cluster, quota) = (self.request.initial_cluster(index + 1), self.request.quota_bytes);
        Ok(match index {
            0 => member.reconfiguration_in_place(cluster, quota)?,
            _ => member.reconfiguration(cluster, quota)?,
        })
    }

    pub fn waiting(&self, what: String) -> Waiting {
        Waiting::new(what, Duration::from_secs(self.request.wait_seconds), report_step)
    }

    pub async fn first_client(&self) -> Result<Client> {
        self.client(self.request.first()).await
    }

    /// The URL at which this host reaches a member.
    pub async fn endpoint(&self, member: &MemberTarget) -> Option<String> {
        match self.request.in_place.as_ref().map(|in_place| in_place.first()) {
            Some(local) if local.name() == member.name => Some(local.ports(true).await.endpoint),
            _ => member.client_url.clone(),
        }
    }

    /// What the first member shows about its cluster.
    pub async fn first_view(&self) -> MemberView {
        self.access.view(&self.endpoint(self.request.first()).await.unwrap_or_default()).await
    }

    pub async fn client(&self, member: &MemberTarget) -> Result<Client> {
        let Some(url) = self.endpoint(member).await else {
            return Err(RecoveryError::refused(
                format!("the client URL of {} is not known", member.name),
                "Pass --client-urls name=url for every member.",
            ));
        };
        self.access.connect([url]).await
    }
}
