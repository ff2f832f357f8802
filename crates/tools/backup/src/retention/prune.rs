//! Plans and executes the deletion of expired backups and of leftovers from interrupted runs.
//!
//! A timeline is one unbroken history of a cluster, and a series is the timelines that share retention. A base is the
//! full backup that deltas are applied to. A window is a range of revisions that can be restored.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use jiff::{SignedDuration, Timestamp};

use crate::catalogue::notes::Failure;
use crate::catalogue::succession::{live_clusters, retired_by};
use crate::catalogue::{Catalogue, UNFINISHED_AGE};
use crate::error::{BackupError, Result};
use crate::format::delta::DeltaName;
use crate::format::manifest::Manifest;
use crate::format::pin::Pin;
use crate::format::timeline_name::{cluster_of, number, selector};
use crate::policy::{
    Decision, Reason, RetentionCandidate, RetentionPolicy, plan_retention, retention_reference,
};
use crate::resolve::{Target, resolve, windows};
use crate::store::{ReadAhead, SnapshotStore, delete_all};

/// What a prune will do.
#[derive(Clone, Debug, serde::Serialize)]
pub struct PrunePlan {
    /// A verdict on every backup, newest first within each cluster.
    pub decisions: Vec<Decision>,
    /// Objects of interrupted runs to delete.
    pub abandoned: Vec<String>,
    /// Expired deltas.
    pub deltas: Vec<String>,
    #[serde(skip)]
    unfinished_before: Timestamp,
}

impl PrunePlan {
    /// Adds the plan for other clusters of the same store.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.decisions.extend(other.decisions);
        self.abandoned.extend(other.abandoned);
        self.deltas.extend(other.deltas);
        self
    }
}

/// An expired backup that Object Lock still protects.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Locked {
    pub id: String,
    /// When the lock expires.
    pub until: Timestamp,
}

/// What a prune did.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Pruned {
    /// Backups deleted.
    pub n_backups: usize,
    /// Objects and uploads of interrupted runs removed.
    pub n_abandoned: usize,
    /// Backups that are locked in the store: a later prune deletes them.
    pub locked: Vec<Locked>,
}

/// Plans a prune of the selected clusters. Nothing is deleted.
pub fn plan_prune(
    catalogue: &Catalogue,
    policy: &RetentionPolicy,
    now: Timestamp,
    is_selected: impl Fn(&str) -> bool,
) -> Result<PrunePlan> {
    let timelines: Vec<_> =
        catalogue.timelines().filter(|timeline| is_selected(timeline)).collect();
    let series = Series::of(catalogue, &is_selected);
    let history: Vec<_> =
        timelines.iter().flat_map(|timeline| retention_candidates(&series, timeline)).collect();
    let (mut decisions, mut deltas) = (plan_retention(policy, &history, now)?, Vec::new());
    // Backups to keep whatever the keep rules say, each as its ID and the reason.
    let mut needed = Vec::new();
    for backup in &catalogue.backups {
        let reasons = catalogue.pins(&backup.id).filter_map(|pin| match pin {
            Pin::Manual => Some(Reason::Pinned),
            Pin::KeyLoss => Some(Reason::KeyLoss),
            Pin::Deltas(_) => None,
        });
        needed.extend(reasons.map(|reason| (backup.id.to_string(), reason)));
    }
    for timeline in timelines {
        let Some(age) = policy.keep_deltas else { break };
        let reference = reference_time(&series, timeline, age, now);
        let cutoff = reference.checked_sub(age).unwrap_or(Timestamp::MIN);
        let mut delta_plan = plan_deltas(catalogue, timeline, cutoff, policy.keep_before);
        // After a gap between backups, `reference` stays in the past until enough backups follow the gap. Keep the
        // backups after it, or it would never advance, and the old deltas would never expire.
        if reference < now && catalogue.deltas().any(|delta| now.duration_since(delta.until) > age)
        {
            let backups = catalogue.valid_backups(Some(timeline));
            let later = backups.filter(|backup| backup.started_at > reference);
            delta_plan.bases.extend(later.map(|backup| backup.id.to_string()));
        }
        needed.extend(delta_plan.bases.into_iter().map(|id| (id, Reason::Recorded)));
        deltas.extend(delta_plan.expired);
    }
    for (id, reason) in needed {
        let Some(decision) = decisions.iter_mut().find(|decision| decision.id == id) else {
            continue;
        };
        if !decision.keep {
            (decision.keep, decision.reasons) = (true, vec![reason]);
        } else if reason != Reason::Recorded {
            decision.reasons.push(reason);
        }
    }
    let abandoned = catalogue.abandoned(now).map(|object| object.name.clone());
    let is_in_scope = |name: &String| is_selected(name.split('/').next().unwrap_or_default());
    Ok(PrunePlan {
        decisions,
        abandoned: abandoned.filter(is_in_scope).collect(),
        deltas,
        unfinished_before: now - UNFINISHED_AGE,
    })
}

