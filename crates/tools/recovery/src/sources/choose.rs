//! Chooses the source of a recovery among the survivors, backups and snapshot files: the source
//! that the flags name, that the operator picks, or that loses the least data.
//!
//! A survivor is a member whose data outlived the loss of quorum. A timeline is one history of a
//! cluster in the backup store. A cluster that was restored or recreated under the same ID has
//! several, and their revisions cannot be compared.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_advice::Tip;
use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::BackupError;
use quorate_backup::format::import_facts::IMPORTED;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::find_backup;
use quorate_backup::system::spool::Spool;
use quorate_observe::MemberId;

use super::candidates::{Candidates, Wal};
use super::examine::{Examined, Survivor};
use super::history::{History, use_the_store};
use super::ranking::{Comparison, Unreadable};
use super::source::{Origin, RecoverySource, Trust, in_store, recorded_at, stored_revision};
use super::wal::BaseSearch;
use super::{latest, mismatch};
use crate::error::{RecoveryError, Result};
use crate::inventory::{BackupFacts, Inventory, RecordedFacts, ServerKind};
use crate::options::{Options, absolute};
use crate::survivor::Tail;

pub struct Choice {
    pub source: RecoverySource,
    pub inventory: Inventory,
    /// The chosen survivor's export.
    pub examined: Option<Examined>,
    /// `None` for a file, because nothing proves that it is of the same cluster as any other source.
    pub compared: Option<Comparison>,
    pub warnings: Vec<String>,
    /// Set if two sources contradict each other. Either may be right, so a person must confirm the choice.
    pub objection: Option<RecoveryError>,
}

impl Choice {
    /// A member that was started without its data looks like any other survivor.
    pub fn reject_empty(&self) -> Result<()> {
        if !self.examined.as_ref().is_some_and(|it| it.exported.is_empty(&it.file())) {
            return Ok(());
        }
        Err(RecoveryError::refused(
            format!("{} is empty: no key was ever written to it", self.source),
            Tip::FindSurvivor,
        ))
    }
}

