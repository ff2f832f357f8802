//! One run of the scheduled agent: the backup, the report of its outcome, and then pruning and the drill.

use std::time::Duration;

use jiff::Timestamp;
use quorate_backup::backup::included::require_complete;
use quorate_backup::backup::v2_keys::require_accepted;
use quorate_backup::backup::{disputed, take_with_watch, within_deadline};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::health::Cause;
use quorate_backup::notify::{Event, Kind, no_quorum};
use rustix::io::Errno;
use tokio_util::sync::CancellationToken;

use super::early_watch::EarlyWatch;
use super::state::{Daemon, Retry};
use super::status_file::{DaemonState, LastBackup, Status};

impl Daemon {
    pub(super) async fn run_once(&mut self, stop: &CancellationToken) {
        self.status.update(|status| status.state = DaemonState::Running);
        self.manager.status("taking a backup");
        self.requests.backup_started();
        let (started_at, deadline, grace) =
            (Timestamp::now(), self.options.deadline, self.options.grace);
        let finished_by = started_at.checked_add(deadline).unwrap_or(Timestamp::MAX);
        let stuck = format!("the backup that began at {started_at:.0} is stuck");
        self.set_watchdog_deadline(finished_by, stuck);
        let attempt = within_deadline(deadline, Box::pin(self.attempt()));
        match with_grace(attempt, stop, grace).await {
            Ok((manifest, watch)) => self.conclude(&manifest, watch, stop).await,
            Err(BackupError::Cancelled) => {
                tracing::info!("stopping: the running backup was cancelled");
            }
            Err(error) => {
                if !self.retry_quietly(&error) {
                    self.note_failure(&error, None, Retry::AfterPause);
                }
                let cleanup = async {
                    self.note_partial_upload(started_at).await;
                    // Prune before retrying if a store is full, or if at least one store has the backup.
                    if error.is_full() || self.partial_upload.is_some() {
                        self.prune().await;
                    }
                };
                stop.run_until_cancelled(Box::pin(cleanup)).await;
                self.last_failure = Some(error);
            }
        }
    }

    /// Schedules one retry, without an alert, for a backup that ran into a store outage. Returns whether it did so.
    fn retry_quietly(&mut self, error: &BackupError) -> bool {
        let is_tolerated = is_store_outage(error)
            && self.retry == Retry::OnSchedule
            && self.options.runs_max.is_none()
            && self.status.status().ready;
        if is_tolerated {
            tracing::warn!(%error, "cannot store the backup, retrying in a minute");
            self.retry = Retry::AfterPause;
            self.status.update(|status| {
                (status.state, status.last_error) = (DaemonState::Waiting, Some(error.to_string()));
                status.n_failed += 1;
            });
        }
        is_tolerated
    }

    /// Takes a backup, or copies the previous attempt's backup to the stores that lack it.
    async fn attempt(&mut self) -> Result<(Manifest, Option<EarlyWatch>)> {
        let mut watch = None;
        self.store.require_lock(self.options.rules.lock);
        self.empty_store_guard.check(&self.store).await?;
        let manifest = match self.resumable_upload() {
            Some(manifest) => self.resume_upload(manifest).await?,
            None => {
                let holders = Box::pin(self.report_lost_backups()).await;
                let (client, options) =
                    (&self.connections.client, &self.connections.backup_options);
                if self.recorder.is_some() && !self.requests.watch_link.is_watching() {
                    watch = Box::pin(EarlyWatch::open(client, &options.spool_dir)).await;
                }
                // If the recorder's watch stays open during the snapshot, the cluster was not restored meanwhile.
                let stored =
                    take_with_watch(client, &*self.store, options, &self.requests.watch_link)
                        .await?;
                Box::pin(self.report_emptied_stores(&holders, &stored)).await;
                stored
            }
        };
        if manifest.is_valid_backup() {
            self.empty_store_guard.note(&self.store, &manifest).await;
            // A disk may have been unmounted during the backup.
            if let Some(emptied) = self.empty_store_guard.check(&self.store).await? {
                tracing::error!("{emptied}");
            }
        }
        Ok((manifest, watch))
    }

