//! Collects the facts about one cluster's backups, and lists what is wrong with them.
//!
//! The recorder is the part of the agent that stores deltas. Its checkpoint, an object in the store, confirms up to which
//! revision and time the deltas are complete.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use quorate_advice::{Call, Hint};
use quorate_observe::agent_json::TwoClusters;

use super::agent::{ABSENCE_MAX, AgentState, CHECK_AGENT};
use super::offer::Offer;
use super::store_summary::{StoreSummary, failing_stores, newest_is_archived, store_summaries};
use crate::backup::v2_keys::require_accepted_in;
use crate::catalogue::notes::{Failure, Notes};
use crate::catalogue::pins::KeyLoss;
use crate::catalogue::replaced::replaced_clusters;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::error::{BackupError, Result, StoreCause};
use crate::format::checkpoint::Confirmed;
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::{cluster_of, selector};
use crate::policy::parse_duration;
use crate::resolve::{find_backup, restorable_revision, select_timeline};
use crate::store::SnapshotStore;

/// How far the recorder's checkpoint may lag, in addition to `--delta-every`. This allows for the 30 s between two
/// checkpoints, and for a takeover by another agent.
const RECORDING_SLACK: SignedDuration = SignedDuration::from_mins(2);

/// Without an agent, the schedule is unknown. This allows for a daily one.
const DEFAULT_MAX_AGE: SignedDuration = SignedDuration::from_hours(26);

#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub struct Limits {
    /// Maximum age of the newest backup, for example "90m" [default: from the agent's schedule, or else 26h]
    #[arg(long, env = "QUORATE_BACKUP_MAX_AGE", value_parser = parse_duration)]
    pub max_age: Option<SignedDuration>,
    /// Maximum age of the last successful restore drill [default: not checked]
    #[arg(long, env = "QUORATE_BACKUP_MAX_DRILL_AGE", value_parser = parse_duration)]
    pub max_drill_age: Option<SignedDuration>,
    /// Maximum age of the recorded changes [default: the agent's --delta-every plus 2m, if an agent has been recording]
    #[arg(long, env = "QUORATE_BACKUP_MAX_RECORDING_AGE", value_parser = parse_duration)]
    pub max_recording_age: Option<SignedDuration>,
    /// Do not check the recording, for example after replacing `run --delta-every` with `backup now`
    #[arg(long, conflicts_with = "max_recording_age")]
    pub ignore_recording: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    TwoClusters,
    Unreadable,
    /// There is no backup that is known to have been up to date.
    NoBackup,
    Stale,
    MissingChanges,
    Archived,
    MissingKey,
    KeyLoss,
    TooFewStores,
    RecordingStopped,
    NoRecentDrill,
    DrillFails,
    LacksV2Keys,
    PruningFails,
    Agent,
}

impl Cause {
    /// False if the agent does its work nevertheless. Such a problem must not hold up a rollout of the agents.
    pub fn affects_readiness(self) -> bool {
        !matches!(self, Self::Stale | Self::MissingKey | Self::DrillFails | Self::LacksV2Keys)
    }
}

#[derive(Debug)]
pub struct Health {
    /// The backup that `latest` selects.
    pub newest: Manifest,
    /// The start of the last backup that is known to have been up to date.
    pub taken_at: Option<Timestamp>,
    /// `--max-age`, or its default.
    pub max_age: SignedDuration,
    /// The store should have every change up to this position.
    pub recorded: Option<Confirmed>,
    pub key_loss: Option<KeyLoss>,
    pub two_clusters: Option<TwoClusters>,
    /// The store's notes on the timeline, such as the last passed drill and a pruning failure.
    pub notes: Notes,
    /// Empty unless there are several stores.
    pub stores: Vec<StoreSummary>,
    /// Set if a store is failing, but `--stores-needed` others are not.
    pub failing_stores: Option<BackupError>,
    /// What needs attention about an agent, although backups work.
    pub agent_warning: Option<Hint>,
    /// The most serious comes first, and decides the exit code.
    pub problems: Vec<(Cause, BackupError)>,
}

