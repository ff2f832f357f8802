//! Lists every candidate with its condition, and takes the one that the flags name, that the operator
//! picks, or that loses least.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use super::examine::{Examined, Survivor};
use super::history::History;
use super::ranking::{Comparison, Unreadable};
use super::source::{Origin, Source, Trust, in_store, recorded_at, stored_revision};
use crate::backup::import::ExternalSnapshot;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::error::{AgentError, Result};
use crate::format::import_facts::IMPORTED;
use crate::format::timeline_name::{cluster_of, selector};
use crate::recover::inventory::{BackupFacts, Inventory, RecordedFacts};
use crate::recover::options::{Options, absolute};
use crate::resolve::find_backup;
use crate::system::spool::Spool;

/// What the hosts have.
#[derive(Default)]
pub struct Candidates {
    pub survivors: Vec<Survivor>,
    pub unreadable: Vec<Unreadable>,
    /// The installation's own snapshot files, newest first.
    pub files: Vec<PathBuf>,
}

pub struct Choice {
    pub source: Source,
    pub inventory: Inventory,
    /// The chosen survivor's export.
    pub examined: Option<Examined>,
    /// `None` for a file, because nothing proves that it is of the same cluster as any other source.
    pub compared: Option<Comparison>,
    pub warnings: Vec<String>,
    /// Why only a person can choose between a survivor and the store.
    pub objection: Option<AgentError>,
}

