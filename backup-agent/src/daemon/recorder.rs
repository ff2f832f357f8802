//! Records every change between full backups. This file keeps the recorder connected and reports its state; `session` does the work on
//! one member, and `timeline::Recording` decides what may be stored.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_advice::Place;
use quorate_backup::format::encryption::Keys;
use quorate_backup::store::SnapshotStore;
use quorate_backup::timeline::NeedsBackup;
use quorate_client::Client;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::backfill::{Progress, keep_stores_complete};
use super::backup_requests::BackupRequests;
use super::interruption::Interruption;
use super::reload::Connections;
use super::session::{Session, SessionState};
use super::status_file::StatusFile;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a blocked recorder checks whether another agent has stored the backup that it needs.
const BLOCKED_RETRY: Duration = Duration::from_secs(30);
/// If a new backup does not unblock recording, the recorder waits this long before it requests another. The pause
/// doubles each time.
const REQUEST_PAUSE: Duration = Duration::from_secs(2);
const REQUEST_PAUSE_MAX: Duration = Duration::from_secs(15 * 60);
/// Recording counts as failing once `recorded_at` has not advanced for `--delta-every` plus this long.
const STALL_MARGIN: Duration = Duration::from_secs(30);

pub struct Recorder {
    pub client: Client,
    pub reloads: watch::Receiver<Arc<Connections>>,
    pub progress: watch::Sender<Progress>,
    pub status: StatusFile,
    pub keys: Keys,
    pub spool_dir: PathBuf,
    /// How often a delta is written while there are changes.
    pub every: Duration,
    /// How long fewer than `--stores-needed` stores may be complete before the agent is unhealthy.
    pub outage_max: Duration,
    pub requests: BackupRequests,
    pub place: Place,
}

impl Recorder {
    /// The store with its newest keys and CAs, which may be what the buffered changes are waiting for.
    pub fn store(&self) -> Arc<dyn SnapshotStore> {
        Arc::clone(&self.reloads.borrow().store)
    }

    /// Records until `stop` is cancelled, and then stores what it has received.
    pub async fn run(mut self, stop: CancellationToken) {
        let watchdog = watchdog(self.status.clone(), self.every + STALL_MARGIN);
        let (store, status) = (self.store(), self.status.clone());
        let backfill = keep_stores_complete(
            store,
            self.progress.subscribe(),
            status,
            self.outage_max,
            self.place.clone(),
        );
        tokio::select! {
            () = Box::pin(self.record(&stop)) => {}
            () = Box::pin(backfill) => {}
            () = watchdog => {}
        }
    }

    /// Runs one session after another, cycling through the endpoints. Requests a full backup when a session cannot
    /// continue without one.
    async fn record(&mut self, stop: &CancellationToken) {
        let endpoints = self.client.endpoints();
        let mut state = SessionState::new(self.requests.subscribe());
        // Both counts restart when a session confirms a recording.
        let (mut n_failures, mut n_backup_requests, mut awaits_backup) = (0, 0, false);
        for endpoint in endpoints.iter().cycle() {
            if state.backups.has_changed().unwrap_or_default() {
                awaits_backup = false;
            }
            let interruption = Box::pin(Session::run(self, &mut state, endpoint, stop)).await;
            if std::mem::take(&mut state.has_confirmed) {
                (n_failures, n_backup_requests, awaits_backup) = (0, 0, false);
            }
            // Wait on a clone of the receiver, so that the original still reports the backup as new to the next
            // session.
            let mut backups = state.backups.clone();
            let pause = match interruption {
                Interruption::Stopped => return,
                Interruption::Outdated => continue,
                Interruption::Broken(error) => {
                    if n_failures < endpoints.len() || state.should_log() {
                        tracing::warn!(endpoint, %error, "recording interrupted, reconnecting");
                    }
                    // A member restart is not a failure, as long as the recorder can switch to another member.
                    n_failures += 1;
                    if n_failures > endpoints.len() {
                        self.status.update(|status| status.recording_error = Some(error));
                    }
                    // A session that cannot connect leaves a backup unseen, which must not cancel every pause.
                    backups.mark_unchanged();
                    RETRY_PAUSE
                }
                Interruption::NeedsBackup(reason) => {
                    match reason {
                        NeedsBackup::NoBase
                        | NeedsBackup::Unproved(_)
                        | NeedsBackup::Compacted(_) => {
                            tracing::info!(%reason, "recording needs a full backup")
                        }
                        _ => tracing::warn!(%reason, "recording needs a full backup"),
                    }
                    if n_backup_requests > 0 {
                        let error = format!("recording is waiting for a full backup: {reason}");
                        self.status.update(|status| status.recording_error = Some(error));
                    }
                    if !awaits_backup && !state.backups.has_changed().unwrap_or_default() {
                        if stop.run_until_cancelled(back_off(n_backup_requests)).await.is_none() {
                            return;
                        }
                        self.requests.request_to_resume();
                        (n_backup_requests, awaits_backup) = (n_backup_requests + 1, true);
                    }
                    BLOCKED_RETRY
                }
            };
            let woken = tokio::time::timeout(pause, backups.changed());
            if stop.run_until_cancelled(woken).await.is_none() {
                return;
            }
        }
    }
}

async fn back_off(n_backup_requests: u32) {
    let factor = 2_u32.saturating_pow(n_backup_requests) - 1;
    tokio::time::sleep(REQUEST_PAUSE.saturating_mul(factor).min(REQUEST_PAUSE_MAX)).await;
}

/// Reports a failure whenever `recorded_at` stops advancing, regardless of where the recorder is stuck.
async fn watchdog(status: StatusFile, limit: Duration) {
    let (mut seen, mut seen_at) = (status.status().recorded_at, Instant::now());
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let current = status.status();
        if current.recorded_at != seen {
            (seen, seen_at) = (current.recorded_at, Instant::now());
        } else if seen_at.elapsed() > limit && current.recording_error.is_none() {
            let error = format!("no recording has been confirmed for {} s", limit.as_secs());
            tracing::error!("{error}");
            status.update(|status| status.recording_error = Some(error));
        }
    }
}