/// Which timelines share the keep rules: those of a cluster between two breaks, and those of the clusters that it has
/// retired.
struct Series<'a> {
    catalogue: &'a Catalogue,
    /// The series that each retired cluster has joined, by its ID.
    retired: BTreeMap<&'a str, &'a str>,
}

impl<'a> Series<'a> {
    fn of(catalogue: &'a Catalogue, is_selected: impl Fn(&str) -> bool) -> Self {
        let mut retired = BTreeMap::new();
        for new in live_clusters(catalogue) {
            // They join its first series, so that the backups after a later wipe cannot push them out.
            let first = catalogue.timelines_of(cluster_of(new)).into_iter().next();
            if let Some(first) = first.filter(|first| is_selected(first)) {
                retired.extend(
                    retired_by(catalogue, new)
                        .into_iter()
                        .map(|old| (old, catalogue.series(first))),
                );
            }
        }
        Self { catalogue, retired }
    }

    fn name<'b>(&'b self, timeline: &'b str) -> &'b str {
        self.retired
            .get(cluster_of(timeline))
            .copied()
            .unwrap_or_else(|| self.catalogue.series(timeline))
    }
}

/// Selects what an agent prunes: the cluster of its timeline `own`, and the clusters that this has retired. Any other
/// has a separate agent and separate retention rules.
pub fn own_clusters<'a>(catalogue: &'a Catalogue, own: &'a str) -> impl Fn(&str) -> bool + 'a {
    let retired = retired_by(catalogue, own);
    move |timeline| {
        cluster_of(timeline) == cluster_of(own) || retired.contains(&cluster_of(timeline))
    }
}

/// A timeline's backups as retention sees them.
fn retention_candidates(all: &Series<'_>, timeline: &str) -> Vec<RetentionCandidate> {
    let (catalogue, series) = (all.catalogue, all.name(timeline));
    let is_later =
        |other: &str| catalogue.series(other) == series && number(other) > number(timeline);
    let is_retired = all.retired.contains_key(cluster_of(timeline));
    let latest = if is_retired || catalogue.timelines().any(is_later) {
        None
    } else {
        resolve(catalogue, Some(&selector(timeline)), &Target::LatestRecorded).ok()
    };
    let candidate = |backup: &Manifest| RetentionCandidate {
        id: backup.id.to_string(),
        cluster_id: timeline.to_owned(),
        series: series.to_owned(),
        taken_at: backup.started_at,
        is_valid_backup: catalogue.is_valid(backup),
        is_newest: latest.as_ref().is_some_and(|plan| plan.base.id == backup.id),
    };
    catalogue.of_timeline(Some(timeline)).map(candidate).collect()
}

/// The time from which `--keep-deltas` counts back: `now`, or the start of a recent gap that may be a clock jump.
fn reference_time(
    all: &Series<'_>,
    timeline: &str,
    age: SignedDuration,
    now: Timestamp,
) -> Timestamp {
    let (catalogue, series) = (all.catalogue, all.name(timeline));
    let backups = catalogue.backups.iter().rev().filter(|backup| catalogue.is_valid(backup));
    let backups = backups.filter(|backup| all.name(&backup.cluster_id) == series);
    retention_reference(backups.map(|backup| backup.started_at), now, age)
}

struct DeltaPlan {
    /// The backups that the remaining deltas are applied to.
    bases: Vec<String>,
    /// The object names of the deltas to delete.
    expired: Vec<String>,
}

