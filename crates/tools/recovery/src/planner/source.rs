//! Turns a time or a rollback's `latest` into a backup, and has the source chosen.

use std::path::Path;

use jiff::Timestamp;
use quorate_backup::catalogue::succession::{lineage, relatives};
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::{Purpose, Request, Target, materialize, resolve, select_timeline};
use quorate_backup::system::spool::Spool;

use super::context::Planner;
use crate::error::RecoveryError;
use crate::inventory::{Inventory, RecordedFacts, SurvivorFacts};
use crate::options::{Options, Wanted};
use crate::question::{Planning, Question, Stop, ask};
use crate::request::Rollback;
use crate::sources::{Candidates, Choice, History, Origin, choose};

/// The valid backups that a person may choose from, newest first: those of the cluster and its
/// relatives or, if there are none, all of them.
pub fn backups<'a>(catalogue: &'a Catalogue, cluster_id: Option<&str>) -> Vec<&'a Manifest> {
    let related = cluster_id.map(|id| relatives(catalogue, cluster_of(id))).unwrap_or_default();
    let is_related = |backup: &&Manifest| related.contains(cluster_of(&backup.cluster_id));
    let mut all = Vec::from_iter(catalogue.valid_backups(None));
    if all.iter().any(is_related) {
        all.retain(|backup| is_related(backup) || is_imported(&backup.cluster_id));
    }
    all.sort_by_key(|backup| std::cmp::Reverse(backup.started_at));
    all
}

/// `None` unless the options ask for one. `present` is a member's data, and `id` the recovery's ID.
pub fn plan_rollback(
    options: &Options,
    present: Option<&SurvivorFacts>,
    directory: &Path,
    id: &str,
) -> Planning<Option<Rollback>> {
    if !options.is_rollback() {
        return Ok(None);
    }
    let Some(present) = present.filter(|facts| !facts.cluster_id.is_empty()) else {
        return Err(Stop::from(RecoveryError::refused(
            "cannot roll back: the member has no readable data",
            "If the cluster is lost, run `recover` without flags. Otherwise use a healthy member.",
        )));
    };
    if !options.names_backup() {
        let error = RecoveryError::configuration(
            "a rollback needs a state to return to",
            "Pass --roll-back with --time, --from-backup or --from-file.",
        );
        let cluster_id = Some(present.cluster_id.clone());
        return Err(ask(Question::Source { cluster_id, has_survivor: false }, error));
    }
    Ok(Some(Rollback::plan(options, present, directory, id)?))
}

/// The question for a person when no source can be chosen among these.
pub fn which_source(found: &Candidates, rollback: Option<&Rollback>) -> Question {
    let has_survivor = rollback.is_none() && !found.survivors.is_empty();
    Question::Source { cluster_id: own_cluster(found, rollback), has_survivor }
}

/// The ID of the members' cluster.
fn own_cluster(found: &Candidates, rollback: Option<&Rollback>) -> Option<String> {
    let own = found.survivors.first().map(|own| &own.facts.cluster_id).filter(|id| !id.is_empty());
    rollback.map(|rollback| &rollback.cluster_id).or(own).cloned()
}

pub async fn select(
    planner: &Planner<'_>,
    found: Candidates,
    history: Option<History<'_>>,
    rollback: Option<&Rollback>,
) -> Planning<Choice> {
    let (options, question) = (planner.options, which_source(&found, rollback));
    let is_earlier_state =
        options.time().is_some() || (options.is_rollback() && options.backup().is_some());
    let own = own_cluster(&found, rollback);
    // The present data is no candidate for a rollback.
    let found = if rollback.is_some() { Candidates::default() } else { found };
    let choice = match history {
        Some(history) if is_earlier_state => {
            Box::pin(earlier_state(planner, found, history, own)).await
        }
        _ => Box::pin(choose(options, found, (history, planner.scratch_dir()), 0))
            .await
            .map_err(Stop::from),
    };
    let choice = choice.map_err(|stop| stop.or_ask(question))?;
    check_key_of(&choice, history)?;
    Ok(choice)
}

