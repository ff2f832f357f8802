//! `check`: the health verdict as an exit code. It reads only the store, so a monitor can run it on any host.

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::Place;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::notes::{Failure, PassedDrill};
use quorate_backup::catalogue::pins::KeyLoss;
use quorate_backup::catalogue::succession::has_only_neighbours;
use quorate_backup::error::Result;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::health::{Health, Limits, Offer, StoreSummary};
use quorate_backup::store::StoreList;
use quorate_cluster::agent_json::{self, Checked, StatusSummary};
use quorate_cluster::text::ago;
use serde::Serialize;

use super::flags::{Output, StoreFlags};
use super::variables::variable;
use super::{print, service};
use crate::daemon::{ActiveAgent, DefragStatus};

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
    cluster_id: Option<String>,
    #[command(flatten)]
    limits: Limits,
}

pub struct Assessment {
    pub catalogue: Catalogue,
    pub health: Health,
    pub offer: Offer,
    pub agent: Option<ActiveAgent>,
    /// Why a restore or the next backup is in doubt, or which scheduled job has failed. It leaves the exit code alone.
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
    /// What this host's service reports, if it uses this store. It cannot say so in the lease if it is a standby, or if the
    /// store rejects it.
    fn problem_of_service(&self) -> Option<String> {
        let (_, service) = service::read_any().ok()?;
        let stores: StoreList = service.environment.get(&variable("store"))?.parse().ok()?;
        let is_ours = stores
            .0
            .iter()
            .map(|spec| spec.location.to_string())
            .eq(self.store.describe().split(", "));
        let status = service::status(&service)?;
        let is_running = service::on_host(&format!("/proc/{}", status.pid)).exists();
        let problem = status.problem.filter(|_| is_ours && is_running && !status.starting)?;
        Some(format!("The agent on this host reports: {problem}"))
    }

    pub async fn assess(&self, place: &Place) -> Result<Assessment> {
        let store = self.store.open().await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        let local = || local_agents_cluster().filter(|id| has_only_neighbours(&catalogue, id));
        let scope = self.cluster_id.clone().or_else(local);
        let mut health = Health::assess(&store, &catalogue, scope.as_deref(), self.limits).await?;
        // A monitor may share the agent's settings without being allowed to read its private key.
        let offer = health.offer(&catalogue, &self.store.keys().unwrap_or_default());
        let agent = ActiveAgent::find(&store, cluster_of(&health.newest.cluster_id)).await;
        if let Ok(Some(ActiveAgent { two_clusters: Some(seen), .. })) = &agent {
            health.add_two_clusters(seen);
        }
        let of_agent = match &agent {
            Ok(agent) => agent.as_ref().and_then(|agent| agent_warning(agent, health.taken_at)),
            Err(error) => Some(format!("Cannot read the agent's lease: {error}")),
        };
        let of_agent = of_agent.or_else(|| self.problem_of_service());
        let warning = of_agent
            .into_iter()
            .chain(health.warning().map(|warning| warning.render(place)))
            .reduce(|first, second| format!("{}. {second}", first.trim_end_matches('.')));
        Ok(Assessment { catalogue, health, offer, agent: agent.ok().flatten(), warning })
    }
}

/// Why the agent needs attention, if it does. `taken_at` is the time of the last backup.
fn agent_warning(agent: &ActiveAgent, taken_at: Option<Timestamp>) -> Option<String> {
    let name = &agent.name;
    if let Some(problem) = &agent.problem {
        return Some(format!("The agent on {name} reports: {problem}"));
    }
    if let Some(warning) = agent.defrag.as_ref().and_then(DefragStatus::warning) {
        return Some(warning);
    }
    // A later backup shows that something else, such as cron, has replaced the agent. S3 dates objects to the second.
    let is_replaced = taken_at.is_some_and(|at| at.as_second() > agent.seen_at.as_second());
    (!agent.running && !is_replaced).then(|| {
        let when = ago(agent.seen_at, Timestamp::now());
        format!("The agent on {name} stopped {when}. Start it again.")
    })
}

/// The cluster that the agent beside this process backs up, as in the chart's backup pod.
fn local_agents_cluster() -> Option<String> {
    let file = std::fs::read(std::env::var_os("QUORATE_BACKUP_STATUS_FILE")?).ok()?;
    let timeline = serde_json::from_slice::<StatusSummary>(&file).ok()?.timeline?;
    agent_json::cluster_of(&timeline).map(|id| id.to_string())
}

impl CheckCommand {
    pub async fn run(self, output: Output, place: &Place) -> Result<()> {
        let Assessment { catalogue, health, warning, .. } = self.flags.assess(place).await?;
        let Some(taken_at) = health.taken_at else { return health.into_result() };
        let newest = &health.newest;
        let checked = Checked {
            problem: health.problem(),
            warning,
            id: newest.id.to_string(),
            cluster_id: newest.cluster_id.clone(),
            revision: newest.snapshot.revision,
            age_seconds: Timestamp::now().duration_since(taken_at).as_secs(),
            two_clusters: health.two_clusters.clone(),
        };
        let from_future = catalogue.from_future(Some(&newest.cluster_id));
        let report = Report {
            checked,
            max_age_seconds: self.flags.limits.max_age.as_secs(),
            from_future: from_future.map(|backup| &backup.id).collect(),
            pruning_fails: health.notes.pruning_fails.as_ref(),
            proved: health.notes.proved.as_ref(),
            stores: &health.stores,
            recorded_at: health.recorded.map(|confirmed| confirmed.at),
            key_loss: health.key_loss.as_ref(),
        };
        match output {
            Output::Json => print::json(&report),
            Output::Table => print_report(&report),
        }
        health.into_result()
    }
}

fn print_report(report: &Report<'_>) {
    let Checked { id, revision, age_seconds, .. } = &report.checked;
    let [age, limit] = [*age_seconds, report.max_age_seconds].map(SignedDuration::from_secs);
    println!("newest backup {id}, revision {revision}, {age:#} old (limit {limit:#})");
    if let Some(at) = report.recorded_at {
        println!("all changes are recorded up to {}", print::time(at));
    }
    report.stores.iter().for_each(|summary| println!("{summary}"));
    report.checked.warning.iter().for_each(|warning| println!("warning: {warning}"));
    for id in &report.from_future {
        println!("dated in the future: {id}; check the clocks of the agents' hosts");
    }
}
