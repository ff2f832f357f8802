//! The loop of the scheduled agent. Runs never overlap; a missed run is caught up once; a failed one is tried again
//! with growing pauses; after every backup that counts, retention prunes.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_client::Client;
use quorate_host::ServiceManager;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::backup_requests::BackupRequests;
use super::clock::{Woken, wait_until};
use super::delta_writer::DeltaWriter;
use super::filled::Filled;
use super::proof::{DrillOptions, prove_when_due};
use super::recorder::Recorder;
use super::status_file::{DaemonState, LastBackup, StatusFile};
use crate::catalogue::Catalogue;
use crate::error::{AgentError, Result};
use crate::heartbeat::Heartbeat;
use crate::manifest::Manifest;
use crate::policy::{Due, Jitter, RetentionPolicy, Schedule, next_due};
use crate::store::SnapshotStore;
use crate::take::{Survey, TakeOptions, disputed, take};

/// First pause after a failure; it doubles with every further one.
const RETRY_PAUSE: SignedDuration = SignedDuration::from_secs(60);
/// Longest pause after a failure.
const RETRY_PAUSE_MAX: SignedDuration = SignedDuration::from_mins(15);

/// What the agent is told.
#[derive(Clone, Debug)]
pub struct DaemonOptions {
    /// When to run.
    pub schedule: Schedule,
    /// This agent's delay after the schedule.
    pub jitter: Jitter,
    /// What to keep; an empty policy prunes nothing.
    pub retention: RetentionPolicy,
    /// How to take a backup.
    pub take: TakeOptions,
    /// Limit of one run.
    pub deadline: Duration,
    /// How long a run may go on after the agent was told to stop.
    pub grace: Duration,
    /// How often changes between backups are written; never where absent.
    pub delta_every: Option<Duration>,
    /// When to prove a backup by a drill; never where absent.
    pub drill: Option<DrillOptions>,
    /// Called after each good run.
    pub heartbeat: Option<Heartbeat>,
    /// Stop after this many runs (for tests and for a oneshot unit); never where absent.
    pub runs_max: Option<u32>,
}

/// How one run ended.
#[derive(Debug)]
pub enum Outcome {
    /// A backup that counts.
    Stored(Box<Manifest>),
    /// A backup another member contradicts: kept as evidence, and not tried again before the next run is due.
    Disputed(Box<Manifest>),
}

/// The scheduled agent.
pub struct Daemon {
    client: Client,
    pub(super) store: Arc<dyn SnapshotStore>,
    pub(super) options: DaemonOptions,
    pub(super) status: StatusFile,
    manager: ServiceManager,
    pub(super) cluster_id: Option<String>,
    last_run_at: Option<Timestamp>,
    /// Stores that have had a backup.
    filled: Filled,
    /// A backup that too few places have.
    pub(super) half_stored: Option<Manifest>,
    /// How the last run failed, for an agent that ends with it.
    last_failure: Option<AgentError>,
    requests: BackupRequests,
}

impl Daemon {
    /// Prepares the agent.
    pub fn new(
        client: Client,
        store: Arc<dyn SnapshotStore>,
        options: DaemonOptions,
        status: StatusFile,
        manager: ServiceManager,
    ) -> Self {
        Self {
            client,
            store,
            options,
            status,
            manager,
            cluster_id: None,
            last_run_at: None,
            filled: Filled::default(),
            half_stored: None,
            last_failure: None,
            requests: BackupRequests::default(),
        }
    }

    /// Runs until `stop` is cancelled, or the given number of runs is done.
    pub async fn run(&mut self, stop: &CancellationToken) -> Result<()> {
        let expression = self.options.schedule.expression().to_owned();
        tracing::info!(schedule = %expression, store = %self.store.describe(), "agent started");
        if let Err(error) = self.manager.ready("waiting") {
            tracing::warn!(%error, "service manager not told");
        }
        let stop_recording = stop.child_token();
        let recording = self.record(&stop_recording);
        let mut n_runs = 0;
        let result = loop {
            let now = Timestamp::now();
            let due_at = match self.due(now).await {
                Ok(due_at) => due_at,
                Err(error) if error.is_retryable() && self.options.runs_max.is_none() => {
                    self.note_failure(&error);
                    now + retry_pause(self.status.status().n_failures)
                }
                Err(error) => {
                    self.note_failure(&error);
                    break Err(error);
                }
            };
            self.status.update(|status| status.next_run_at = Some(due_at));
            let (woken, is_new_wanted) = tokio::select! {
                woken = wait_until(due_at, stop) => (woken, false),
                () = self.requests.requested() => (Woken::Due, true),
            };
            if is_new_wanted {
                self.half_stored = None;
            }
            if woken == Woken::SetBack {
                self.forget_times();
                continue;
            }
            if woken == Woken::Stopped || !self.run_once(stop).await {
                break Ok(());
            }
            n_runs += 1;
            if self.options.runs_max.is_some_and(|max| n_runs >= max) {
                break self.last_failure.take().map_or(Ok(()), Err);
            }
        };
        self.manager.stopping();
        stop_recording.cancel();
        if tokio::time::timeout(self.options.grace, recording.join_all()).await.is_err() {
            tracing::error!("stopping although the last changes are not stored");
        }
        self.status.update(|status| status.state = DaemonState::Stopped);
        tracing::info!(n_runs, "agent stopped");
        result
    }