    /// Reports the outcome of a stored backup. If it is valid and a quorum confirmed it, prunes and runs a drill that
    /// is due.
    async fn conclude(
        &mut self,
        manifest: &Manifest,
        watch: Option<EarlyWatch>,
        stop: &CancellationToken,
    ) {
        self.last_run_at = Some(manifest.started_at);
        Event::findings(manifest).into_iter().for_each(|event| self.notifications.send(event));
        if !manifest.is_valid_backup() {
            let error = disputed(manifest);
            self.note_failure(&error, Some(manifest), Retry::OnSchedule);
            self.last_failure = Some(error);
            return;
        }
        (self.timeline, self.partial_upload) = (Some(manifest.cluster_id.clone()), None);
        self.requests.backup_stored(manifest, watch);
        // Fails if a file of `--include` could not be read.
        let included_files_check = require_complete(manifest);
        let v2_check = require_accepted(manifest).inspect_err(|error| self.note_v2_keys(error));
        match (manifest.has_quorum(), &included_files_check) {
            (false, _) => {
                self.note_failure(&no_quorum(manifest), Some(manifest), Retry::WithQuorum)
            }
            (true, Ok(())) => {
                self.note_success(manifest);
                if v2_check.is_ok() {
                    self.send_heartbeat().await;
                }
            }
            (true, Err(error)) => {
                self.status.update(|status| note_stored(status, manifest));
                self.note_failure(error, Some(manifest), Retry::AfterPause);
            }
        }
        self.last_failure = included_files_check.and(v2_check).err();
        // Pruning and the drill are safe to interrupt, and are repeated after the next backup.
        let maintenance = async {
            self.expect_next_backup(manifest, "pruning");
            self.report_second_cluster(manifest).await;
            self.refresh_health().await;
            // Without a quorum the backup may be stale. Skip pruning, so that such backups do not
            // displace those that a quorum has confirmed.
            if manifest.has_quorum() {
                self.prune().await;
                self.expect_next_backup(manifest, "a drill");
                self.run_due_drill(manifest).await;
            }
        };
        stop.run_until_cancelled(Box::pin(maintenance)).await;
    }

    /// Makes the watchdog report `activity` as the cause if the next backup does not start on time.
    fn expect_next_backup(&self, last: &Manifest, activity: &str) {
        let next = self.options.rules.schedule.next_delayed(last.started_at, self.options.jitter);
        // A backup that took longer than the period has already delayed the next one.
        let Ok(due_at) = next.map(|next| next.max(last.finished_at)) else { return };
        self.status.update_if_changed(|status| status.next_run_at = Some(due_at));
        let overdue = format!("the backup due at {due_at:.0} is waiting for {activity}");
        self.set_watchdog_deadline(due_at, overdue);
    }

    /// Notifies once. Another backup would lack the keys too, so this is no failure to retry.
    fn note_v2_keys(&self, error: &BackupError) {
        let known = self.status.status().store_problems;
        if known.iter().all(|(cause, _)| *cause != Cause::LacksV2Keys) {
            let hint = error.hint().map(|hint| hint.render(&self.options.place));
            tracing::error!(hint, "{error}");
            self.notifications.send(Event::of_error(Kind::CheckFailed, error));
            let problem = (Cause::LacksV2Keys, error.to_string());
            self.status.update(|status| status.store_problems.push(problem));
        }
    }

    fn note_success(&mut self, manifest: &Manifest) {
        self.retry = Retry::OnSchedule;
        self.notifications.send(Event::succeeded(manifest));
        self.manager.status(&format!("backup {} stored", manifest.id));
        self.status.update(|status| {
            status.state = DaemonState::Waiting;
            note_stored(status, manifest);
            status.last_error = None;
            status.n_failures = 0;
        });
    }

