//! The scheduler loop. Runs never overlap, a missed run is caught up once, and a failed run is retried with exponential backoff. Retention
//! is applied after every valid backup.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_backup::backup::StatusSurvey;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::replaced::replaced_clusters;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::key_id;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::policy::{Due, next_due};
use quorate_backup::store::mark_unresponsive;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::backoff::{outage_ends, retry_pause};
use super::backup_requests::BackupRequests;
use super::clock::{WakeReason, wait_until};
use super::election::Decision;
use super::probe::Reachability;
use super::recorder::Recorder;
use super::state::{Daemon, Retry, StoreWatch};

/// The pause between reads of a store that is down.
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);

const STILL_READING: &str = "cannot schedule a backup: still reading the store";

impl Daemon {
    pub(super) fn has_done_all_runs(&self) -> bool {
        self.options.runs_max.is_some_and(|max| self.n_runs >= max)
    }

    /// Takes backups and records changes until `tenure` is cancelled, or the given number of runs is done. `tenure` is
    /// this agent's period as the active one, which ends on shutdown or when another agent has the lease.
    pub(super) async fn work(&mut self, tenure: &CancellationToken) -> Result<()> {
        // Discard the cached state, because another agent may have taken backups while this one was a standby.
        (self.timeline, self.last_run_at, self.partial_upload) = (None, None, None);
        (self.retry, self.requests) = (Retry::OnSchedule, BackupRequests::default());
        self.store_watch = StoreWatch::default();
        self.schedule_defrag();
        self.adopt_reload(tenure).await;
        self.adopt_policy();
        tenure.run_until_cancelled(mark_unresponsive(self.store.as_ref())).await;
        self.start_recorder(tenure);
        // A new cluster can bring a new policy. Adopting that must not hide the change of the ID.
        let mut awaited_id = None;
        let result = loop {
            let now = Timestamp::now();
            // Before the store is read, because a recovery may finish meanwhile.
            let known_id = awaited_id.take().or(self.decisions.borrow().cluster_id);
            self.set_watchdog_deadline(now, STILL_READING.to_owned());
            let due_at = match tenure.run_until_cancelled(Box::pin(self.next_due_at(now))).await {
                None => break Ok(()),
                Some(Ok(due_at)) => due_at,
                Some(Err(error)) => {
                    self.note_failure(&error, None, Retry::AfterPause);
                    let may_retry = error.is_retryable() || self.has_started;
                    if !may_retry || self.options.runs_max.is_some() {
                        break Err(error);
                    }
                    now + retry_pause(self.status.status().n_failures)
                }
            };
            self.has_started = true;
            self.status.update(|status| {
                (status.next_run_at, status.is_reading_store) = (Some(due_at), false)
            });
            self.expect_backup_at(due_at);
            match Box::pin(self.await_run(due_at, known_id, tenure)).await {
                WakeReason::Stopped => break Ok(()),
                WakeReason::ClockJumpedBack => self.forget_times(),
                WakeReason::PolicyChanged => {
                    awaited_id = known_id;
                    self.stop_recorder().await;
                    self.start_recorder(tenure);
                }
                WakeReason::Due => {
                    Box::pin(self.run_once(tenure)).await;
                    self.n_runs += 1;
                }
            }
            if self.has_done_all_runs() {
                break self.last_failure.take().map_or(Ok(()), Err);
            }
            // If backups follow each other without a pause, this is the only chance to defragment.
            Box::pin(self.defragment_if_due(tenure)).await;
        };
        self.watchdog_deadline.send_replace(None);
        self.stop_recorder().await;
        drop(self.requests.take_early_watch());
        result
    }

    fn expect_backup_at(&self, due_at: Timestamp) {
        let overdue = format!("the backup due at {due_at:.0} has not started");
        self.set_watchdog_deadline(due_at.max(Timestamp::now()), overdue);
    }

