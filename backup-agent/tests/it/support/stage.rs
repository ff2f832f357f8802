//! The usual start of a test: a cluster, and a store for its backups.

use std::path::{Path, PathBuf};

use quorate_client::Client;
use tempfile::TempDir;

use super::{Agent, Cluster, temp_dir, text};

/// To name its parts, destructure a reference: `let Stage { agent, .. } = &Stage::start(…).await;`. Without the `&`, the
/// parts that are not named would be dropped at once.
pub struct Stage {
    pub cluster: Cluster,
    pub client: Client,
    /// Has only the store's flags.
    pub store: Agent,
    /// `store` with the cluster's endpoints.
    pub agent: Agent,
    /// `store` in `dir`. The first backup creates it.
    pub store_dir: PathBuf,
    pub dir: TempDir,
}

impl Stage {
    pub async fn start(version: &str, n_members: usize) -> Self {
        Self::start_with(version, n_members, &[]).await
    }

    /// Like `start`, with extra server flags.
    pub async fn start_with(version: &str, n_members: usize, flags: &[&str]) -> Self {
        let cluster = Cluster::start_with(version, n_members, flags).await;
        let client = cluster.client().await;
        let dir = temp_dir();
        let store_dir = dir.path().join("store");
        let store = Agent::with_directory(&store_dir);
        Self { agent: store.at(&cluster), cluster, client, store, store_dir, dir }
    }

    /// Uses this store in place of `store_dir`.
    pub fn with_store(self, store: Agent) -> Self {
        Self { agent: store.at(&self.cluster), store, ..self }
    }

    /// The first member's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.cluster.members[0].data_dir
    }

    /// Adds the flags for a manual recovery from the first member into `dir`.
    pub fn recovery(&self, agent: &Agent) -> Agent {
        agent.with_survivor(&self.cluster.members[0]).recovering_into(self.dir.path())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The same, for a command line.
    pub fn path_text(&self, name: &str) -> String {
        text(&self.path(name)).to_owned()
    }
}
