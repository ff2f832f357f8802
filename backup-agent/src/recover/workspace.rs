//! The context that recovery steps share: the request, the work directory and clients for the members.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_client::{Client, Config, Credentials, Tls};
use tokio::sync::OnceCell;

use super::host::{Host, Hosts, Operation};
use super::in_place::HostPlan;
use super::inventory::Inventory;
use super::left_running::LeftRunning;
use super::request::{MemberTarget, RecoverRequest};
use crate::catalogue::Catalogue;
use crate::error::{AgentError, Result};
use crate::format::backup_id::BackupId;
use crate::format::encryption::Keys;
use crate::restore::data_dir::RestoredMember;
use crate::snapshot::{SnapshotContent, SnapshotHistory, inspect};
use crate::store::SnapshotStore;
use crate::system::waiting::Waiting;
use crate::timeline::timeline_of_survivor;

/// Name of the journal in the work directory.
pub const JOURNAL: &str = "journal.jsonl";

/// TLS settings and credentials for connecting to members.
#[derive(Clone, Debug, Default)]
pub struct Access {
    pub tls: Option<Tls>,
    /// Needed if auth is enabled.
    pub credentials: Option<Credentials>,
}

impl Access {
    pub fn config<S: Into<String>>(&self, urls: impl IntoIterator<Item = S>) -> Config {
        Config { tls: self.tls.clone(), credentials: self.credentials.clone(), ..Config::new(urls) }
    }

    /// Creates a client, which connects on first use.
    pub async fn connect<S: Into<String>>(
        &self,
        urls: impl IntoIterator<Item = S>,
    ) -> Result<Client> {
        let connected = Client::connect(self.config(urls)).await;
        connected.map_err(|error| AgentError::Cluster { what: error.to_string() })
    }
}

/// Everything a step may use.
pub struct Workspace {
    pub request: RecoverRequest,
    pub inventory: Inventory,
    /// Holds the journal and intermediate files.
    pub directory: PathBuf,
    pub store: Option<Arc<dyn SnapshotStore>>,
    /// Keys of encrypted backups.
    pub keys: Keys,
    pub access: Access,
    pub hosts: Hosts,
    /// Prints a progress message.
    pub print_line: fn(&str),
    /// Members that start hooks have started on this host.
    pub left_running: Mutex<LeftRunning>,
    /// Results of reading large files in this run.
    pub cache: StepCache,
}

/// Cached results, so that large files are read only once during an outage.
#[derive(Debug, Default)]
pub struct StepCache {
    pub snapshot: OnceCell<SnapshotContent>,
    /// The backup that the snapshot was stored as.
    pub kept: OnceCell<BackupId>,
    /// The data directory that was restored from the snapshot and verified.
    pub restored: OnceCell<RestoredMember>,
}

impl Workspace {
    /// The timeline that the recovered data belongs to. `None` if it matches none of several. Call after the snapshot has been written.
    pub async fn source_timeline(&self, catalogue: &Catalogue) -> Result<Option<String>> {
        let cluster_id = self.inventory.cluster_id();
        if matches!(self.inventory, Inventory::Backup(_))
            || catalogue.timelines_of(cluster_id).is_empty()
        {
            return Ok(Some(cluster_id.to_owned()));
        }
        let content = self.content().await?;
        let history = SnapshotHistory::open(&self.snapshot(), content)?;
        let found = timeline_of_survivor(catalogue, cluster_id, &history)?;
        Ok(found.filter(|it| it.is_matched).map(|it| it.timeline.to_owned()))
    }

    pub fn host(&self, host: &HostPlan) -> Host {
        self.hosts.get(host.ssh.as_ref())
    }

    /// Runs an operation on a host, and returns what it did.
    pub async fn change(&self, host: &HostPlan, operation: Operation) -> Result<String> {
        self.host(host).change(operation).await
    }

    pub fn snapshot(&self) -> PathBuf {
        self.directory.join("snapshot.db")
    }

    /// The snapshot's verified content. The file is read only once.
    pub async fn content(&self) -> Result<&SnapshotContent> {
        let read = || async {
            let path = self.snapshot();
            inspect(&path).await
        };
        self.cache.snapshot.get_or_try_init(read).await
    }

    pub fn journal(&self) -> PathBuf {
        self.directory.join(JOURNAL)
    }

    /// Starts a wait that is limited to `wait_seconds`.
    pub fn waiting(&self, what: String) -> Waiting {
        Waiting::new(what, Duration::from_secs(self.request.wait_seconds), self.print_line)
    }

    pub fn left_running(&self) -> MutexGuard<'_, LeftRunning> {
        self.left_running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A client of one member.
    pub async fn client(&self, member: &MemberTarget) -> Result<Client> {
        let Some(url) = &member.client_url else {
            return Err(AgentError::refused(
                format!("the client URL of {} is not known", member.name),
                "Pass --client-urls name=url for every member.",
            ));
        };
        self.access.connect([url]).await
    }
}