    /// Waits until a backup is due, is requested, or is worth retrying early. Defragments on schedule meanwhile.
    async fn await_run(
        &mut self,
        due_at: Timestamp,
        known_id: Option<u64>,
        tenure: &CancellationToken,
    ) -> WakeReason {
        let (requests, mut decisions) = (self.requests.clone(), self.decisions.clone());
        let (retry, mut reloads) = (self.retry, self.reloader.subscribe());
        let pause = retry_pause(self.status.status().n_failures).unsigned_abs();
        let quorum_retry_at = tokio::time::Instant::now() + pause;
        let mut outage_ends = Box::pin(outage_ends(self.decisions.clone()));
        // An agent that took over while the cluster was down has only the store's word for its timeline.
        let timeline = self.timeline.clone().or_else(|| self.status.status().timeline);
        let mut cluster_changes =
            Box::pin(cluster_changes(self.decisions.clone(), known_id, timeline));
        let woken = loop {
            // The last backup may have failed because of the old credentials, so retry at once.
            if self.adopt_reload(tenure).await && retry == Retry::AfterPause {
                break WakeReason::Due;
            }
            let mut policies = self.follower.subscribe();
            if self.adopt_policy() {
                break WakeReason::PolicyChanged;
            }
            let has_quorum = async {
                tokio::time::sleep_until(quorum_retry_at).await;
                let _ = decisions.wait_for(|decision| decision.reach == Reachability::Quorum).await;
            };
            let wake_at = self.next_defrag_at().map_or(due_at, |at| at.min(due_at));
            tokio::select! {
                woken = wait_until(wake_at, tenure) => {
                    if woken != WakeReason::Due || Timestamp::now() >= due_at {
                        break woken;
                    }
                    Box::pin(self.defragment_if_due(tenure)).await;
                    self.expect_backup_at(due_at);
                }
                () = has_quorum, if retry == Retry::WithQuorum => break WakeReason::Due,
                () = &mut outage_ends, if retry != Retry::OnSchedule => break WakeReason::Due,
                () = &mut cluster_changes => {
                    tracing::info!("the cluster has a new ID: taking a backup now");
                    self.partial_upload = None;
                    break WakeReason::Due;
                }
                () = requests.requested() => {
                    self.partial_upload = None;
                    break WakeReason::Due;
                }
                _ = reloads.changed() => {}
                _ = policies.changed() => {}
                never = Box::pin(self.watch_store()) => match never {},
            }
        };
        if woken != WakeReason::Due {
            return woken;
        }
        self.reloader.reload(false).await;
        self.adopt_reload(tenure).await;
        // If this process was suspended, another agent may have taken the lease in the meantime.
        let (age_max, has_no_lease) =
            (self.options.lease_duration, self.options.runs_max.is_some());
        let is_current = |decision: &Decision| {
            decision.role.is_working() && (has_no_lease || decision.at.elapsed() < age_max)
        };
        match tenure.run_until_cancelled(decisions.wait_for(is_current)).await {
            Some(_) => WakeReason::Due,
            None => WakeReason::Stopped,
        }
    }

    /// Switches to reloaded connections, and returns whether there were any. A running recorder reconnects.
    async fn adopt_reload(&mut self, tenure: &CancellationToken) -> bool {
        let current = self.reloader.current();
        if Arc::ptr_eq(&current, &self.connections) {
            return false;
        }
        let has_new_password =
            current.client.config().credentials != self.connections.client.config().credentials;
        (self.store, self.connections) = (Arc::clone(&current.store), current);
        if self.recorder.is_some() {
            self.stop_recorder().await;
            self.start_recorder(tenure);
            // A new password means that a user has changed. Deltas do not record that, and the restarted recorder may
            // not detect it, so request a full backup.
            if has_new_password {
                self.requests.request_fresh();
            }
        }
        true
    }

    /// Switches to the rules of the latest policy, and returns whether it is a new one.
    fn adopt_policy(&mut self) -> bool {
        let Some(latest) = self.follower.latest() else { return false };
        if self.followed.as_ref().is_some_and(|followed| Arc::ptr_eq(followed, &latest)) {
            return false;
        }
        self.options.rules = latest.rules.clone();
        self.followed = Some(latest);
        self.status.update_if_changed(|status| status.cadence = self.options.cadence());
        true
    }

    /// Discards the timestamps from while the clock was ahead, so that the last backup's time is read from the
    /// store again.
    fn forget_times(&mut self) {
        tracing::info!("the clock was set back: rescheduling the next backup");
        self.last_run_at = None;
        self.status.update(|status| status.last_success_at = None);
        self.schedule_defrag();
    }

    fn start_recorder(&mut self, tenure: &CancellationToken) {
        let Some(every) = self.options.rules.delta_every else { return };
        let recorder = Recorder {
            client: self.connections.client.clone(),
            reloads: self.reloader.subscribe(),
            progress: watch::Sender::default(),
            status: self.status.clone(),
            keys: self.connections.backup_options.packing.keys.clone(),
            spool_dir: self.connections.backup_options.spool_dir.clone(),
            every,
            outage_max: self.outage_max(),
            requests: self.requests.clone(),
            place: self.options.place.clone(),
        };
        let (stop, mut task) = (tenure.child_token(), JoinSet::new());
        task.spawn(recorder.run(stop.clone()));
        self.recorder = Some((stop, task));
    }

    async fn stop_recorder(&mut self) {
        let Some((stop, task)) = self.recorder.take() else { return };
        stop.cancel();
        if tokio::time::timeout(self.options.grace, task.join_all()).await.is_err() {
            tracing::error!("stopping although the last changes are not stored");
        }
    }