    /// What was dated by a clock that was ahead says nothing: the store tells anew when the last backup was taken.
    fn forget_times(&mut self) {
        tracing::warn!("the clock was set back: the next run is worked out anew");
        self.last_run_at = None;
        self.status.update(|status| status.last_success_at = None);
    }

    fn record(&self, stop: &CancellationToken) -> JoinSet<()> {
        let mut recording = JoinSet::new();
        if let Some(every) = self.options.delta_every {
            let recorder = Recorder {
                client: self.client.clone(),
                writer: DeltaWriter::new(Arc::clone(&self.store)),
                status: self.status.clone(),
                keys: self.options.take.packing.keys.clone(),
                every,
                requests: self.requests.clone(),
            };
            recording.spawn(recorder.run(stop.clone()));
        }
        recording
    }

    /// When the next run is due; not later than now when one was missed or a failed one is to be tried again.
    async fn due(&mut self, now: Timestamp) -> Result<Timestamp> {
        let n_failures = self.status.status().n_failures;
        if n_failures > 0 {
            return Ok(now + retry_pause(n_failures));
        }
        if self.last_run_at.is_none() {
            self.learn_history().await?;
        }
        let due = next_due(&self.options.schedule, self.options.jitter, self.last_run_at, now)?;
        Ok(match due {
            Due::First => {
                tracing::info!("the store holds no backup of this cluster yet, taking one now");
                now
            }
            Due::CatchUp { missed_at } => {
                tracing::warn!(%missed_at, "a run was missed, catching up once");
                now
            }
            Due::At(at) => {
                tracing::info!(%at, "next backup");
                at
            }
        })
    }

    /// Reads from the store when this cluster's last backup was taken. A cluster that is down has no id to go by;
    /// then any backup in the store counts, and the run that follows says what is wrong with the cluster.
    async fn learn_history(&mut self) -> Result<()> {
        let catalogue = Catalogue::read(self.store.as_ref()).await?;
        if self.cluster_id.is_none() {
            match Survey::make(&self.client).await {
                Ok(survey) => {
                    let id = survey.states.first().map(|state| format!("{:x}", state.cluster_id));
                    self.cluster_id =
                        id.map(|id| catalogue.current_timeline(&id).unwrap_or(&id).to_owned());
                }
                Err(error @ AgentError::Cluster { .. }) => {
                    tracing::warn!(%error, "cluster is down")
                }
                Err(error) => return Err(error),
            }
        }
        self.last_run_at = catalogue.last_success(self.cluster_id.as_deref());
        if let Some(newest) = self.cluster_id.as_deref().and_then(|id| catalogue.newest_of(id)) {
            self.filled.note(&self.store, newest).await;
        }
        let last_success_at = self.last_run_at;
        self.status.update(|status| status.last_success_at = last_success_at);
        Ok(())
    }

    /// One run with everything after it. Says whether to go on.
    async fn run_once(&mut self, stop: &CancellationToken) -> bool {
        self.status.update(|status| status.state = DaemonState::Running);
        self.manager.status("taking a backup");
        self.requests.backup_started();
        let started_at = Timestamp::now();
        let grace = self.options.grace;
        let outcome = with_grace(Box::pin(self.attempt()), stop, grace).await;
        match outcome {
            Ok(Outcome::Stored(manifest)) => {
                (self.last_run_at, self.last_failure) = (Some(manifest.started_at), None);
                self.half_stored = None;
                self.note_success(&manifest);
                let is_complete = crate::included::require_complete(&manifest);
                match &is_complete {
                    Ok(()) => self.beat().await,
                    Err(error) => self.note_failure(error),
                }
                self.last_failure = is_complete.err();
                self.prune().await;
                self.prove(&manifest).await;
            }
            Ok(Outcome::Disputed(manifest)) => {
                self.last_run_at = Some(started_at);
                let error = disputed(&manifest);
                let what = error.to_string();
                self.status.update(|status| {
                    status.state = DaemonState::Failing;
                    status.last_error = Some(what);
                });
                self.last_failure = Some(error);
            }
            Err(AgentError::Cancelled) => {
                tracing::warn!("told to stop: the backup under way was given up");
                return false;
            }
            Err(error) => {
                self.note_failure(&error);
                self.note_half_stored(started_at).await;
                // What no keep rule wants goes before the next try, where there is no room as well as where one store has it.
                if error.is_full() || self.half_stored.is_some() {
                    self.prune().await;
                }
                self.last_failure = Some(error);
            }
        }
        !stop.is_cancelled()
    }