    pub(super) fn note_failure(
        &mut self,
        error: &BackupError,
        backup: Option<&Manifest>,
        retry: Retry,
    ) {
        self.retry = retry;
        let event = Event::of_error(Kind::BackupFailed, error);
        let event = match backup {
            Some(backup) => event.about(backup),
            None => Event { timeline: self.status.status().timeline, ..event },
        };
        if matches!(error, BackupError::Cluster { .. } | BackupError::NoQuorum) {
            self.notifications.send_symptom(event);
        } else {
            self.notifications.send(event);
        }
        let hint = error.hint().map(|hint| hint.render(&self.options.place));
        tracing::error!(%error, hint, "backup failed");
        self.manager.status(&format!("failing: {error}"));
        self.status.update(|status| {
            status.state = DaemonState::Failing;
            status.last_error = Some(error.to_string());
            // `n_failures` counts consecutive failures, and `n_failed` all failures since the agent started.
            status.n_failures += 1;
            status.n_failed += 1;
        });
    }

    /// A failed heartbeat is reported, but does not fail the backup.
    async fn send_heartbeat(&mut self) {
        let Some(heartbeat) = &self.connections.heartbeat else { return };
        let error = heartbeat.call(None).await.err();
        if let Some(error) = &error {
            tracing::warn!(%error, "backup stored, but the heartbeat URL is unreachable");
        }
        self.status.update(|status| status.last_heartbeat_error = error);
    }
}

fn note_stored(status: &mut Status, manifest: &Manifest) {
    status.last_backup_id = Some(manifest.id.to_string());
    status.last_success_at = Some(manifest.started_at);
    status.n_stored += 1;
    // A new backup fixes every other problem. The next read of the store confirms that.
    let remains = |cause| {
        matches!(
            cause,
            Cause::PruningFails | Cause::DrillFails | Cause::LacksV2Keys | Cause::MissingKey
        )
    };
    status.store_problems.retain(|(cause, _)| remains(*cause));
    status.lasting_problem.take_if(|cause| !remains(*cause));
    status.last_backup = Some(LastBackup {
        revision: manifest.snapshot.revision,
        size_bytes: manifest.snapshot.size_bytes,
        stored_bytes: manifest.snapshot.object_bytes(),
        seconds: manifest.finished_at.duration_since(manifest.started_at).as_secs_f64(),
    });
    status.corrupt_members =
        manifest.contradicting().map(|answer| answer.endpoint.clone()).collect();
}

fn is_store_outage(error: &BackupError) -> bool {
    match error {
        BackupError::Store { retryable, .. } => *retryable,
        // What NFS, SMB and FUSE mounts return while their server is away.
        BackupError::Io { source, .. } => matches!(
            Errno::from_io_error(source),
            Some(Errno::IO | Errno::STALE | Errno::TIMEDOUT | Errno::HOSTDOWN | Errno::NOTCONN)
        ),
        _ => false,
    }
}

/// After a stop signal, lets a backup continue for `grace` before cancelling it.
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
    tracing::info!(?grace, "stopping: waiting for the running backup");
    tokio::time::timeout(grace, run).await.unwrap_or(Err(BackupError::Cancelled))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_errors_are_outages() {
        let error =
            |errno: Errno| BackupError::io("write", std::path::Path::new("a"))(errno.into());
        let errors = [Errno::STALE, Errno::NOSPC, Errno::ACCESS].map(error);
        assert_eq!(errors.each_ref().map(is_store_outage), [true, false, false]);
    }

    /// A run that exceeds the grace period is cancelled.
    #[tokio::test(start_paused = true)]
    async fn a_run_may_finish_within_the_grace_period() {
        let stop = CancellationToken::new();
        stop.cancel();
        let run = |seconds| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok(seconds)
        };
        let grace = Duration::from_secs(30);
        assert_eq!(with_grace(run(29), &stop, grace).await.expect("finished"), 29);
        assert!(matches!(with_grace(run(31), &stop, grace).await, Err(BackupError::Cancelled)));
    }
}