    /// When the next run is due, taking missed runs and retries into account.
    async fn next_due_at(&mut self, now: Timestamp) -> Result<Timestamp> {
        if self.retry == Retry::AfterPause {
            return Ok(now + retry_pause(self.status.status().n_failures));
        }
        if self.last_run_at.is_none() {
            self.load_history().await?;
        }
        let due =
            next_due(&self.options.rules.schedule, self.options.jitter, self.last_run_at, now)?;
        Ok(match due {
            Due::First => {
                tracing::info!("the store holds no backup of this cluster yet, taking one now");
                now
            }
            Due::CatchUp { missed_at } => {
                tracing::info!(%missed_at, "a run was missed, catching up once");
                now
            }
            Due::At(at) => {
                tracing::info!(%at, "next backup");
                at
            }
        })
    }

    /// Reads the catalogue. A ready agent retries for up to `outage_max`, because a store outage makes every standby
    /// start working, and that is no failure unless the outage lasts.
    async fn read_through_outage(&self) -> Result<Catalogue> {
        let mut retry_for = Duration::ZERO;
        if self.status.status().ready {
            retry_for = self.outage_max();
            let until = Timestamp::now().checked_add(retry_for).unwrap_or(Timestamp::MAX);
            self.set_watchdog_deadline(until, STILL_READING.to_owned());
        }
        let started = tokio::time::Instant::now();
        loop {
            match Catalogue::read(self.store.as_ref()).await {
                Err(_) if started.elapsed() < retry_for => tokio::time::sleep(OUTAGE_PAUSE).await,
                result => return result,
            }
        }
    }

    /// Reads the time of this cluster's last backup from the store. If the cluster is down its ID is unknown, so any backup is used,
    /// and the next run reports the outage.
    async fn load_history(&mut self) -> Result<()> {
        let catalogue = self.read_through_outage().await?;
        if self.timeline.is_none() {
            match StatusSurvey::make(&self.connections.client).await {
                Ok(survey) => {
                    let id = survey.states.first().map(|state| state.cluster_id.to_string());
                    self.timeline =
                        id.map(|id| catalogue.current_timeline(&id).unwrap_or(&id).to_owned());
                }
                Err(
                    error @ (BackupError::Cluster { .. }
                    | BackupError::Denied { .. }
                    | BackupError::NoQuorum),
                ) => {
                    tracing::warn!(%error, "cluster is down")
                }
                // An old member's list has the recovered host too. The agent must keep running to raise the alarm.
                Err(error @ BackupError::Refused { .. })
                    if !replaced_clusters(&catalogue).is_empty() =>
                {
                    tracing::warn!(%error, "cannot tell which cluster to back up")
                }
                Err(error) => return Err(error),
            }
        }
        // Such an agent has no election, and so no probe that tells the follower which cluster this is.
        if let Some(timeline) = &self.timeline
            && self.options.runs_max.is_some()
        {
            // Pruning reports a failure.
            _ = self.follower.rules_now(&self.connections, cluster_of(timeline)).await;
        }
        self.last_run_at = catalogue.last_success(self.timeline.as_deref());
        let timeline = self.timeline.as_deref().filter(|_| self.options.rules.drills.is_some());
        let proved = timeline.and_then(|timeline| catalogue.last_drill(timeline));
        let last = self.timeline.as_deref().and_then(|id| catalogue.newest_of(id));
        let last = last.filter(|backup| Some(backup.started_at) == self.last_run_at);
        self.status.update(|status| {
            status.last_success_at = self.last_run_at;
            status.last_backup_id = last.map(|backup| backup.id.to_string());
            status.last_proved_at = proved.map(|proved| proved.at);
        });
        self.report_health(&catalogue).await;
        // Until there is a backup with the new key, a restore needs the old one too.
        let key = key_id(&self.connections.backup_options.packing.keys.recipients());
        if self
            .store_watch
            .newest
            .as_ref()
            .is_some_and(|newest| newest.snapshot.recipients().and_then(key_id) != key)
        {
            tracing::info!("the encryption key has changed: requesting a full backup");
            self.requests.request_fresh();
        }
        // This comes last, because it waits for every store.
        if let Some(newest) = self.timeline.as_deref().and_then(|id| catalogue.newest_of(id)) {
            self.empty_store_guard.note(&self.store, newest).await;
        }
        Ok(())
    }
}

/// Waits until another cluster than that of `timeline` serves at the endpoints, as after a recovery. Until its first
/// backup, the status describes the old one. Only a change counts, so that a failing backup keeps its backoff.
async fn cluster_changes(
    mut decisions: watch::Receiver<Decision>,
    known: Option<u64>,
    timeline: Option<String>,
) {
    let backed_up = timeline.as_deref().map(cluster_of);
    let is_new =
        |id: u64| Some(id) != known && backed_up.is_some_and(|old| old != format!("{id:x}"));
    let has_changed = |decision: &Decision| {
        decision.reach == Reachability::Quorum && decision.cluster_id.is_some_and(is_new)
    };
    if decisions.wait_for(has_changed).await.is_err() {
        std::future::pending().await
    }
}