    /// Takes a backup, or gives the one of the last try to the stores that lack it.
    async fn attempt(&mut self) -> Result<Outcome> {
        self.filled.check(&self.store).await?;
        let deadline = self.options.deadline;
        let taken = tokio::time::timeout(deadline, async {
            match self.to_complete() {
                Some(manifest) => self.complete(manifest).await,
                None => take(&self.client, &*self.store, &self.options.take).await,
            }
        });
        let manifest = taken.await.map_err(|_| AgentError::Cluster {
            what: format!("the backup was not finished within {deadline:?}"),
        })??;
        if !manifest.is_counted() {
            return Ok(Outcome::Disputed(Box::new(manifest)));
        }
        self.filled.note(&self.store, &manifest).await;
        // A disk may have been taken off while the backup was under way.
        if let Some(emptied) = self.filled.check(&self.store).await? {
            tracing::error!("{emptied}");
        }
        Ok(Outcome::Stored(Box::new(manifest)))
    }

    fn note_success(&mut self, manifest: &Manifest) {
        self.cluster_id = Some(manifest.cluster_id.clone());
        self.requests.backup_stored(manifest);
        self.manager.status(&format!("backup {} stored", manifest.id));
        self.status.update(|status| {
            status.state = DaemonState::Waiting;
            status.last_backup_id = Some(manifest.id.to_string());
            status.last_success_at = Some(manifest.started_at);
            status.last_error = None;
            status.n_stored += 1;
            status.last_backup = Some(last_backup(manifest));
            status.corrupt_members =
                manifest.contradicting().map(|answer| answer.endpoint.clone()).collect();
            status.n_failures = 0;
        });
    }

    fn note_failure(&mut self, error: &AgentError) {
        tracing::error!(%error, hint = error.hint(), "backup failed");
        self.manager.status(&format!("failing: {error}"));
        self.status.update(|status| {
            status.state = DaemonState::Failing;
            status.last_error = Some(error.to_string());
            status.n_failures += 1;
            status.n_failed += 1;
        });
    }

    /// A heartbeat that does not arrive is told, and fails no backup.
    async fn beat(&mut self) {
        let Some(heartbeat) = &self.options.heartbeat else { return };
        let error = heartbeat.beat().await.err();
        if let Some(error) = &error {
            tracing::warn!(%error, "the backup is stored, the heartbeat URL was not reached");
        }
        self.status.update(|status| status.last_heartbeat_error = error);
    }

    /// A failed drill is told and tried again after the next backup.
    async fn prove(&mut self, manifest: &Manifest) {
        let Some(options) = &self.options.drill else { return };
        self.manager.status("proving a restore");
        match prove_when_due(options, &self.options.take, &*self.store, manifest).await {
            Ok(None) => {}
            Ok(Some(proved)) => self.status.update(|status| {
                status.last_proved_at = Some(proved.at);
                status.last_drill_error = None;
            }),
            Err(error) => {
                tracing::error!(%error, "drill failed");
                let error = format!("the backup is stored, its drill failed: {error}");
                self.status.update(|status| {
                    status.last_error = Some(error.clone());
                    status.last_drill_error = Some(error);
                });
            }
        }
    }
}

fn last_backup(manifest: &Manifest) -> LastBackup {
    LastBackup {
        revision: manifest.snapshot.revision,
        size_bytes: manifest.snapshot.size_bytes,
        stored_bytes: manifest.snapshot.object_bytes(),
        seconds: manifest.finished_at.duration_since(manifest.started_at).as_secs_f64(),
    }
}

fn retry_pause(n_failures: u32) -> SignedDuration {
    let doubled = RETRY_PAUSE * 2_i32.pow(n_failures.saturating_sub(1).min(8));
    doubled.min(RETRY_PAUSE_MAX)
}

/// Lets a run go on for `grace` after a stop, then gives it up.
async fn with_grace<T>(
    run: impl Future<Output = Result<T>>,
    stop: &CancellationToken,
    grace: Duration,
) -> Result<T> {
    tokio::pin!(run);
    tokio::select! {
        result = &mut run => return result,
        () = stop.cancelled() => {}
    }
    tracing::info!(?grace, "told to stop: finishing the backup under way");
    tokio::time::timeout(grace, run).await.unwrap_or(Err(AgentError::Cancelled))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pauses grow from one minute to a quarter of an hour and stay there.
    #[test]
    fn pauses_grow_and_stop_growing() {
        let pauses: Vec<_> = [1, 2, 3, 5, 50].map(|n| retry_pause(n).as_secs()).to_vec();
        assert_eq!(pauses, [60, 120, 240, 900, 900]);
    }

    /// A run that ends within the grace counts; one that does not is given up.
    #[tokio::test(start_paused = true)]
    async fn a_run_is_finished_within_the_grace() {
        let stop = CancellationToken::new();
        stop.cancel();
        let run = |seconds| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok(seconds)
        };
        let grace = Duration::from_secs(30);
        assert_eq!(with_grace(run(29), &stop, grace).await.expect("finished"), 29);
        assert!(matches!(with_grace(run(31), &stop, grace).await, Err(AgentError::Cancelled)));
    }
}