impl Health {
    /// Assesses the cluster that `scope`, a `--cluster-id` value, selects. With one healthy store, this sends no request.
    /// `agent` is the last holder of that cluster's lease.
    ///
    /// # Errors
    /// There is no usable backup, `scope` is ambiguous, or the store cannot be read.
    pub async fn assess(
        store: &Arc<dyn SnapshotStore>,
        catalogue: &Catalogue,
        scope: Option<&str>,
        limits: Limits,
        agent: Option<&AgentState>,
    ) -> Result<Self> {
        let two_clusters = two_clusters(catalogue, scope).or_else(|| agent?.two_clusters.clone());
        let timeline = select_timeline(catalogue, scope).map_err(|refusal| {
            two_clusters.as_ref().map_or_else(|| refusal.into(), two_clusters_error)
        })?;
        let newest = find_backup(catalogue, Some(&selector(timeline)), &BackupSelector::Latest)?;
        let recording = recording_status(catalogue, timeline);
        let recorded = recording.and_then(|_| catalogue.checkpoint(timeline)?.confirmed);
        let required_revision =
            recorded.filter(|_| !limits.ignore_recording).map(|confirmed| confirmed.revision);
        let missing =
            missing_changes(store.as_ref(), catalogue, timeline, required_revision).await?;
        let taken_at = catalogue.last_success(Some(&newest.cluster_id));
        let key_loss = catalogue.key_loss(timeline);
        let notes = current_notes(catalogue, timeline);
        let agent = agent.filter(|agent| !agent.is_retired(catalogue, timeline));
        let scheduled = || agent?.cadence.as_ref()?.max_age(taken_at?, &newest);
        let max_age = limits.max_age.or_else(scheduled).unwrap_or(DEFAULT_MAX_AGE);
        let (agent_problem, agent_warning) = judge_agent(agent, catalogue, &newest, limits);
        let stores = store_summaries(store, catalogue, Some(&selector(&newest.cluster_id))).await;
        let too_few = too_few_stores(&stores, store.n_needed(), max_age, required_revision);
        let failing_stores = failing_stores(&stores, catalogue, timeline, required_revision)
            .filter(|_| too_few.is_none());
        let key_loss_error =
            |loss: &KeyLoss| BackupError::Integrity { what: loss.to_string(), hint: loss.hint() };
        let age_cause = if taken_at.is_some() { Cause::Stale } else { Cause::NoBackup };
        let problems = [
            (Cause::TwoClusters, two_clusters.as_ref().map(two_clusters_error)),
            (Cause::MissingChanges, missing),
            (Cause::Archived, archived(store.as_ref(), catalogue, timeline)),
            (Cause::KeyLoss, key_loss.as_ref().map(key_loss_error)),
            (age_cause, backup_too_old(catalogue, &newest, taken_at, max_age)),
            (Cause::TooFewStores, too_few),
            (Cause::RecordingStopped, recording_too_old(catalogue, recording, limits)),
            (Cause::DrillFails, notes.drill_fails.as_ref().map(failed_drill)),
            (Cause::NoRecentDrill, limits.max_drill_age.and_then(|max| drill_too_old(&notes, max))),
            (Cause::PruningFails, failed_pruning(store.as_ref(), &notes)),
            (Cause::LacksV2Keys, require_accepted_in(catalogue, &newest).err()),
            (Cause::Agent, agent_problem),
        ];
        let problems =
            problems.into_iter().filter_map(|(cause, error)| Some((cause, error?))).collect();
        Ok(Self {
            newest,
            taken_at,
            max_age,
            recorded,
            key_loss,
            two_clusters,
            notes,
            stores,
            failing_stores,
            agent_warning,
            problems,
        })
    }

    /// What can be restored with `keys`. It is a problem if that excludes the newest state.
    pub fn offer(&mut self, catalogue: &Catalogue, keys: &Keys) -> Offer {
        let is_about_data = |(cause, _): &(Cause, _)| {
            !matches!(cause, Cause::DrillFails | Cause::LacksV2Keys | Cause::Agent)
        };
        let recorded = if self.problems.iter().any(is_about_data) { None } else { self.recorded };
        let recorded = recorded.map(|confirmed| confirmed.revision);
        let offer = Offer::of(catalogue, &self.newest.cluster_id, keys, recorded);
        if offer.restorable.is_none() && offer.lacks_key {
            let error = BackupError::refused(
                "--identity-file has no key for the newest backup or its deltas",
                "Add the private key that the agent encrypts to.",
            );
            self.problems.push((Cause::MissingKey, error));
        }
        offer
    }

