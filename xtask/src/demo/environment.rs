//! The demo environment: three members, an S3 server, the backup agent and a write load, in one temporary directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::object_store::{ACCESS_KEY, BUCKET, ObjectStore, SECRET_KEY};
use crate::durability::{Ledger, Load, Pace};
use testbed::{Cluster, Plan, Process};

const MEMBERS: usize = 3;
/// About 40 puts per second: visible on the dashboard, but light on the host.
const LIGHT_LOAD: Pace = Pace { writers: 4, rest: Duration::from_millis(100), first: 0 };
/// Small enough to fill up during the demo.
const QUOTA_BYTES: u64 = 64 << 20;
/// How long the agent may take to exit after SIGTERM.
const AGENT_STOP_MAX: Duration = Duration::from_secs(10);

pub struct Programs {
    pub server: PathBuf,
    pub agent: PathBuf,
    pub dashboard: PathBuf,
}

impl Programs {
    /// The binaries in `dir`. `server` overrides the server's.
    pub fn in_dir(dir: &Path, server: Option<PathBuf>) -> Self {
        Self {
            server: server.unwrap_or_else(|| dir.join("quorate-server")),
            agent: dir.join("quorate-backup-agent"),
            dashboard: dir.join("quorate-tui"),
        }
    }
}

/// Dropping it kills all processes and removes the directory.
pub struct Environment {
    pub cluster: Cluster,
    pub ledger: Arc<Ledger>,
    pub programs: Programs,
    agent: Process,
    load: Option<Load>,
    store: ObjectStore,
    // Last, so that it is dropped after everything that writes to it.
    dir: TempDir,
}

impl Environment {
    pub async fn start(programs: Programs) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("quorate-demo-").tempdir()?;
        let extra = [format!("--quota-backend-bytes={QUOTA_BYTES}")];
        let plan =
            Plan { program: &programs.server, members: MEMBERS, dir: dir.path(), extra: &extra };
        println!("demo: starting {MEMBERS} members under {}", dir.path().display());
        let cluster = Cluster::start(&plan)?;
        let urls = cluster.client_urls();
        println!("demo: members are ready at {}", urls.join(" "));

        let store = ObjectStore::start(&dir.path().join("s3")).await?;
        println!("demo: S3 store at {}, bucket {BUCKET}", store.url);
        let flags = ["run", "--schedule", "* * * * *"].map(str::to_owned);
        let mut agent = agent(&programs, "backup-agent", dir.path(), &urls, &store, &flags);
        agent.start()?;
        println!("demo: backup agent takes a backup every minute");

        let ledger = Arc::new(Ledger::default());
        let load = Some(Load::start(&urls, &ledger, LIGHT_LOAD)?);
        println!("demo: writing about 40 keys per second");
        Ok(Self { cluster, ledger, programs, agent, load, store, dir })
    }

    pub fn work_dir(&self) -> &Path {
        self.dir.path()
    }

    /// Prepares a one-off run of the backup agent against the demo's cluster and store.
    pub fn agent(&self, name: &str, flags: &[String]) -> Process {
        let urls = self.cluster.client_urls();
        agent(&self.programs, name, self.dir.path(), &urls, &self.store, flags)
    }

    /// Stops the load and waits for its pending requests.
    pub async fn stop_load(&mut self) {
        if let Some(load) = self.load.take() {
            load.stop().await;
        }
    }

    /// Stops everything in dependency order, and removes the directory.
    pub async fn clear(mut self) -> Result<()> {
        self.stop_load().await;
        let agent = if self.agent.is_running() {
            self.agent.stop(AGENT_STOP_MAX).map(drop)
        } else {
            Err(anyhow::anyhow!("the backup agent exited unexpectedly:\n{}", self.agent.log_end()))
        };
        let cluster = self.cluster.stop();
        drop(self.store);
        let path = self.dir.path().display().to_string();
        self.dir.close().with_context(|| format!("cannot remove {path}"))?;
        agent.and(cluster)
    }
}

fn agent(
    programs: &Programs,
    name: &str,
    dir: &Path,
    urls: &[String],
    store: &ObjectStore,
    flags: &[String],
) -> Process {
    // Use environment variables, because other users can read a process's arguments.
    let variables = [
        ("QUORATE_BACKUP_ENDPOINTS", urls.join(",")),
        ("QUORATE_BACKUP_STORE", format!("s3://{BUCKET}/demo")),
        ("QUORATE_BACKUP_S3_ENDPOINT", store.url.clone()),
        ("QUORATE_BACKUP_SPOOL_DIR", dir.to_string_lossy().into_owned()),
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned()),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
    ];
    let process = Process::new(name, dir, &programs.agent, flags);
    variables.iter().fold(process, |process, (name, value)| process.with_variable(name, value))
}