/// Fails if the chosen source is a backup that cannot be decrypted.
pub fn check_key_of(choice: &Choice, history: Option<History<'_>>) -> Planning<()> {
    match (&choice.inventory, history) {
        (Inventory::Backup(backup), Some(history)) => check_key(&backup.manifest, history),
        _ => Ok(()),
    }
}

/// `own` is the ID of the members' cluster.
async fn earlier_state(
    planner: &Planner<'_>,
    found: Candidates,
    history: History<'_>,
    own: Option<String>,
) -> Planning<Choice> {
    let (options, History { store, catalogue, keys }) = (planner.options, history);
    let named = options.backup().cloned().map_or(Target::LatestRecorded, Target::from);
    let target = &options.time().map_or(named, Target::Time);
    let named = options.cluster_id.as_deref();
    let scope = match (target, named.or(own.as_deref())) {
        (Target::Backup(_), _) => named.map(str::to_owned),
        (Target::Time(time), None) => {
            Some(cluster_at(catalogue, cluster_of(select_timeline(catalogue, None)?), *time))
        }
        (Target::Time(time), Some(id)) => Some(cluster_at(catalogue, id, *time)),
        (_, id) => id.map(str::to_owned),
    };
    let scope = scope.as_deref();
    let mut base = resolve(catalogue, scope, target)?.base;
    let mut replayed = None;
    // Only the deltas themselves show which revision was current at a time.
    if options.time().is_some() {
        check_key(&base, history)?;
        let spool = Spool::open(planner.scratch_dir())?;
        let request =
            Request { store, keys, scope, target, directory: spool.path(), may_mark: false };
        base = replayed.insert(materialize(&request, catalogue, Purpose::Read).await?).base.clone();
    }
    let selected = options.backup().cloned();
    let source = Wanted::Backup(selected.unwrap_or_else(|| BackupSelector::Id(base.id.clone())));
    let cluster_id = Some(selector(&base.cluster_id));
    let options = Options { source, cluster_id, ..options.clone() };
    let mut choice = choose(&options, found, (Some(history), planner.scratch_dir()), 0).await?;
    if let (Some(state), Inventory::Backup(backup)) = (replayed, &mut choice.inventory) {
        let (source, revision) = (&mut choice.source, state.content.revision);
        if revision > base.snapshot.revision {
            backup.recorded = Some(RecordedFacts { revision, until: state.as_of });
            source.origin = Origin::Recorded { id: base.id.to_string(), revision };
            (source.revision, source.revision_max) = (revision, revision);
            (source.as_of, source.n_keys) = (Some(state.as_of), Some(state.content.total_keys));
        }
        choice.warnings.extend(state.render_warnings(&options.place));
    }
    let of = cluster_of(&base.cluster_id);
    if own.is_some_and(|own| !is_imported(of) && !lineage(catalogue, &own).contains(of)) {
        choice.warnings.push(format!("this backup is of another cluster, {of}"));
    }
    Ok(choice)
}

/// The ID that the cluster had at `time`. Every recovery and rollback changes it. A timeline's name is kept.
fn cluster_at(catalogue: &Catalogue, cluster_id: &str, time: Timestamp) -> String {
    if cluster_of(cluster_id) != cluster_id {
        return cluster_id.to_owned();
    }
    let related = lineage(catalogue, cluster_id);
    let began = related.iter().filter_map(|id| Some((catalogue.cluster_origin(id)?.began_at, id)));
    began.filter(|(at, _)| *at <= time).max().map_or(cluster_id, |(_, id)| id).to_owned()
}

fn check_key(backup: &Manifest, history: History<'_>) -> Planning<()> {
    if backup.snapshot.recipients().is_none() || history.keys.decrypts() {
        return Ok(());
    }
    let hint = "Set --identity-file to the file with its private key, as written by `age-keygen`.";
    let error = RecoveryError::refused(format!("backup {} is encrypted", backup.id), hint);
    Err(ask(Question::Identity, error))
}