    /// The message of the most serious problem.
    pub fn problem(&self) -> Option<String> {
        self.problems.first().map(|(_, error)| error.to_string())
    }

    /// What needs attention although the backups are up to date.
    pub fn warning(&self) -> Option<Hint> {
        let of_stores = self.failing_stores.as_ref().map(BackupError::explain);
        let all = self.agent_warning.clone().into_iter().chain(of_stores);
        all.reduce(|first, second| first.then(" ").then(second))
    }

    pub fn into_result(self) -> Result<()> {
        self.problems.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
    }
}

/// The timeline's notes, with the drills and the pruning failure since the last known break.
fn current_notes(catalogue: &Catalogue, timeline: &str) -> Notes {
    Notes {
        proved: catalogue.last_drill(timeline).cloned(),
        pruning_fails: catalogue.pruning_failure(timeline).cloned(),
        drill_fails: catalogue.drill_failure(timeline).map(|(_, failure)| failure.clone()),
        ..catalogue.notes(timeline).clone()
    }
}

/// The agent's problem and its warning.
fn judge_agent(
    agent: Option<&AgentState>,
    catalogue: &Catalogue,
    newest: &Manifest,
    limits: Limits,
) -> (Option<BackupError>, Option<Hint>) {
    let Some(agent) = agent else { return (None, None) };
    match agent.absence(catalogue.read_at()) {
        None => (agent.failure(newest), agent.warning.clone().map(Hint::from)),
        // With --max-age, the operator has said how long backups may pause.
        Some((absence, error)) if absence > ABSENCE_MAX && limits.max_age.is_none() => {
            (Some(error), None)
        }
        Some((_, error)) => (None, Some(error.explain())),
    }
}

fn two_clusters(catalogue: &Catalogue, scope: Option<&str>) -> Option<TwoClusters> {
    let back = replaced_clusters(catalogue).into_iter().filter(|replaced| replaced.is_back);
    back.map(|replaced| replaced.clusters)
        .find(|two| scope.is_none_or(|scope| two.includes(cluster_of(scope))))
}

pub fn two_clusters_error(two: &TwoClusters) -> BackupError {
    let hint = Hint::from(
        "Writes to the old cluster will be lost. To move its hosts to the current one, run ",
    )
    .code(Call::new(["recover"]).as_root().elsewhere())
    .then(" on a host of either cluster.");
    BackupError::refused(two.to_string(), hint)
}

/// The time up to which deltas are confirmed complete, and the recorder's interval.
type Recording = (Option<Timestamp>, SignedDuration);

/// Uses the cluster's newest checkpoint, even if it belongs to an earlier timeline. Otherwise a rollback, which starts
/// a new timeline, would hide that the recorder had already died.
fn recording_status(catalogue: &Catalogue, timeline: &str) -> Option<Recording> {
    let checkpoint =
        catalogue.checkpoint(catalogue.last_recorded_timeline(cluster_of(timeline))?)?;
    Some((checkpoint.confirmed.map(|confirmed| confirmed.at), checkpoint.interval?))
}

/// An error if the store cannot restore the `recorded` revision, which the checkpoint has confirmed.
async fn missing_changes(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    timeline: &str,
    recorded: Option<i64>,
) -> Result<Option<BackupError>> {
    let is_missing = |revision: &i64| *revision > restorable_revision(catalogue, timeline);
    let Some(recorded) = recorded.filter(is_missing) else { return Ok(None) };
    // The checkpoint was read after the listing, so it may cover deltas that the listing lacks. List the store again.
    let restorable = restorable_revision(&Catalogue::read(store).await?, timeline);
    Ok((restorable < recorded).then(|| BackupError::Integrity {
        what: format!("changes were recorded up to revision {recorded}, but the store can restore only revision {restorable}"),
        hint: "Deltas are missing or damaged. A running agent replaces them within two minutes. Otherwise take a full backup, or run `copy` with a store that has them.".into(),
    }))
}

fn archived(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    timeline: &str,
) -> Option<BackupError> {
    let (what, cause) = (newest_is_archived(catalogue, timeline)?, Some(StoreCause::Archived));
    Some(BackupError::Store { store: store.describe(), what, retryable: false, cause })
}

