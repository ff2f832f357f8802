//! The backups that a recovery compares and offers. They all come from one timeline, because revisions of different timelines cannot be
//! compared.

use std::collections::BTreeSet;

use quorate_etcd_files::datadir::DataDir;

use super::command::RecoverCommand;
use super::predecessor::reject_replaced;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::cli::timelines;
use crate::error::{AgentError, Result};
use crate::format::timeline_name::{cluster_of, selector};
use crate::recover::{Origin, Source, Tail, export_survivor, in_store};
use crate::resolve::find_backup;
use crate::snapshot::{SnapshotHistory, inspect};
use crate::store::SnapshotStore;
use crate::system::spool::Spool;
use crate::timeline::{SurvivorTimeline, timeline_of_survivor};

impl RecoverCommand {
    /// The backups to compare with the survivors. `can_export` says whether a survivor's data may be exported to
    /// identify its timeline. It is false if the survivors may be running, or are on other hosts.
    pub(super) async fn stored_sources(
        &self,
        store: &dyn SnapshotStore,
        survivors: &[Source],
        can_export: bool,
    ) -> Result<Vec<Source>> {
        let catalogue = Catalogue::read(store).await?;
        if let Some(survivor) = survivors.first() {
            let all = timelines::summaries(&catalogue, |it| cluster_of(it) == survivor.cluster_id);
            if all.len() > 1 {
                eprint!("This cluster has several timelines:\n{}", timelines::table(&all));
            }
            let Some(found) = common_timeline(&catalogue, survivors, can_export).await? else {
                match all.len() {
                    0 if catalogue.backups.is_empty() => {}
                    0 => eprintln!(
                        "The store has backups of other clusters only. They are not compared."
                    ),
                    _ => eprintln!(
                        "The survivor's data contradicts all of them, so no backup is compared."
                    ),
                }
                return Ok(Vec::new());
            };
            reject_replaced(&catalogue, found.timeline, survivors)?;
            let (stored, name) = (in_store(&catalogue, found.timeline), selector(found.timeline));
            if !found.is_matched {
                reject_guess(&catalogue, &stored, survivors)?;
                eprintln!(
                    "It is not known which timeline the survivor belongs to. The backups shown are those of {name}."
                );
            } else if all.len() > 1 {
                eprintln!(
                    "The survivor belongs to timeline {name}. What was written in the others is not recovered, and stays in the store."
                );
            }
            return Ok(stored);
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
        // Other imported files may come from other clusters, so their revisions are not comparable.
        if backup.import.is_some() {
            sources.retain(|source| source.origin == Origin::Backup { id: backup.id.to_string() });
        }
        Ok(sources)
    }
}

/// Fails if the store and the survivors may belong to different timelines and the choice between them would be a guess.
/// A higher revision means newer data only within one timeline.
fn reject_guess(catalogue: &Catalogue, stored: &[Source], survivors: &[Source]) -> Result<()> {
    let reach =
        |sources: &[Source]| sources.iter().map(|it| it.revision_max).max().unwrap_or_default();
    let timelines = catalogue.timelines_of(&survivors[0].cluster_id).into_iter();
    let histories: BTreeSet<_> = timelines.map(|timeline| catalogue.series(timeline)).collect();
    if histories.len() == 1 || reach(stored) <= reach(survivors) {
        return Ok(());
    }
    Err(AgentError::refused(
        format!(
            "cannot tell which is newer: the store reaches revision {} and the survivor {}, but they may belong to different timelines",
            reach(stored),
            reach(survivors)
        ),
        "To use the survivor, add --no-store. To use the store, pass --from-backup latest instead of a data directory, with --in-place \
         for an in-place recovery.",
    ))
}

/// The timeline of the survivors, which all have the same cluster id.
async fn common_timeline<'a>(
    catalogue: &'a Catalogue,
    survivors: &[Source],
    can_export: bool,
) -> Result<Option<SurvivorTimeline<'a>>> {
    let mut matches = Vec::new();
    for survivor in survivors {
        matches.extend(match catalogue.timelines_of(&survivor.cluster_id)[..] {
            [] => None,
            [timeline] => Some(SurvivorTimeline { timeline, is_matched: true }),
            _ if can_export => timeline_by_content(catalogue, survivor).await?,
            _ => catalogue
                .current_timeline(&survivor.cluster_id)
                .map(|timeline| SurvivorTimeline { timeline, is_matched: false }),
        });
    }
    let found: BTreeSet<_> =
        matches.iter().filter(|it| it.is_matched).map(|it| it.timeline).collect();
    if found.len() > 1 {
        let names: Vec<_> = found.into_iter().map(selector).collect();
        return Err(AgentError::refused(
            format!("the data directories belong to different timelines: {}", names.join(" and ")),
            "Pass one directory at a time with --dry-run to see its timeline. Then pass only those of the timeline that you want.",
        ));
    }
    Ok(matches.into_iter().max_by_key(|it| it.is_matched))
}

/// Identifies a survivor's timeline from its data. This exports the survivor's whole state, so it is done only if
/// several timelines are possible.
async fn timeline_by_content<'a>(
    catalogue: &'a Catalogue,
    survivor: &Source,
) -> Result<Option<SurvivorTimeline<'a>>> {
    let Origin::DataDir { path, wal_dir } = &survivor.origin else { return Ok(None) };
    let spool = Spool::open(&std::env::temp_dir())?;
    let file = spool.path().join("survivor.db");
    let (data_dir, target) = (DataDir::new(path, wal_dir.as_deref()), file.clone());
    let export = move || export_survivor(&data_dir, Tail::CommittedOnly, None, &target);
    tokio::task::spawn_blocking(export).await.map_err(|_| AgentError::Cancelled)??;
    let history = SnapshotHistory::open(&file, &inspect(&file).await?)?;
    timeline_of_survivor(catalogue, &survivor.cluster_id, &history)
}