/// `pick` is an index into the comparison, and applies if the options name no source.
pub async fn choose(
    options: &Options,
    mut candidates: Candidates,
    (history, scratch): (Option<History<'_>>, &Path),
    pick: usize,
) -> Result<Choice> {
    let mut warnings = Vec::new();
    if let Some(path) = options.file()
        && !options.with_wal()
    {
        let source = file_source(path, &options.temp_dir).await?;
        let (inventory, examined, compared) = (inventory_of(&source.origin, None)?, None, None);
        return Ok(Choice { source, inventory, examined, compared, warnings, objection: None });
    }
    identify_cluster(&mut candidates.survivors, history)?;
    let alarms = candidates.survivors.iter().flat_map(|each| each.facts.corrupt_members.clone());
    let corrupt: Vec<_> = alarms.collect();
    if !options.names_backup() {
        examine_best(options.tail, &mut candidates, &corrupt, history, scratch).await?;
    }
    if options.backup().is_none() || options.with_wal() {
        warnings =
            Box::pin(BaseSearch { options, history, scratch }.join_all(&mut candidates)).await?;
    }
    reject_mixed_timelines(&candidates.survivors)?;
    let compared = compare(options, &candidates, &corrupt, history, &mut warnings).await?;
    let mut survivors = candidates.survivors;
    let mut source = select(options, &compared, pick)?.clone();
    let mut objection = None;
    if source.is_stored()
        && let Some(history) = history
    {
        match (options.backup(), options.revision) {
            (Some(selected), Some(revision)) => {
                source =
                    latest::at_revision(history.catalogue, &source.cluster_id, selected, revision)?;
            }
            (Some(BackupSelector::Latest) | None, _) if pick == 0 && source.trust.is_usable() => {
                objection = Box::pin(latest::check(&source, history, scratch)).await?;
                warnings.extend(objection.iter().map(ToString::to_string));
            }
            _ => {}
        }
    }
    if matches!(source.trust, Trust::Contradicted | Trust::Damaged) {
        warnings.push(format!("the data of {source} is {}, so it may be wrong", source.trust));
    }
    if !options.with_wal() && !options.without_wal() {
        objection = mismatch::objection(&source, &survivors, &compared).or(objection);
    }

    let chosen = survivors.extract_if(.., |survivor| survivor.source(&corrupt) == source).next();
    let contradiction = describe_unused(survivors, chosen.is_some(), &mut warnings);
    objection = contradiction.or(objection);
    let (inventory, mut examined) = match chosen {
        Some(Survivor { mut facts, examined, .. }) => {
            // With its log applied, the database may be much larger than its file.
            let exported = examined.iter().filter_map(|it| it.file().metadata().ok());
            facts.size_bytes = exported.map(|file| file.len()).fold(facts.size_bytes, u64::max);
            (Inventory::Survivor(Box::new(facts)), examined)
        }
        None => (inventory_of(&source.origin, history.map(|history| history.catalogue))?, None),
    };
    if let Some(examined) = &mut examined {
        examined.exported.missing.extend(mismatch::losses(&source, &compared));
        warnings.extend(examined.fill_error.iter().map(ToString::to_string));
        objection = objection.or(examined.fill_error.take());
    }
    Ok(Choice { source, inventory, examined, compared: Some(compared), warnings, objection })
}

/// Ranks the survivors with the backups and files that could take their place.
async fn compare(
    options: &Options,
    Candidates { survivors, unreadable, files, .. }: &Candidates,
    corrupt: &[MemberId],
    history: Option<History<'_>>,
    warnings: &mut Vec<String>,
) -> Result<Comparison> {
    let mut sources: Vec<_> = survivors.iter().map(|survivor| survivor.source(corrupt)).collect();
    // Prefer the first exported survivor whose timeline is known for certain.
    let examined = survivors.iter().rev().filter(|survivor| survivor.examined.is_some());
    let best = examined.max_by_key(|each| each.timeline().map(|(_, is_matched)| is_matched));
    let stored = match (history, best) {
        (Some(history), Some(best)) => timeline_backups(history, best, warnings)?,
        (Some(history), None) => selected_backups(options, history, &mut sources, warnings)?,
        (None, _) => Vec::new(),
    };
    let has_intact_survivor = sources.iter().any(|source| source.trust == Trust::Read);
    sources.extend(stored);
    if options.backup().is_none() && !has_intact_survivor {
        sources.extend(newest_readable(files, &options.temp_dir).await);
    }
    warnings.extend(unreadable.iter().map(Unreadable::to_string));
    Ok(Comparison::of(sources, unreadable.clone()))
}

/// Warns of the survivors that are not used. Returns the objection of one that the chosen backup contradicts, or
/// whose v2 keys it lacks.
fn describe_unused(
    survivors: Vec<Survivor>,
    is_survivor_chosen: bool,
    warnings: &mut Vec<String>,
) -> Option<RecoveryError> {
    let mut objection = None;
    for Survivor { name, facts, examined, .. } in survivors {
        let Some(other) = examined else { continue };
        warnings.extend(other.exported.damage.iter().map(|damage| format!("{name}: {damage}")));
        let advice = format!("To use {name} anyway, add --no-store.");
        warnings.extend(other.objection.iter().map(|found| format!("{found}. {advice}")));
        if !is_survivor_chosen {
            objection = objection.or(other.objection);
            let n_keys = other.exported.n_v2_keys;
            // Quorate's backups contain them.
            if n_keys > 0 && facts.server == ServerKind::Etcd {
                let what = format!("only {name} has the {n_keys} keys of the v2 API");
                let refusal = format!("{what}, but the store has better v3 data");
                objection = objection.or(Some(RecoveryError::refused(refusal, use_the_store())));
                warnings.push(what);
            }
        }
    }
    objection
}

/// Only the log records the cluster's ID. If that is lost, the member IDs identify the cluster.
fn identify_cluster(survivors: &mut [Survivor], history: Option<History<'_>>) -> Result<()> {
    let known = survivors.iter().map(|survivor| survivor.facts.cluster_id.clone());
    let known: Vec<_> = known.filter(|id| !id.is_empty()).collect();
    if let Some(other) = known.iter().find(|id| **id != known[0]) {
        return Err(RecoveryError::refused(
            format!("the data directories belong to two clusters, {} and {other}", known[0]),
            "Specify data directories of a single cluster.",
        ));
    }
    for Survivor { facts, .. } in
        survivors.iter_mut().filter(|each| each.facts.cluster_id.is_empty())
    {
        let ids: Vec<_> = facts.members.iter().map(|member| &member.id).collect();
        let mut backups = history.iter().flat_map(|history| history.catalogue.of_timeline(None));
        let backup = backups.find(|backup| backup.members.iter().any(|old| ids.contains(&&old.id)));
        let stored = backup.map(|backup| cluster_of(&backup.cluster_id));
        facts.cluster_id =
            known.first().map(String::as_str).or(stored).unwrap_or(IMPORTED).to_owned();
    }
    Ok(())
}

/// Exports the survivors in the order of their logs, until one is intact. Those that cannot be
/// exported become unreadable.
async fn examine_best(
    tail: Tail,
    Candidates { survivors, unreadable, wals, .. }: &mut Candidates,
    corrupt: &[MemberId],
    history: Option<History<'_>>,
    scratch: &Path,
) -> Result<()> {
    survivors.sort_by_key(|each| Reverse((each.facts.log_end(), each.facts.lost.is_none())));
    let mut found_intact = false;
    for mut survivor in std::mem::take(survivors) {
        // Logs of different timelines cannot be compared, so each survivor's must be known.
        let timelines =
            history.map(|history| history.catalogue.timelines_of(&survivor.facts.cluster_id));
        if !found_intact || timelines.is_some_and(|timelines| timelines.len() > 1) {
            survivor.examined = match Box::pin(survivor.examine(tail, history, scratch)).await {
                Err(RecoveryError::Backup(BackupError::Integrity { what, .. })) => {
                    let wal = Wal::of(&survivor);
                    let position = if wal.is_some() { 0 } else { unreadable.len() };
                    wals.extend(wal);
                    unreadable.insert(position, Unreadable { path: survivor.path, reason: what });
                    continue;
                }
                examined => Some(examined?),
            };
        }
        found_intact |= matches!(survivor.source(corrupt).trust, Trust::Read | Trust::Cut);
        survivors.push(survivor);
    }
    Ok(())
}

fn reject_mixed_timelines(survivors: &[Survivor]) -> Result<()> {
    let known =
        survivors.iter().filter_map(Survivor::timeline).filter(|(_, is_matched)| *is_matched);
    let names = Vec::from_iter(known.map(|(name, _)| selector(name)).collect::<BTreeSet<_>>());
    if names.len() > 1 {
        return Err(RecoveryError::refused(
            format!("the survivors belong to different timelines: {}", names.join(" and ")),
            "Name one survivor at a time with --dry-run to see its timeline. Then name only those of \
             the timeline that you want.",
        ));
    }
    Ok(())
}

/// The backups of a survivor's timeline. Revisions of other timelines cannot be compared with its own.
fn timeline_backups(
    history: History<'_>,
    survivor: &Survivor,
    warnings: &mut Vec<String>,
) -> Result<Vec<RecoverySource>> {
    let source = &survivor.source(&[]);
    let n_timelines = history.catalogue.timelines_of(&source.cluster_id).len();
    if n_timelines == 0 {
        history.reject_replaced(source, history.catalogue.successors(&source.cluster_id))?;
    }
    let Some((timeline, is_matched)) = survivor.timeline() else {
        warnings.push(match n_timelines {
            0 => "the store has no backup of this cluster. If it should have one, check the store's address.".into(),
            _ => "no backup is compared: the survivor's data contradicts all of the store's timelines".into(),
        });
        return Ok(Vec::new());
    };
    history.reject_replaced(source, &history.catalogue.notes(timeline).successors)?;
    let name = selector(timeline);
    if !is_matched {
        history.reject_unknown_timeline(stored_revision(history.catalogue, timeline), source)?;
        warnings.push(format!("the survivor's timeline is not known. It is compared with {name}."));
    } else if n_timelines > 1 {
        warnings.push(format!(
            "the survivor belongs to timeline {name}. What was written in the others stays in the \
             store, and `list` shows them."
        ));
    }
    Ok(in_store(history.catalogue, timeline))
}

/// The backups of the timeline that the flags select. Survivors of other clusters are dropped.
fn selected_backups(
    options: &Options,
    History { catalogue, .. }: History<'_>,
    survivors: &mut Vec<RecoverySource>,
    warnings: &mut Vec<String>,
) -> Result<Vec<RecoverySource>> {
    if catalogue.backups.is_empty() && options.backup().is_none() {
        return Ok(Vec::new());
    }
    // In a shared store, `latest` means the survivors' cluster.
    let scope = options.cluster_id.as_ref().or(survivors.first().map(|source| &source.cluster_id));
    let selected = options.backup().unwrap_or(&BackupSelector::Latest);
    let backup = find_backup(catalogue, scope.map(String::as_str), selected)?;
    let cluster_id = cluster_of(&backup.cluster_id);
    survivors.retain(|source| source.cluster_id == cluster_id);
    if catalogue.timelines_of(cluster_id).len() > 1 {
        let name = selector(&backup.cluster_id);
        warnings.push(format!("this is timeline {name} of several, which `list` shows"));
    }
    let mut sources = in_store(catalogue, &backup.cluster_id);
    // Other imported files may come from other clusters, so their revisions are not comparable.
    if backup.import.is_some() {
        sources.retain(|source| source.origin == Origin::Backup { id: backup.id.to_string() });
    }
    Ok(sources)
}

fn select<'a>(
    options: &Options,
    compared: &'a Comparison,
    pick: usize,
) -> Result<&'a RecoverySource> {
    let mut sources = compared.sources.iter();
    let found = match options.backup() {
        _ if options.with_wal() => sources.find(|source| source.base.is_some()),
        // The sources are ranked, so `latest` is the first one that is not a survivor.
        Some(BackupSelector::Latest) => sources.find(|source| source.log_end.is_none()),
        Some(BackupSelector::Id(id)) => {
            sources.find(|source| source.origin == Origin::Backup { id: id.to_string() })
        }
        None if options.without_wal() => {
            sources.find(|source| source.trust == Trust::Mismatched).or(compared.sources.first())
        }
        None => sources.nth(pick),
    };
    Ok(found.ok_or_else(|| match &compared.unreadable[..] {
        [] => {
            let error = BackupError::NotFound {
                what: "there is no usable backup or data directory".into(),
            };
            // Only a run that names a backup is certain to have a store to list.
            if options.backup().is_some() { error } else { error.with_hint(Tip::FindSurvivor) }
        }
        [first, ..] => {
            BackupError::Integrity { what: first.to_string(), hint: Tip::OtherSource.into() }
        }
    })?)
}

