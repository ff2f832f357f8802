//! `check`: the health verdict as an exit code. It needs only the store, so a monitor can run it on any host.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::{Flag, Place};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::notes::{Failure, PassedDrill};
use quorate_backup::catalogue::pins::KeyLoss;
use quorate_backup::catalogue::succession::has_only_neighbours;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::health::{AgentState, Health, Limits, Offer, StoreSummary};
use quorate_backup::resolve::select_timeline;
use quorate_backup::store::{SnapshotStore, StoreList};
use quorate_context::connection::Connection;
use quorate_context::{Context, Output, Ui};
use quorate_input::environment;
use quorate_observe::agent_json::{self, Checked, StatusSummary, Stored};
use serde::Serialize;

use super::flags::StoreFlags;
use super::scope::NamedCluster;
use super::{print, service};
use crate::daemon::{ActiveAgent, Role, Status};

const EXIT_NO_BACKUP: u8 = 4;
const ELECTION_WAIT: Duration = Duration::from_secs(3);
const ELECTION_POLL: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
pub struct CheckCommand {
    #[command(flatten)]
    flags: HealthFlags,
}

#[derive(Args, Debug)]
pub struct HealthFlags {
    #[command(flatten)]
    pub store: StoreFlags,
    /// Cluster ID (hex), if several clusters share the store
    #[arg(long)]
    pub cluster_id: Option<String>,
    #[command(flatten)]
    limits: Limits,
}

pub struct Assessment {
    pub store: Arc<dyn SnapshotStore>,
    pub catalogue: Catalogue,
    pub health: Health,
    pub offer: Offer,
    pub stored: Option<Stored>,
    pub agent: Option<ActiveAgent>,
    /// What needs attention although backups work. It leaves the exit code alone.
    pub warning: Option<String>,
}

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    checked: Checked,
    max_age_seconds: i64,
    /// Backups dated in the future. They are ignored for the age check.
    from_future: Vec<&'a BackupId>,
    /// Present while old backups cannot be deleted.
    pruning_fails: Option<&'a Failure>,
    /// The last successful drill.
    proved: Option<&'a PassedDrill>,
    /// Each store's summary, if there are several.
    stores: &'a [StoreSummary],
    /// The store has every change up to this time.
    recorded_at: Option<Timestamp>,
    key_loss: Option<&'a KeyLoss>,
}

impl HealthFlags {
    /// What this host's service reports, if it runs and uses this store.
    fn running_service(&self) -> Option<Status> {
        let (_, service) = service::read_any().ok()?;
        let stores: StoreList = service.environment.get(&Flag::Store.variable())?.parse().ok()?;
        let is_ours = stores
            .0
            .iter()
            .map(|spec| spec.location.to_string())
            .eq(self.store.describe().split(", "));
        let status = service::status(&service)?;
        let is_running = service::on_host(&format!("/proc/{}", status.pid)).exists();
        (is_ours && is_running).then_some(status)
    }

    /// The same, if it does not do its work. It cannot say so in the lease if it is a standby, or if the store rejects it.
    fn failing_service(&self) -> Option<Status> {
        self.running_service().filter(|it| !it.ready && !it.starting && !it.is_problem_in_store)
    }

    /// Just after a restart, the store still says that this host's agent has stopped.
    async fn wait_for_election(&self) {
        let end = Instant::now() + ELECTION_WAIT;
        while self.running_service().is_some_and(|status| status.role == Role::Starting)
            && Instant::now() < end
        {
            tokio::time::sleep(ELECTION_POLL).await;
        }
    }

    /// The active agent as its lease shows it, and with what only this host knows.
    fn agent_state(&self, found: &Result<Option<ActiveAgent>>) -> Option<AgentState> {
        let here = || AgentState {
            name: "this host".to_owned(),
            is_running: true,
            seen_at: Timestamp::now(),
            ..AgentState::default()
        };
        let active = match found {
            Ok(agent) => agent.as_ref().map(|agent| agent.state.clone()),
            Err(error) => {
                let warning = Some(format!("Cannot read the agent's lease: {error}."));
                Some(AgentState { warning, ..here() })
            }
        };
        let Some(Status { problem: Some(problem), role, .. }) = self.failing_service() else {
            return active;
        };
        let state = active.unwrap_or_else(here);
        Some(if role.is_working() {
            AgentState {
                problem: Some(problem),
                cadence: state.cadence,
                two_clusters: state.two_clusters,
                ..here()
            }
        } else {
            AgentState {
                warning: Some(format!("The agent on this host reports: {problem}.")),
                ..state
            }
        })
    }

    /// Without a connection, only `--cluster-id` and the store choose the cluster.
    pub async fn assess(
        &self,
        connection: Option<&Connection>,
        place: &Place,
    ) -> Result<Assessment> {
        self.wait_for_election().await;
        let store = self.store.open().await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        if connection.is_some_and(uses_service)
            && let Some(directory) = store.directory()
        {
            require_readable(directory, &catalogue)?;
        }
        let local = || local_agents_cluster().filter(|id| has_only_neighbours(&catalogue, id));
        let given = self.cluster_id.as_deref();
        let named = match connection {
            Some(connection) => {
                NamedCluster::Judged.scope(given, None, &catalogue, connection).await
            }
            None => self.cluster_id.clone(),
        };
        let scope = named.or_else(local);
        let scope = scope.as_deref();
        let agent = match select_timeline(&catalogue, scope) {
            Ok(timeline) => ActiveAgent::find(&store, cluster_of(timeline)).await,
            // The verdict says why.
            Err(_) => Ok(None),
        };
        let state = self.agent_state(&agent);
        let assessed = Health::assess(&store, &catalogue, scope, self.limits, state.as_ref());
        let mut health = Box::pin(assessed).await?;
        // A monitor may share the agent's settings without being allowed to read its private key.
        let offer = health.offer(&catalogue, &self.store.keys().unwrap_or_default());
        let warning = health.warning().map(|warning| warning.render(place));
        let stored = offer.stored(&catalogue, &health.newest.cluster_id);
        Ok(Assessment {
            store,
            catalogue,
            health,
            offer,
            stored,
            agent: agent.ok().flatten(),
            warning,
        })
    }