/// Keeps what the resolver needs for any time from `cutoff` on, for the newest state, and for pins.
fn plan_deltas(
    catalogue: &Catalogue,
    timeline: &str,
    cutoff: Timestamp,
    keep_before: Option<Timestamp>,
) -> DeltaPlan {
    let scope = selector(timeline);
    let plan = |target| resolve(catalogue, Some(&scope), &target).ok();
    let cutoff_base = plan(Target::Time(cutoff)).map(|plan| plan.base.snapshot.revision);
    // The ranges whose deltas stay: `from` is the base's revision, and `to` the last revision. `until` is a time.
    let mut ranges = Vec::new();
    for window in windows(catalogue, timeline) {
        if window.has_deltas && window.until >= cutoff {
            let from = cutoff_base.filter(|at| (window.from..=window.to).contains(at));
            ranges.push((from.unwrap_or(window.from), window.to));
        }
    }
    // Deltas expire only when a newer backup reaches the cutoff and takes over as their base.
    let next_base =
        ranges.iter().find(|(from, _)| Some(*from) == cutoff_base).and_then(|(from, to)| {
            let revisions =
                catalogue.valid_backups(Some(timeline)).map(|backup| backup.snapshot.revision);
            revisions.filter(|at| at > from && at <= to).min()
        });
    let bases = ranges.iter().map(|(from, _)| *from).chain(next_base);
    let bases = bases.filter_map(|revision| plan(Target::Revision(revision)));
    let bases = bases.map(|plan| plan.base.id.to_string()).collect();
    // The remaining ranges add nothing to `bases`: theirs are kept anyway, as the newest state's base or by a pin.
    ranges.extend(plan(Target::LatestRecorded).map(|plan| (plan.base.snapshot.revision, i64::MAX)));
    ranges.extend(pinned_ranges(catalogue, timeline));
    let expired = catalogue
        .deltas_of(timeline)
        .filter(|delta| Some(delta.until) > keep_before)
        .filter(|delta| delta.until < cutoff && !is_in(delta, &ranges));
    DeltaPlan { bases, expired: expired.map(|delta| delta.object.clone()).collect() }
}

/// The revisions whose deltas are pinned. A key loss pins those up to the next backup.
fn pinned_ranges(catalogue: &Catalogue, timeline: &str) -> Vec<(i64, i64)> {
    let backups: Vec<_> = catalogue.valid_backups(Some(timeline)).collect();
    let mut ranges = Vec::new();
    for backup in &backups {
        let from = backup.snapshot.revision;
        let later = backups.iter().map(|backup| backup.snapshot.revision).filter(|at| *at > from);
        ranges.extend(catalogue.pins(&backup.id).filter_map(|pin| match pin {
            Pin::Manual => None,
            Pin::KeyLoss => Some((from, later.clone().min().unwrap_or(i64::MAX))),
            Pin::Deltas(to) => Some((from, to)),
        }));
    }
    ranges
}

fn is_in(delta: &DeltaName, ranges: &[(i64, i64)]) -> bool {
    ranges.iter().any(|(from, to)| delta.last > *from && delta.after < *to)
}

/// Executes a plan, and records in the store when pruning starts or stops failing, so that `check` can report it from any host.
pub async fn prune(
    plan: &PrunePlan,
    catalogue: &Catalogue,
    store: &dyn SnapshotStore,
) -> Result<Pruned> {
    let mut result = execute(plan, catalogue, store).await;
    // A recorded failure stays until the next prune, so an outage that has just ended must not leave one.
    if result.as_ref().is_err_and(BackupError::is_retryable) {
        if store.list().await.is_err() {
            return result;
        }
        result = execute(plan, catalogue, store).await;
    }
    let error = result.as_ref().err().map(BackupError::to_string);
    let clusters: BTreeSet<_> =
        plan.decisions.iter().map(|decision| decision.cluster_id.as_str()).collect();
    for cluster_id in clusters {
        catalogue.refresh_index(store, cluster_id).await;
        let mut notes = catalogue.fresh_notes(store, cluster_id).await;
        let stored_notes = notes.clone();
        // The timeline in which the last drill ran may just have lost its last backup.
        let drills = notes.proved.iter().chain(catalogue.last_drill(cluster_id));
        notes.proved = drills.max_by_key(|drill| drill.at).cloned();
        if catalogue.current_timeline(cluster_of(cluster_id)) == Some(cluster_id) {
            notes.remember_drills(catalogue.passed_drills(cluster_id));
        }
        let failure = stored_notes.pruning_fails.as_ref().or(catalogue.pruning_failure(cluster_id));
        let since = failure.map_or_else(Timestamp::now, |failure| failure.since);
        notes.pruning_fails = error.clone().map(|error| Failure { since, error });
        if notes != stored_notes
            && let Err(error) = notes.write(store, cluster_id).await
        {
            tracing::warn!(%error, "cannot record the pruning status in the store");
        }
    }
    result
}

