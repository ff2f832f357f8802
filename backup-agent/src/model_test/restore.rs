//! Restores in the model. This follows `resolve::materialize`, with model data in place of snapshot files.

use super::cluster::Data;
use super::oracle::{Goal, Question};
use super::world::World;
use crate::catalogue::quarantine::quarantine_if_damaged;
use crate::catalogue::{Catalogue, read_parts};
use crate::error::{AgentError, Result};
use crate::format::delta::Delta;
use crate::format::encryption::Keys;
use crate::resolve::{Plan, Refusal, Replay, ReplayError, Target, resolve};
use crate::store::SnapshotStore;

enum Failure {
    /// The name of an object that the next plan must avoid.
    Unusable(String),
    Fatal(AgentError),
}

impl World {
    /// Returns the restored data and its timeline.
    pub async fn restore(&self, catalogue: &Catalogue, asked: &Question) -> Result<(Data, String)> {
        let target = match &asked.goal {
            Goal::Latest => Target::Latest,
            Goal::LatestRecorded => Target::LatestRecorded,
            Goal::Backup(id) => Target::Backup(id.parse()?),
            Goal::Revision(revision) => Target::Revision(*revision),
            Goal::Time(time) => Target::Time(*time),
        };
        let mut catalogue = catalogue.clone();
        loop {
            let plan = resolve(&catalogue, asked.scope.as_deref(), &target)?;
            match self.execute(&catalogue, &plan).await {
                Ok(data) => return Ok((data, plan.base.cluster_id)),
                Err(Failure::Unusable(object)) => catalogue.exclude(&object),
                Err(Failure::Fatal(error)) => return Err(error),
            }
        }
    }

    async fn execute(&self, catalogue: &Catalogue, plan: &Plan) -> Result<Data, Failure> {
        let base = &plan.base;
        let read = self.store.get_bytes(&base.snapshot.object, u64::MAX).await.and_then(|bytes| {
            let is_intact = bytes == base.id.as_str().as_bytes();
            let data = is_intact.then(|| self.snapshots[&base.id].clone());
            data.ok_or_else(|| AgentError::damaged("the snapshot is damaged"))
        });
        let read = quarantine_if_damaged(&self.store, catalogue, base, read).await;
        let mut data = read.map_err(|error| classify_failure(&base.snapshot.object, error))?;
        let mut replay = Replay::new(plan, &data).map_err(Failure::Fatal)?;
        for name in &plan.deltas {
            let unusable = |error| classify_failure(&name.object, error);
            let rejected = |error| match error {
                ReplayError::ClockJump(time) => Failure::Fatal(Refusal::ClockJump(time).into()),
                _ => Failure::Unusable(name.object.clone()),
            };
            for part in read_parts(&self.store, name).await.map_err(unusable)? {
                let delta = Delta::decode(name, &part, &Keys::default()).map_err(unusable)?;
                for event in replay.feed(&delta).map_err(rejected)? {
                    data.apply(event);
                }
            }
            if replay.is_done(name, catalogue.latest_plausible_time()).map_err(rejected)? {
                break;
            }
        }
        Ok(data)
    }
}

fn classify_failure(object: &str, error: AgentError) -> Failure {
    match error.is_unreadable_object() {
        true => Failure::Unusable(object.to_owned()),
        false => Failure::Fatal(error),
    }
}