    /// What `check` reports, or `None` if the store has no backup. Only invalid settings are an error.
    pub async fn verdict(&self, place: &Place) -> Result<Option<Checked>> {
        // The dashboard may be watching another cluster than this host's.
        let assessed = self.assess(None, place).await;
        let assessed =
            assessed.and_then(|Assessment { health, stored, warning, .. }| match health.taken_at {
                Some(taken_at) => Ok(checked(&health, taken_at, stored, warning)),
                None => health.into_result().map(|()| Checked::default()),
            });
        match assessed {
            Ok(checked) => Ok(Some(checked)),
            Err(error @ BackupError::Configuration { .. }) => Err(error),
            Err(error) if error.exit_code() == EXIT_NO_BACKUP => Ok(None),
            Err(error) => Ok(Some(failed(&error))),
        }
    }
}

pub fn uses_service(connection: &Connection) -> bool {
    connection.service_in_use().is_some()
}

/// Anybody may be able to list the service's store, but not the directories that the service has created in it.
fn require_readable(store: &Path, catalogue: &Catalogue) -> Result<()> {
    for timeline in catalogue.timelines().filter(|_| catalogue.backups.is_empty()) {
        let directory = store.join(timeline);
        if let Err(error) = directory.read_dir()
            && error.kind() == ErrorKind::PermissionDenied
        {
            return Err(BackupError::io("list", &directory)(error));
        }
    }
    Ok(())
}

fn checked(
    health: &Health,
    taken_at: Timestamp,
    stored: Option<Stored>,
    warning: Option<String>,
) -> Checked {
    let newest = &health.newest;
    Checked {
        problem: health.problem(),
        warning,
        id: newest.id.to_string(),
        cluster_id: newest.cluster_id.clone(),
        revision: newest.snapshot.revision,
        age_seconds: Some(Timestamp::now().duration_since(taken_at).as_secs()),
        stored,
        two_clusters: health.two_clusters.clone(),
    }
}

fn failed(error: &BackupError) -> Checked {
    Checked { problem: Some(error.to_string()), ..Checked::default() }
}

/// The cluster that the agent beside this process backs up, as in the chart's backup pod. It is known while the cluster is down.
fn local_agents_cluster() -> Option<String> {
    let file = std::fs::read(environment::var_os(Flag::StatusFile.variable())?).ok()?;
    let timeline = serde_json::from_slice::<StatusSummary>(&file).ok()?.timeline?;
    agent_json::cluster_of(&timeline).map(|id| id.to_string())
}

impl CheckCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let Context { ui, place, connection, .. } = context;
        let mut assessed = self.flags.assess(Some(connection), place).await;
        if uses_service(connection) {
            assessed = assessed.map_err(service::suggest_sudo);
        }
        let Assessment { catalogue, health, stored, warning, .. } =
            assessed.inspect_err(|error| print_failure(error, ui))?;
        let Some(taken_at) = health.taken_at else {
            return health.into_result().inspect_err(|error| print_failure(error, ui));
        };
        let checked = checked(&health, taken_at, stored, warning);
        let from_future = catalogue.from_future(Some(&health.newest.cluster_id));
        let report = Report {
            checked,
            max_age_seconds: health.max_age.as_secs(),
            from_future: from_future.map(|backup| &backup.id).collect(),
            pruning_fails: health.notes.pruning_fails.as_ref(),
            proved: health.notes.proved.as_ref(),
            stores: &health.stores,
            recorded_at: health.recorded.map(|confirmed| confirmed.at),
            key_loss: health.key_loss.as_ref(),
        };
        match ui.format() {
            Output::Json => ui.json(&report),
            Output::Table => print_report(ui, &report),
        }
        health.into_result()
    }
}

/// For `doctor`, which must tell a store that fails from a command that could not run.
fn print_failure(error: &BackupError, ui: &Ui) {
    if ui.is_json() && !matches!(error, BackupError::Configuration { .. }) {
        ui.json(&failed(error));
    }
}

fn print_report(ui: &Ui, report: &Report<'_>) {
    let Checked { id, revision, age_seconds, .. } = &report.checked;
    let [age, limit] =
        [age_seconds.unwrap_or_default(), report.max_age_seconds].map(SignedDuration::from_secs);
    ui.print(format!("newest backup {id}, revision {revision}, {age:#} old (limit {limit:#})"));
    if let Some(at) = report.recorded_at {
        ui.print(format!("all changes are recorded up to {}", print::time(at)));
    }
    report.stores.iter().for_each(|summary| ui.print(summary));
    report.checked.warning.iter().for_each(|warning| ui.print(format!("warning: {warning}")));
    for id in &report.from_future {
        ui.print(format!("dated in the future: {id}; check the clocks of the agents' hosts"));
    }
}