/// `pick` is asked if the flags name no source. It returns an index into the comparison.
pub async fn choose(
    options: &Options,
    mut candidates: Candidates,
    (history, scratch): (Option<History<'_>>, &Path),
    pick: impl FnOnce(&Comparison) -> Result<usize>,
) -> Result<Choice> {
    if let Some(path) = &options.from_file {
        let source = file_source(path).await?;
        let inventory = inventory_of(&source.origin, None)?;
        let (examined, compared, objection) = (None, None, None);
        return Ok(Choice {
            source,
            inventory,
            examined,
            compared,
            warnings: Vec::new(),
            objection,
        });
    }
    identify_cluster(&mut candidates.survivors, history)?;
    let mut examined = examine_best(options, &mut candidates, history, scratch).await?;
    let Candidates { survivors, unreadable, files } = candidates;
    let mut sources: Vec<_> =
        survivors.iter().map(|survivor| rate(survivor, &survivors, &examined)).collect();
    let mut warnings = Vec::new();
    if let Some(history) = history {
        let stored = match best(&sources, &examined) {
            Some((source, best)) => of_timeline(history, source, best, &mut warnings)?,
            None => as_selected(options, history.catalogue, &mut sources, &mut warnings)?,
        };
        sources.extend(stored);
    }
    if options.from_backup.is_none() && sources.iter().all(|source| source.trust != Trust::Read) {
        sources.extend(newest_readable(&files).await);
    }
    let compared = Comparison::of(sources, unreadable);
    let source = select(options, &compared, pick)?.clone();

    let is_chosen = |name: &String| source.log_end.is_some() && *name == source.member;
    let survivor = survivors.into_iter().find(|survivor| is_chosen(&survivor.name));
    let inventory = match survivor {
        Some(survivor) => Inventory::Survivor(Box::new(survivor.facts)),
        None => inventory_of(&source.origin, history.map(|history| history.catalogue))?,
    };
    let own = examined.extract_if(.., |(name, _)| is_chosen(name)).next().map(|(_, own)| own);
    let mut objection = None;
    for (name, Examined { exported, objection: found, .. }) in examined {
        warnings.extend(exported.damage.iter().map(|damage| format!("{name}: {damage}")));
        warnings.extend(
            found.iter().map(|found| format!("{found}. To use {name} anyway, add --no-store.")),
        );
        if source.log_end.is_none() {
            let n_keys = Some(exported.n_v2_keys).filter(|n_keys| *n_keys > 0);
            warnings.extend(n_keys.map(|n| format!("only {name} has the {n} keys of the v2 API")));
            objection = objection.or(found);
        }
    }
    let unusable = compared.unreadable.iter();
    warnings.extend(
        unusable.map(|data| format!("{} cannot be used: {}", data.path.display(), data.reason)),
    );
    Ok(Choice { source, inventory, examined: own, compared: Some(compared), warnings, objection })
}

/// Only the log records the cluster's ID. If that is lost, the member IDs identify the cluster.
fn identify_cluster(survivors: &mut [Survivor], history: Option<History<'_>>) -> Result<()> {
    let known = survivors.iter().map(|survivor| survivor.facts.cluster_id.clone());
    let known: Vec<_> = known.filter(|id| !id.is_empty()).collect();
    if let Some(other) = known.iter().find(|id| **id != known[0]) {
        return Err(AgentError::refused(
            format!("the data directories belong to two clusters, {} and {other}", known[0]),
            "Specify data directories of a single cluster.",
        ));
    }
    for Survivor { facts, .. } in survivors.iter_mut().filter(|own| own.facts.cluster_id.is_empty())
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
    options: &Options,
    candidates: &mut Candidates,
    history: Option<History<'_>>,
    scratch: &Path,
) -> Result<Vec<(String, Examined)>> {
    let mut examined = Vec::new();
    let Candidates { survivors, unreadable, .. } = candidates;
    let Some(first) = survivors.first().filter(|_| options.from_backup.is_none()) else {
        return Ok(examined);
    };
    // Logs of different timelines cannot be compared, so each survivor's timeline must be known.
    let timelines = history.map(|history| history.catalogue.timelines_of(&first.facts.cluster_id));
    let needs_all = timelines.is_some_and(|timelines| timelines.len() > 1);
    survivors
        .sort_by_key(|survivor| Reverse((survivor.facts.log_end(), survivor.facts.lost.is_none())));
    let mut index = 0;
    while let Some(survivor) = survivors.get(index) {
        match Box::pin(survivor.examine(options.tail, history, scratch)).await {
            Ok(found) => examined.push((survivor.name.clone(), found)),
            Err(AgentError::Integrity { what, .. }) => {
                unreadable.push(Unreadable { path: survivors.remove(index).path, reason: what });
                continue;
            }
            Err(error) => return Err(error),
        }
        if !needs_all
            && matches!(rate(survivor, survivors, &examined).trust, Trust::Read | Trust::Cut)
        {
            break;
        }
        index += 1;
    }
    let timelines = examined.iter().filter_map(|(_, found)| found.timeline.as_ref());
    let names: BTreeSet<_> =
        timelines.filter(|found| found.1).map(|found| selector(&found.0)).collect();
    if names.len() > 1 {
        return Err(AgentError::refused(
            format!(
                "the survivors belong to different timelines: {}",
                Vec::from_iter(names).join(" and ")
            ),
            "Name one survivor at a time with --dry-run to see its timeline. Then name only those of \
             the timeline that you want.",
        ));
    }
    Ok(examined)
}

/// Any survivor may have the CORRUPT alarm that names another.
fn rate(survivor: &Survivor, all: &[Survivor], examined: &[(String, Examined)]) -> Source {
    let found = examined.iter().find(|(name, _)| *name == survivor.name);
    let source = survivor.source(found.map(|(_, found)| found));
    match all.iter().any(|other| other.facts.corrupt_members.contains(&survivor.facts.member_id)) {
        true => Source { trust: Trust::Contradicted, ..source },
        false => source,
    }
}

/// The examined survivor whose timeline is best known.
fn best<'a>(
    sources: &'a [Source],
    examined: &'a [(String, Examined)],
) -> Option<(&'a Source, &'a Examined)> {
    let (name, found) = examined
        .iter()
        .rev()
        .max_by_key(|(_, found)| found.timeline.as_ref().map(|known| known.1))?;
    Some((sources.iter().find(|source| source.member == *name)?, found))
}

