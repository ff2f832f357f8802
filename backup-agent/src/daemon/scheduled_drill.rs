//! Scheduled restore drills. When one is due, it runs after the next backup.

use jiff::Timestamp;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::notes::{Failure, PassedDrill};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::selector;
use quorate_backup::health::{Cause, Health, Offer};
use quorate_backup::notify::{Event, Kind};
use quorate_backup::policy::{Due, Jitter, Schedule, next_due};
use quorate_backup::resolve::{Request, Target};
use quorate_backup::restore::drill::{Drill, default_server};
use quorate_backup::restore::loopback_server::in_one_line;
use quorate_backup::system::spool::Spool;

use super::reload::Connections;
use super::state::{Daemon, DaemonOptions};

impl Daemon {
    /// A failed drill is reported, and repeated after the next backup.
    pub(super) async fn run_due_drill(&mut self, manifest: &Manifest) {
        let Some(schedule) = &self.options.rules.drills else { return };
        self.manager.status("running a restore drill");
        let deadline = self.options.deadline;
        let drill = Box::pin(drill_if_due(schedule, &self.options, &self.connections, manifest));
        let timed_out = BackupError::Server { what: format!("not finished within {deadline:?}") };
        match tokio::time::timeout(deadline, drill).await.unwrap_or(Err(timed_out)) {
            Ok(None) => return,
            Ok(Some(_)) => {}
            Err(error) => {
                tracing::error!(%error, "drill failed");
                self.notifications.send(Event::of_error(Kind::DrillFailed, &error).about(manifest));
                self.note_drill_failure(&manifest.cluster_id, Some(&error)).await;
                let error = format!("the backup is stored, but its drill failed: {error}");
                self.status.update(|status| {
                    status.last_error = Some(error.clone());
                    status.last_drill_error = Some(error);
                });
            }
        }
        self.refresh_health().await;
    }

    /// Keeps the failure in the store, so that it survives a restart and `status` finds it on any host. `None` removes it.
    async fn note_drill_failure(&self, timeline: &str, error: Option<&BackupError>) {
        let noted = async {
            let catalogue = Catalogue::read(&*self.store).await?;
            let mut notes = catalogue.notes(timeline).clone();
            let previous = notes.drill_fails.take();
            notes.drill_fails = error.map(|error| Failure {
                since: catalogue
                    .drill_failure(timeline)
                    .map_or_else(Timestamp::now, |(_, first)| first.since),
                error: in_one_line(&error.to_string()),
            });
            if notes.drill_fails == previous {
                Ok(())
            } else {
                notes.write(&*self.store, timeline).await
            }
        };
        if let Err(error) = Box::pin(noted).await {
            tracing::warn!(%error, "cannot note the result of the drill in the store");
        }
    }

    /// Takes the result of the last drill from the store, because another agent or an operator may have run it.
    pub(super) async fn report_drill(&self, catalogue: &Catalogue, health: &mut Health) {
        if self.options.rules.drills.is_none() {
            // Drills were turned off, so nothing else would ever clear the failure.
            if let Some((timeline, _)) = catalogue.drill_failure(&health.newest.cluster_id) {
                self.note_drill_failure(timeline, None).await;
            }
            health.problems.retain(|(cause, _)| *cause != Cause::DrillFails);
            return;
        }
        let passed_at = health.notes.proved.as_ref().map(|drill| drill.at);
        self.status.update_if_changed(|status| {
            if passed_at > status.last_proved_at {
                (status.last_proved_at, status.last_drill_error) = (passed_at, None);
            }
            if let Some(failure) = &health.notes.drill_fails {
                status.last_drill_error.get_or_insert_with(|| failure.error.clone());
            }
        });
    }
}

async fn drill_if_due(
    schedule: &Schedule,
    options: &DaemonOptions,
    connections: &Connections,
    manifest: &Manifest,
) -> Result<Option<PassedDrill>> {
    let (store, backup_options) = (connections.store.as_ref(), &connections.backup_options);
    let catalogue = Catalogue::read(store).await?;
    let last = catalogue.last_drill(&manifest.cluster_id).map(|passed| passed.at);
    let due = next_due(schedule, Jitter::default(), last, Timestamp::now())?;
    if matches!(due, Due::At(_)) && catalogue.drill_failure(&manifest.cluster_id).is_none() {
        return Ok(None);
    }
    let (cluster, keys) = (&connections.client, &backup_options.packing.keys);
    // The policy is for all hosts. One that cannot run a drill has learned nothing about the backups.
    if keys.encrypts() && !keys.decrypts_own() {
        tracing::info!("skipping the drill, because this host has no private key");
        return Ok(None);
    }
    let Some(binary) = options.server_binary.clone().or_else(|| default_server(Some(manifest)))
    else {
        tracing::info!("skipping the drill, because this host has no server binary");
        return Ok(None);
    };
    let spool = Spool::open(&backup_options.spool_dir)?;
    let drill = Drill {
        binary: &binary,
        credentials: cluster.config().credentials.clone(),
        cluster: Some(cluster),
        place: &options.place,
    };
    let (scope, target) = (selector(&manifest.cluster_id), &target(&catalogue, manifest, keys));
    let request = Request {
        store,
        keys,
        scope: Some(&scope),
        target,
        directory: spool.path(),
        may_mark: true,
    };
    let report = match drill.run(&request, &catalogue).await {
        // Such as for lack of space or of root's password. If drills have worked before, somebody relies on them.
        Err(error @ BackupError::Refused { .. }) if last.is_none() => {
            tracing::info!(%error, "skipping the drill, because it cannot run on this host");
            return Ok(None);
        }
        result => result?,
    };
    report.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    tracing::info!(id = %report.id, revision = report.revision, seconds = report.seconds, not_compared = report.not_compared, lacks_v2_keys = report.lacks_v2_keys, "restore drill passed");
    report.record(store, &catalogue).await.map(Some)
}

/// The newest recorded state. The backup that was just taken has hardly any deltas yet, so this starts from the one before
/// it if it can, and replays as much as a restore ever has to.
fn target(catalogue: &Catalogue, newest: &Manifest, keys: &Keys) -> Target {
    let (timeline, revision) = (newest.cluster_id.as_str(), newest.snapshot.revision);
    let older = catalogue
        .valid_backups(Some(timeline))
        .filter(|backup| backup.snapshot.revision < revision);
    let recorded = catalogue.checkpoint(timeline).and_then(|checkpoint| checkpoint.confirmed);
    let offer = Offer::of(catalogue, timeline, keys, recorded.map(|confirmed| confirmed.revision));
    match catalogue.newest_among(older).zip(offer.restorable) {
        Some((base, window))
            if (window.from..window.to).contains(&base.snapshot.revision)
                && base.captured_at() >= window.since =>
        {
            Target::RevisionFrom(base.id.clone(), window.to)
        }
        _ => Target::LatestRecorded,
    }
}