async fn is_pinned(store: &dyn SnapshotStore, backup: &Manifest) -> Result<bool> {
    let pins = Pin::OF_BACKUP.map(|pin| pin.object(backup));
    let found = try_join_all(pins.iter().map(|pin| store.stat(pin))).await?;
    Ok(found.iter().any(Option::is_some))
}

/// Deletes the plan's deltas, except those that were pinned since the plan was made.
async fn delete_deltas(
    plan: &PrunePlan,
    catalogue: &Catalogue,
    store: &dyn SnapshotStore,
) -> Result<()> {
    if plan.deltas.is_empty() {
        return Ok(());
    }
    let mut catalogue = catalogue.clone();
    catalogue.add_pins(store.list().await?.iter().filter_map(|object| Pin::parse(&object.name)));
    let mut pinned = BTreeSet::new();
    for timeline in catalogue.timelines() {
        let ranges = pinned_ranges(&catalogue, timeline);
        let deltas = catalogue.deltas_of(timeline).filter(|delta| is_in(delta, &ranges));
        pinned.extend(deltas.map(|delta| &delta.object));
    }
    let expired = plan.deltas.iter().filter(|name| !pinned.contains(name));
    delete_all(store, expired.map(String::as_str).collect()).await
}

/// What became of an expired backup.
enum Outcome {
    Deleted,
    Pinned,
    Locked(Locked),
}

/// Deletes the manifest first, so that an interrupted prune never leaves a manifest without its snapshot.
async fn delete_backup(store: &dyn SnapshotStore, backup: &Manifest) -> Result<Outcome> {
    let manifest = backup.object();
    // Check the pins again, because the plan may be old: this agent may have been paused, or waiting at the
    // confirmation prompt. The manifest's lock expires last, because the manifest was written last.
    let (is_pinned, lock) = tokio::join!(is_pinned(store, backup), store.locked_until(&manifest));
    if is_pinned? {
        return Ok(Outcome::Pinned);
    }
    // In a versioned bucket, deleting a locked object would only hide it without freeing space.
    if let Some(until) = lock? {
        return Ok(Outcome::Locked(Locked { id: backup.id.to_string(), until }));
    }
    store.delete(&manifest).await?;
    store.delete(&backup.snapshot.object).await?;
    if backup.included.is_some() {
        store.delete(&crate::backup::included::object(backup)).await?;
    }
    tracing::info!(id = %backup.id, taken_at = %backup.started_at, "backup pruned");
    Ok(Outcome::Deleted)
}

/// Returns false if the object is locked.
async fn delete_abandoned(store: &dyn SnapshotStore, name: &str) -> Result<bool> {
    if store.locked_until(name).await?.is_some() {
        return Ok(false);
    }
    store.delete(name).await?;
    tracing::info!(%name, "snapshot of an interrupted run removed");
    Ok(true)
}

/// Each stage starts only after the previous one has succeeded, so a backup that could not be deleted keeps its deltas.
async fn execute(
    plan: &PrunePlan,
    catalogue: &Catalogue,
    store: &dyn SnapshotStore,
) -> Result<Pruned> {
    let mut pruned = Pruned::default();
    let expired = plan.decisions.iter().filter(|decision| !decision.keep).filter_map(|decision| {
        catalogue.backups.iter().find(|backup| backup.id.as_str() == decision.id)
    });
    let deletions = ReadAhead::new(expired, |_| 0, |backup| delete_backup(store, backup));
    for outcome in deletions.finish().await? {
        match outcome {
            Outcome::Deleted => pruned.n_backups += 1,
            Outcome::Pinned => {}
            Outcome::Locked(locked) => pruned.locked.push(locked),
        }
    }
    let deletions = ReadAhead::new(&plan.abandoned, |_| 0, |name| delete_abandoned(store, name));
    pruned.n_abandoned = deletions.finish().await?.into_iter().map(usize::from).sum();
    delete_deltas(plan, catalogue, store).await?;
    // Not every store can list unfinished uploads. Those need a bucket lifecycle rule.
    match store.sweep_unfinished(plan.unfinished_before).await {
        Ok(n_swept) => pruned.n_abandoned += n_swept,
        Err(error) => tracing::debug!(%error, "cannot clean up unfinished uploads"),
    }
    Ok(pruned)
}