/// The backups of a survivor's timeline. Revisions of other timelines cannot be compared with its own.
fn of_timeline(
    history: History<'_>,
    survivor: &Source,
    examined: &Examined,
    warnings: &mut Vec<String>,
) -> Result<Vec<Source>> {
    let n_timelines = history.catalogue.timelines_of(&survivor.cluster_id).len();
    let Some((timeline, is_matched)) = &examined.timeline else {
        warnings.push(match n_timelines {
            0 => "the store has no backup of this cluster. If it should have one, check --store.".into(),
            _ => "no backup is compared: the survivor's data contradicts all of the store's timelines".into(),
        });
        return Ok(Vec::new());
    };
    history.reject_replaced(timeline, survivor)?;
    let name = selector(timeline);
    if !is_matched {
        history.reject_guess(stored_revision(history.catalogue, timeline), survivor)?;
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
fn as_selected(
    options: &Options,
    catalogue: &Catalogue,
    survivors: &mut Vec<Source>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Source>> {
    if catalogue.backups.is_empty() && options.from_backup.is_none() {
        return Ok(Vec::new());
    }
    // In a shared store, `latest` means the survivors' cluster.
    let scope = options.cluster_id.as_ref().or(survivors.first().map(|source| &source.cluster_id));
    let selected = options.from_backup.as_ref().unwrap_or(&BackupSelector::Latest);
    let backup = find_backup(catalogue, scope.map(String::as_str), selected)?;
    let cluster_id = cluster_of(&backup.cluster_id);
    survivors.retain(|source| source.cluster_id == cluster_id);
    if catalogue.timelines_of(cluster_id).len() > 1 {
        let name = selector(&backup.cluster_id);
        warnings.push(format!("this is timeline {name} of several, which `list` shows"));
    }
    let loss =
        catalogue.key_loss(&backup.cluster_id).filter(|loss| !loss.pinned.contains(&backup.id));
    warnings.extend(loss.map(|loss| format!("{loss}. {}", loss.hint())));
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
    pick: impl FnOnce(&Comparison) -> Result<usize>,
) -> Result<&'a Source> {
    let mut sources = compared.sources.iter();
    let found = match &options.from_backup {
        // The sources are ranked, so `latest` is the first one that is not a survivor.
        Some(BackupSelector::Latest) => sources.find(|source| source.log_end.is_none()),
        Some(BackupSelector::Id(id)) => {
            sources.find(|source| source.origin == Origin::Backup { id: id.to_string() })
        }
        None if compared.sources.len() > 1 => sources.nth(pick(compared)?),
        None => sources.next(),
    };
    found.ok_or_else(|| match &compared.unreadable[..] {
        [] => AgentError::NotFound { what: "there is no usable backup or data directory".into() },
        [Unreadable { path, reason }, ..] => AgentError::Integrity {
            what: format!("nothing can be recovered from {}: {reason}", path.display()),
            hint: "Name another survivor, or pass --store or --from-file.".into(),
        },
    })
}

async fn newest_readable(files: &[PathBuf]) -> Option<Source> {
    for path in files {
        match file_source(path).await {
            Ok(source) => return Some(source),
            Err(error) => tracing::warn!(%error, "skipping {}", path.display()),
        }
    }
    None
}

async fn file_source(path: &Path) -> Result<Source> {
    let spool = Spool::open(&std::env::temp_dir())?;
    let manifest = Box::pin(ExternalSnapshot::open(path, spool.path(), None)).await?.manifest;
    let source = Source::of_manifest(&manifest);
    Ok(Source {
        origin: Origin::File { path: absolute(path)?, manifest: Box::new(manifest) },
        ..source
    })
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
        _ => return Err(AgentError::configuration("no store was specified", "Pass --store.")),
    };
    let mut facts = BackupFacts { manifest, recorded, age_seconds: 0 };
    facts.age_seconds = Timestamp::now().duration_since(facts.as_of()).as_secs().max(0);
    Ok(Inventory::Backup(Box::new(facts)))
}