fn backup_too_old(
    catalogue: &Catalogue,
    newest: &Manifest,
    taken_at: Option<Timestamp>,
    max_age: SignedDuration,
) -> Option<BackupError> {
    let id = &newest.id;
    let (what, hint) = match taken_at.map(|at| catalogue.read_at().duration_since(at)) {
        Some(age) if age <= max_age => return None,
        _ if !newest.has_quorum() => {
            let hint = Hint::from("Run ")
                .code(Call::new(["doctor"]))
                .then(" to see whether the cluster still lacks a quorum.");
            (format!("{id} is from a member without quorum, and may lack writes"), hint)
        }
        Some(age) => {
            let age = SignedDuration::from_secs(age.as_secs());
            (
                format!("the newest backup is {age:#} old, but the limit is {max_age:#}"),
                CHECK_AGENT.into(),
            )
        }
        None => (
            format!("{id} is dated in the future"),
            "Check the clocks of the agents' hosts.".into(),
        ),
    };
    Some(BackupError::TooOld { what, hint })
}

fn recording_too_old(
    catalogue: &Catalogue,
    recording: Option<Recording>,
    limits: Limits,
) -> Option<BackupError> {
    let default = recording.map(|(_, interval)| interval + RECORDING_SLACK);
    let max_age = limits.max_recording_age.or(default).filter(|_| !limits.ignore_recording)?;
    let what = match recording.and_then(|(at, _)| at).filter(|at| !catalogue.is_in_future(*at)) {
        Some(at) if catalogue.read_at().duration_since(at) <= max_age => return None,
        Some(at) => {
            format!("no changes have been recorded since {at:.0}; the limit is {max_age:#}")
        }
        None => "no agent has confirmed that changes are being recorded".to_owned(),
    };
    Some(BackupError::TooOld { what, hint: CHECK_AGENT.into() })
}

fn failed_drill(Failure { error, .. }: &Failure) -> BackupError {
    let what = format!("the last restore drill failed: {}", error.trim_end_matches(['.', ':']));
    // With this process's store flags, the command would not use the agent's other settings.
    let hint = Hint::from("To see the whole error, run ")
        .code(Call::new(["backup", "drill"]).elsewhere())
        .then(" with the agent's settings (on its host, with sudo). A drill that passes clears this failure.");
    BackupError::TooOld { what, hint }
}

fn drill_too_old(notes: &Notes, max_age: SignedDuration) -> Option<BackupError> {
    let last = match &notes.proved {
        Some(drill) if Timestamp::now().duration_since(drill.at) <= max_age => return None,
        Some(drill) => format!("{:.0}", drill.at),
        None => "never".to_owned(),
    };
    let what = format!("last successful restore drill: {last} (limit {max_age:#})");
    let hint = Hint::from("Run ")
        .code(Call::new(["backup", "drill"]))
        .then(", and schedule it with `run --drill-schedule`.");
    Some(BackupError::TooOld { what, hint })
}

fn failed_pruning(store: &dyn SnapshotStore, notes: &Notes) -> Option<BackupError> {
    let Failure { since, error } = notes.pruning_fails.as_ref()?;
    let what = format!("pruning has been failing since {since:.0}: {error}");
    Some(BackupError::store_failure(store.describe(), what))
}

/// Requires a recent backup and the recorded changes in `--stores-needed` stores. The combined catalogue would hide
/// that one store lacks them.
fn too_few_stores(
    stores: &[StoreSummary],
    n_needed: usize,
    max_age: SignedDuration,
    recorded: Option<i64>,
) -> Option<BackupError> {
    let stale = require_in_stores(stores, n_needed, "have a recent backup", |store| {
        store.is_recent(max_age)
    });
    stale.or_else(|| {
        let property = format!("can restore the recorded revision {}", recorded?);
        require_in_stores(stores, n_needed, &property, |store| {
            store.restorable_revision >= recorded
        })
    })
}

fn require_in_stores(
    stores: &[StoreSummary],
    n_needed: usize,
    property: &str,
    has_property: impl Fn(&StoreSummary) -> bool,
) -> Option<BackupError> {
    let lacking: Vec<_> =
        stores.iter().filter(|store| !has_property(store)).map(ToString::to_string).collect();
    let (n_good, n_stores) = (stores.len() - lacking.len(), stores.len());
    (n_stores > 0 && n_good < n_needed).then(|| BackupError::TooFewStores {
        what: format!(
            "{n_good} of {n_stores} stores {property}, but --stores-needed is {n_needed}: {}",
            lacking.join("; ")
        ),
    })
}
