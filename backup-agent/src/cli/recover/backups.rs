//! The backups that a recovery compares and offers. They all come from one timeline, because revisions of different timelines cannot be
//! compared.

use std::collections::BTreeSet;

use quorate_etcd_files::datadir::TailPolicy;
use quorate_storage::StoppedMember;

use super::command::RecoverCommand;
use super::predecessor::reject_replaced;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::cli::timelines;
use crate::error::{AgentError, Result};
use crate::format::timeline_name::{cluster_of, selector};
use crate::recover::{Origin, STOP_TIMEOUT, Source, in_store, survivor_error};
use crate::resolve::find_backup;
use crate::snapshot::{SnapshotHistory, inspect};
use crate::store::SnapshotStore;
use crate::system::spool::Spool;
use crate::timeline::timeline_of_survivor;

impl RecoverCommand {
    pub(super) async fn stored_sources(
        &self,
        store: &dyn SnapshotStore,
        survivors: &[Source],
    ) -> Result<Vec<Source>> {
        let catalogue = Catalogue::read(store).await?;
        if let Some(survivor) = survivors.first() {
            let all = timelines::summaries(&catalogue, |it| cluster_of(it) == survivor.cluster_id);
            if all.len() > 1 {
                eprint!("This cluster has several timelines:\n{}", timelines::table(&all));
            }
            let Some(timeline) = common_timeline(&catalogue, survivors).await? else {
                return Ok(Vec::new());
            };
            reject_replaced(&catalogue, timeline, survivors)?;
            if all.len() > 1 {
                eprintln!(
                    "The survivor belongs to timeline {}. What was written in the others is not recovered, and stays in the store.",
                    selector(timeline)
                );
            }
            return Ok(in_store(&catalogue, timeline));
        }
        let requested = self.from_backup.as_ref().unwrap_or(&BackupSelector::Latest);
        let backup = find_backup(&catalogue, self.cluster_id.as_deref(), requested)?;
        let cluster_id = cluster_of(&backup.cluster_id);
        let all = timelines::summaries(&catalogue, |it| cluster_of(it) == cluster_id);
        if all.len() > 1 {
            eprint!("This cluster has several timelines:\n{}", timelines::table(&all));
        }
        let loss = catalogue.key_loss(&backup.cluster_id);
        if let Some(loss) = loss.filter(|loss| !loss.pinned.contains(&backup.id)) {
            eprintln!("Warning: {loss}. {}", loss.hint());
        }
        let mut sources = in_store(&catalogue, &backup.cluster_id);
        // The revisions of other imported files may belong to other clusters.
        if backup.import.is_some() {
            sources.retain(|source| source.origin == Origin::Backup { id: backup.id.to_string() });
        }
        Ok(sources)
    }
}

/// The timeline of the survivors, which all have the same cluster id.
async fn common_timeline<'a>(
    catalogue: &'a Catalogue,
    survivors: &[Source],
) -> Result<Option<&'a str>> {
    let mut found = BTreeSet::new();
    for survivor in survivors {
        match catalogue.timelines_of(&survivor.cluster_id)[..] {
            [] => {}
            [only] => drop(found.insert(only)),
            _ => found.extend(timeline_by_content(catalogue, survivor).await?),
        }
    }
    if found.len() > 1 {
        let names: Vec<_> = found.into_iter().map(selector).collect();
        return Err(AgentError::refused(
            format!("the data directories belong to different timelines: {}", names.join(" and ")),
            "Pass one directory at a time with --dry-run to see its timeline. Then pass only those of the timeline that you want.",
        ));
    }
    Ok(found.pop_first())
}

/// This exports the survivor's whole state, so it is done only if there is a choice.
async fn timeline_by_content<'a>(
    catalogue: &'a Catalogue,
    survivor: &Source,
) -> Result<Option<&'a str>> {
    let Origin::DataDir { path, wal_dir } = &survivor.origin else { return Ok(None) };
    let spool = Spool::open(&std::env::temp_dir())?;
    let file = spool.path().join("survivor.db");
    let (member, target) =
        (StoppedMember::new(path, wal_dir.as_deref(), Some(STOP_TIMEOUT)), file.clone());
    let export =
        tokio::task::spawn_blocking(move || member.export(TailPolicy::CommittedOnly, &target));
    export
        .await
        .map_err(|_| AgentError::Cancelled)?
        .map_err(|error| survivor_error(path, error))?;
    let history = SnapshotHistory::open(&file, &inspect(&file).await?)?;
    timeline_of_survivor(catalogue, &survivor.cluster_id, &history)
}
