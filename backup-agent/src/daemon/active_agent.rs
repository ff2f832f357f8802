//! Reads the active agent's name and status from its lease in the store, so that `status` can show them on any host.

use std::sync::Arc;

use jiff::Timestamp;
use quorate_backup::error::Result;
use quorate_backup::format::lease::lease_object;
use quorate_backup::health::{ABSENCE_MAX, AgentState};
use quorate_backup::store::{SnapshotStore, replicas};
use serde::Serialize;

use super::lease::Lease;
use super::status_file::{DefragStatus, Report};

/// The last holder of the lease.
#[derive(Debug, Serialize)]
pub struct ActiveAgent {
    pub name: String,
    pub running: bool,
    pub seen_at: Timestamp,
    pub next_backup_at: Option<Timestamp>,
    /// The reason that its `/health` gives.
    pub problem: Option<String>,
    pub defrag: Option<DefragStatus>,
    #[serde(skip)]
    pub state: AgentState,
}

impl ActiveAgent {
    /// Reads every store, because the lease moves to another one during an outage.
    ///
    /// # Errors
    /// No lease was found, and a store that may have it cannot be read.
    pub async fn find(all: &Arc<dyn SnapshotStore>, cluster_id: &str) -> Result<Option<Self>> {
        let (mut found, mut failure) = (Vec::new(), None);
        for replica in replicas(all).iter().filter(|replica| !replica.is_unavailable()) {
            match Self::read(replica.store.as_ref(), &lease_object(cluster_id)).await {
                Ok(agent) => found.extend(agent),
                Err(error) => failure = Some(error),
            }
        }
        let newest = found.into_iter().max_by_key(|agent| agent.seen_at);
        failure.filter(|_| newest.is_none()).map_or(Ok(newest), Err)
    }

    async fn read(store: &dyn SnapshotStore, object: &str) -> Result<Option<Self>> {
        let Some(stored) = store.stat(object).await? else { return Ok(None) };
        let age = Timestamp::now().duration_since(stored.modified).as_secs().max(0).unsigned_abs();
        Ok(store.observe(object).await?.as_ref().and_then(Lease::decode).map(|lease| {
            let slack = ABSENCE_MAX.as_secs().unsigned_abs();
            let running = !lease.is_released && age <= lease.duration_seconds.saturating_add(slack);
            let report = if running {
                lease.report
            } else {
                // A stopped agent's schedule still says when a backup is late.
                Report { cadence: lease.report.cadence, ..Report::default() }
            };
            let problem = if report.is_starting() { None } else { report.problem };
            let defrag = report.defrag;
            let state = AgentState {
                name: lease.holder.clone(),
                is_running: running,
                seen_at: stored.modified,
                // The reader's own view of the store is newer.
                problem: if report.is_problem_in_store { None } else { problem.clone() },
                warning: defrag.as_ref().and_then(DefragStatus::warning),
                two_clusters: report.two_clusters,
                cadence: report.cadence,
            };
            Self {
                name: lease.holder,
                running,
                seen_at: stored.modified,
                next_backup_at: report.next_run_at,
                problem,
                defrag,
                state,
            }
        }))
    }
}
