//! The demo environment: three members, the backup agent with its store, and a write load, in one temporary directory.

use std::path::Path;

use quorate_advice::{Flag, Place};
use quorate_context::Ui;
use serde_json::Value;

use super::deadline::Deadline;
use super::error::{DemoError, Result};
use super::load::Load;
use super::members::{Cluster, N_MEMBERS};
use super::mistake;
use super::process::Process;
use super::server::Server;
use super::tools::{STATUS_FILE, STORE, Tools};

/// Dropping it kills the processes that it has started.
pub struct Environment {
    pub load: Load,
    pub agent: Process,
    pub cluster: Cluster,
    pub server: Server,
    pub tools: Tools,
    pub ui: Ui,
}

impl Environment {
    /// Returns once the first backup is stored, so that the dashboard opens without a warning.
    pub async fn start(ui: &Ui, server: Server, place: Place, dir: &Path) -> Result<Self> {
        let name = server.path.file_name().unwrap_or_default().display();
        ui.print(format!("demo: starting {N_MEMBERS} members of {name} in {}", dir.display()));
        let cluster = Cluster::start(&server, dir).await?;
        mistake::create_shop(&cluster.client).await?;

        let store = dir.join(STORE);
        std::fs::create_dir(&store).map_err(DemoError::file("create", &store))?;
        let tools = Tools { place, dir: dir.to_owned(), endpoints: cluster.endpoints() };
        let mut command = tools.command();
        command.args(["backup", "run", Flag::Schedule.as_ref(), "* * * * *"]);
        command.args([Flag::DeltaEvery.as_ref(), "2s"]);
        command.envs([tools.status_file()]);
        let mut agent = Process::start("backup-agent", command, dir)?;
        let load = Load::start(&cluster.members);
        let deadline = Deadline::new("the first backup");
        while !has_backup(&dir.join(STATUS_FILE)) {
            agent.check_running()?;
            deadline.pause().await?;
        }
        ui.print(
            "demo: writing 40 keys per second, with a backup every minute and a delta every 2 seconds",
        );
        Ok(Self { load, agent, cluster, server, tools, ui: ui.clone() })
    }
}

fn has_backup(status_file: &Path) -> bool {
    let status = serde_json::from_slice::<Value>(&std::fs::read(status_file).unwrap_or_default());
    status.is_ok_and(|status| status["last_success_at"].is_string())
}
