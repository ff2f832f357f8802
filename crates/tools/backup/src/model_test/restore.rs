//! Restores in the model. This follows `resolve::materialize`, with model data in place of snapshot files.

use std::io::Read;

use quorate_proto::mvccpb::Event;

use super::cluster::{Data, ROW_BYTES};
use super::oracle::{Goal, Question};
use super::world::World;
use crate::catalogue::quarantine::quarantine_if_damaged;
use crate::catalogue::{BackupSelector, Catalogue, read_parts};
use crate::error::{BackupError, Result};
use crate::format::delta::Delta;
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::policy::quota::has_room_for_history;
use crate::resolve::{Failure, Plan, Replay, Target, find_backup, replay_object, resolve};
use crate::snapshot::History;
use crate::store::SnapshotStore;
use crate::system::file_hash::Sha256;

impl World {
    /// Returns the restored data and its base backup.
    pub async fn restore(
        &self,
        catalogue: &Catalogue,
        asked: &Question,
        keys: &Keys,
    ) -> Result<(Data, Manifest)> {
        let scope = asked.scope.as_deref();
        let mut catalogue = catalogue.clone();
        loop {
            let target = match &asked.goal {
                Goal::Latest => {
                    Target::Backup(find_backup(&catalogue, scope, &BackupSelector::Latest)?.id)
                }
                Goal::LatestRecorded => Target::LatestRecorded,
                Goal::Backup(id) => Target::Backup(id.parse()?),
                Goal::Revision(revision) => Target::Revision(*revision),
                Goal::Time(time) => Target::Time(*time),
            };
            let plan = resolve(&catalogue, scope, &target)?;
            match self.execute(&catalogue, &plan, keys).await {
                Ok(data) => return Ok((data, plan.base)),
                Err(Failure::Unusable { object, .. }) => catalogue.exclude(&object),
                Err(Failure::Fatal(error)) => return Err(error),
            }
        }
    }

    async fn execute(
        &self,
        catalogue: &Catalogue,
        plan: &Plan,
        keys: &Keys,
    ) -> Result<Data, Failure> {
        let base = &plan.base;
        let read = self.store.get_bytes(&base.snapshot.object, u64::MAX).await.and_then(|bytes| {
            if hex::encode(Sha256::digest(&bytes)) != base.snapshot.object_sha256() {
                return Err(BackupError::damaged("the snapshot is damaged"));
            }
            let mut id = String::new();
            match base.snapshot.recipients() {
                Some(_) => keys.decrypt(&bytes[..], "the backup")?.read_to_string(&mut id),
                None => (&bytes[..]).read_to_string(&mut id),
            }
            .expect("an ID");
            Ok(self.snapshots[&id.parse()?].clone())
        });
        let read = quarantine_if_damaged(&self.store, catalogue, base, read).await;
        let mut data = read.map_err(|error| classify_failure(&base.snapshot.object, error))?;
        let mut replay = Replay::new(plan, &data).map_err(Failure::Fatal)?;
        let (base_bytes, mut added_bytes) = (data.size_bytes(), 0);
        for name in &plan.deltas {
            let parts = read_parts(&self.store, name)
                .await
                .map_err(|error| classify_failure(&name.object, error))?;
            let apply = |_: &Delta, events: &[&Event]| {
                events.iter().for_each(|event| data.apply(event));
                added_bytes += events.len() as u64 * ROW_BYTES;
                Ok(())
            };
            if replay_object(
                &mut replay,
                name,
                &parts,
                keys,
                catalogue.latest_plausible_time(),
                apply,
            )? {
                break;
            }
        }
        if added_bytes > 0 && !has_room_for_history(base_bytes, added_bytes, base.quota_bytes) {
            data.compact(data.revision() - 1);
        }
        Ok(data)
    }
}

fn classify_failure(object: &str, error: BackupError) -> Failure {
    match error.is_unreadable_object() {
        true => Failure::Unusable { object: object.to_owned(), error },
        false => Failure::Fatal(error),
    }
}