async fn newest_readable(files: &[PathBuf], temp_dir: &Path) -> Option<RecoverySource> {
    for path in files {
        match file_source(path, temp_dir).await {
            Ok(source) => return Some(source),
            Err(error) => tracing::warn!(%error, "skipping {}", path.display()),
        }
    }
    None
}

async fn file_source(path: &Path, temp_dir: &Path) -> Result<RecoverySource> {
    let spool = Spool::open(temp_dir)?;
    let manifest = Box::pin(ExternalSnapshot::open(path, spool.path(), None)).await?.manifest;
    let source = RecoverySource::of_manifest(&manifest);
    let origin = Origin::File { path: absolute(path)?, manifest: Box::new(manifest) };
    Ok(RecoverySource { origin, ..source })
}

/// What the plan needs to know of a backup or a file.
pub fn inventory_of(origin: &Origin, catalogue: Option<&Catalogue>) -> Result<Inventory> {
    let find = |id: &str, catalogue| -> Result<_> {
        Ok(find_backup(catalogue, None, &BackupSelector::Id(id.parse()?))?)
    };
    let (manifest, recorded) = match (origin, catalogue) {
        (Origin::File { manifest, .. }, _) => ((**manifest).clone(), None),
        (Origin::Backup { id }, Some(catalogue)) => (find(id, catalogue)?, None),
        (Origin::Recorded { id, revision }, Some(catalogue)) => {
            let manifest = find(id, catalogue)?;
            let until = recorded_at(catalogue, &manifest.cluster_id, *revision);
            let until = until.unwrap_or(manifest.started_at);
            (manifest, Some(RecordedFacts { revision: *revision, until }))
        }
        _ => return Err(RecoveryError::no_store()),
    };
    let mut facts = BackupFacts { manifest, recorded, age_seconds: 0 };
    facts.age_seconds = Timestamp::now().duration_since(facts.as_of()).as_secs().max(0);
    Ok(Inventory::Backup(Box::new(facts)))
}
