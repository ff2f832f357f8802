//! The context that recovery steps share: the request, the work directory and clients for the members.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_client::{Client, Config, Credentials, Tls};
use tokio::sync::OnceCell;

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

/// How members are talked to.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// TLS files.
    pub tls: Option<Tls>,
    /// Credentials, where auth is on.
    pub credentials: Option<Credentials>,
}

/// Everything a step may use.
pub struct Workspace {
    /// What is asked for.
    pub request: RecoverRequest,
    /// What there is to recover from.
    pub inventory: Inventory,
    /// Directory of the journal and of everything made on the way.
    pub directory: PathBuf,
    /// The store, where one was named.
    pub store: Option<Arc<dyn SnapshotStore>>,
    /// Keys of encrypted backups.
    pub keys: Keys,
    /// How members are talked to.
    pub access: Access,
    /// Tells the operator something while a step runs.
    pub say: fn(&str),
    /// Members that start hooks have started on this machine.
    pub left_running: Mutex<LeftRunning>,
    /// What was read whole in this run.
    pub seen: Seen,
}

/// Cached results, so that large files are read only once during an outage.
#[derive(Debug, Default)]
pub struct Seen {
    /// The snapshot's content.
    pub snapshot: OnceCell<SnapshotContent>,
    /// The backup that it was stored as.
    pub kept: OnceCell<BackupId>,
    /// The data directory that was made of it, and compared with it.
    pub restored: OnceCell<RestoredMember>,
}

impl Workspace {
    /// The timeline that the recovered data belongs to. Call after the snapshot has been written.
    pub async fn source_timeline(&self, catalogue: &Catalogue) -> Result<String> {
        let cluster_id = self.inventory.cluster_id();
        if matches!(self.inventory, Inventory::Backup(_)) {
            return Ok(cluster_id.to_owned());
        }
        let content = self.content().await?;
        let history = SnapshotHistory::open(&self.snapshot(), content)?;
        Ok(timeline_of_survivor(catalogue, cluster_id, &history)?.unwrap_or(cluster_id).to_owned())
    }

    /// The snapshot everything is restored from.
    pub fn snapshot(&self) -> PathBuf {
        self.directory.join("snapshot.db")
    }

    /// What the snapshot holds.
    pub async fn content(&self) -> Result<&SnapshotContent> {
        let read = || async {
            let path = self.snapshot();
            inspect(&path).await
        };
        self.seen.snapshot.get_or_try_init(read).await
    }

    /// The journal.
    pub fn journal(&self) -> PathBuf {
        self.directory.join(JOURNAL)
    }

    /// Begins to wait for a member.
    pub fn waiting(&self, what: String) -> Waiting {
        Waiting::new(what, Duration::from_secs(self.request.wait_seconds), self.say)
    }

    /// Members that start hooks have started on this machine.
    pub fn left_running(&self) -> MutexGuard<'_, LeftRunning> {
        self.left_running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A client of one member.
    pub async fn client(&self, member: &MemberTarget) -> Result<Client> {
        let Some(url) = &member.client_url else {
            return Err(AgentError::refused(
                format!("the client URL of {} is not known", member.name),
                "Give --client-urls name=url for every member.",
            ));
        };
        let mut config = Config::new([url.as_str()]);
        config.tls = self.access.tls.clone();
        config.credentials = self.access.credentials.clone();
        let connected = Client::connect(config).await;
        connected.map_err(|error| AgentError::Cluster { what: error.to_string() })
    }
}
