//! Keeps the health verdict in the active agent's status current, and replaces backups that have disappeared.
//!
//! Reading the whole store is costly. Between reads, the agent only asks each store whether it has the newest backup,
//! and whether a backup was marked damaged.
//!
//! The verdict is the result of `Health::assess`, which `status` and `check` report too. A key loss is the disappearance
//! of most keys; its alert lasts while the backups from before it are pinned (exempt from retention).

use std::convert::Infallible;
use std::time::Duration;

use jiff::SignedDuration;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::quarantine::quarantine_object;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::{ObjectKind, object_kind};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::health::{AgentState, Cause, Health, Limits};
use quorate_backup::notify::{Event, Kind};
use quorate_backup::store::{Replica, StoredObject, replicas, while_responsive};
use tokio::time::Instant;

use super::state::Daemon;

const TICK: Duration = Duration::from_secs(1);
/// How often the pins of a key loss are checked, so that the alert clears soon after `unpin`.
const CHECK_PINS_EVERY_TICKS: u64 = 5;
/// How often a healthy store is read in full. This also notices what a separate `backup now` has recorded.
const READ_EVERY: Duration = Duration::from_secs(5 * 60);
/// How long a slow store may delay a backup with each probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl Daemon {
    /// Runs between backups. Reads the store again when the health verdict may be out of date.
    pub(super) async fn watch_store(&mut self) -> Infallible {
        let (mut probed_at, mut n_ticks) = (Instant::now(), 0_u64);
        loop {
            tokio::time::sleep(TICK).await;
            n_ticks += 1;
            let mut is_stale = self.is_read_due();
            if probed_at.elapsed() >= self.options.overdue_after {
                probed_at = Instant::now();
                is_stale |= self.has_newest_changed().await;
                // An operator may have repeated the drill, or accepted the loss of v2 keys.
                let status = self.status.status();
                is_stale |= status.ready && !status.healthy;
            }
            is_stale |= Box::pin(self.probe_old_clusters()).await;
            if n_ticks.is_multiple_of(CHECK_PINS_EVERY_TICKS) {
                for pin in &self.key_loss_pins {
                    is_stale = is_stale || matches!(self.store.stat(pin).await, Ok(None));
                }
            }
            if is_stale {
                self.refresh_health().await;
            }
        }
    }

    /// Flags for the state of recording, pruning and the lease, only ever compared. When one changes, so may the verdict.
    fn activity(&self) -> [bool; 5] {
        let status = self.status.status();
        [
            status.recorded_at.is_some(),
            status.recording_error.is_some(),
            status.recording_lacks.is_some(),
            status.last_prune_error.is_some(),
            status.lease_error.is_some(),
        ]
    }

    fn is_read_due(&self) -> bool {
        let watch = &self.store_watch;
        // Back off, so that a short problem clears quickly and a lasting one costs no extra requests.
        let pause = watch
            .failing_since
            .or(watch.degraded_since)
            .map_or(READ_EVERY, |at| READ_EVERY.min(at.elapsed() / 4));
        watch.read_at.is_none_or(|at| at.elapsed() >= pause) || watch.activity != self.activity()
    }

    /// Whether the newest backup has left a store, or has returned to one, or may have been marked damaged.
    async fn has_newest_changed(&mut self) -> bool {
        let Some(newest) = &self.store_watch.newest else { return false };
        let marks = quarantine_object(&newest.cluster_id);
        let mut n_lacking = 0;
        let mut marks_bytes = 0;
        for replica in replicas(&self.store) {
            let store = replica.store.as_ref();
            let found = while_responsive(store, store.stat(&newest.snapshot.object)).await;
            n_lacking += usize::from(!matches!(found, Ok(Some(_))));
            if found.is_ok()
                && let Ok(Some(object)) = while_responsive(store, store.stat(&marks)).await
            {
                marks_bytes += object.size;
            }
        }
        let watch = &mut self.store_watch;
        let has_changed = watch.n_lacking != n_lacking || watch.marks_bytes != marks_bytes;
        watch.n_lacking = n_lacking;
        watch.marks_bytes = marks_bytes;
        has_changed
    }

    /// Runs before each backup, because once the new one is stored, the loss of the previous one would look like pruning.
    /// Returns the stores that have the previous one.
    pub(super) async fn report_lost_backups(&mut self) -> Vec<Replica> {
        let Some(newest) = &self.store_watch.newest else { return Vec::new() };
        let (mut holders, mut is_missing) = (Vec::new(), false);
        for replica in replicas(&self.store).into_iter().filter(|replica| !replica.is_unavailable())
        {
            match probe(&replica, newest).await {
                Some(true) => holders.push(replica),
                Some(false) => is_missing = true,
                None => {}
            }
        }
        if is_missing {
            self.refresh_health().await;
            // The backup that follows is the replacement.
            self.requests.backup_started();
        }
        holders
    }

    /// Reports those of the `holders` that were emptied while `stored` was taken. Must precede pruning, which can
    /// leave the same store behind.
    pub(super) async fn report_emptied_stores(&mut self, holders: &[Replica], stored: &Manifest) {
        let Some(previous) = &self.store_watch.newest else { return };
        let is_other_backup = |StoredObject { name, .. }: &StoredObject| {
            let timeline = name.split('/').next().unwrap_or_default();
            cluster_of(timeline) == cluster_of(&previous.cluster_id)
                && matches!(object_kind(name), ObjectKind::Manifest(id) if id != stored.id)
        };
        let mut emptied = Vec::new();
        for replica in holders {
            if probe(replica, previous).await == Some(false)
                && replica.store.list().await.is_ok_and(|all| !all.iter().any(is_other_backup))
            {
                emptied.push(replica.store.describe());
            }
        }
        if !emptied.is_empty() {
            let message = format!("the backups in {} have disappeared", emptied.join(", "));
            tracing::error!("{message}");
            self.notifications.send(Event::new(Kind::BackupFailed, message));
            // Otherwise the next read of the store could report the same loss.
            self.store_watch.newest = None;
        }
    }

    pub(super) async fn refresh_health(&mut self) {
        self.store_watch.activity = self.activity();
        match Catalogue::read(self.store.as_ref()).await {
            Ok(catalogue) => self.report_health(&catalogue).await,
            Err(error) => self.publish_problem(vec![(Cause::Unreadable, error)]),
        }
    }

    pub(super) async fn report_health(&mut self, catalogue: &Catalogue) {
        self.report_timeline(catalogue);
        self.report_two_clusters(catalogue);
        let problems = match self.assess(catalogue).await {
            Ok(mut health) => {
                self.replace_lost_backups(catalogue, Some(&health));
                self.report_failing_stores(health.failing_stores.as_ref());
                self.report_drill(catalogue, &mut health).await;
                let is_lasting = self.store_watch.is_degraded_reported;
                health.failing_stores.take_if(|_| !is_lasting);
                let warning = health.warning().map(|warning| warning.render(&self.options.place));
                self.status.update_if_changed(|status| status.store_warning = warning);
                health.problems
            }
            Err(error @ (BackupError::Store { .. } | BackupError::Io { .. })) => {
                vec![(Cause::Unreadable, error)]
            }
            Err(
                error @ (BackupError::EmptyStore { .. }
                | BackupError::NotFound { .. }
                | BackupError::Integrity { .. }),
            ) => {
                // A listing skips a store that fails, and that one may have the backups.
                if !self.store.replicas().iter().any(Replica::is_unavailable) {
                    self.replace_lost_backups(catalogue, None);
                }
                vec![(Cause::NoBackup, error)]
            }
            // Several clusters share the store, and this agent's cluster has not responded yet.
            Err(_) => Vec::new(),
        };
        self.publish_problem(problems);
    }

    /// Notifies once about a store that keeps failing. The agent stays healthy, because enough others have the backups.
    fn report_failing_stores(&mut self, error: Option<&BackupError>) {
        let (outage_max, watch) = (self.outage_max(), &mut self.store_watch);
        watch.degraded_since = error.map(|_| watch.degraded_since.unwrap_or_else(Instant::now));
        let lasting =
            error.filter(|_| watch.degraded_since.is_some_and(|at| at.elapsed() >= outage_max));
        let was_reported = std::mem::replace(&mut watch.is_degraded_reported, lasting.is_some());
        if let Some(error) = lasting.filter(|_| !was_reported) {
            tracing::error!("{error}");
            self.notifications.send(Event::of_error(Kind::StoreFailed, error));
        }
    }

    async fn assess(&self, catalogue: &Catalogue) -> Result<Health> {
        let cadence = self.options.cadence();
        let limits = Limits {
            // In a time zone without a name, only the watchdog knows when a backup is late.
            max_age: if cadence.is_none() { Some(SignedDuration::MAX) } else { None },
            ignore_recording: self.options.rules.delta_every.is_none(),
            ..Limits::default()
        };
        // The status has this agent's own failures, which change between reads.
        let own = AgentState { is_running: true, cadence, ..AgentState::default() };
        let scope = self.timeline.as_deref().map(cluster_of);
        let assessed = Health::assess(&self.store, catalogue, scope, limits, Some(&own));
        let mut health = Box::pin(assessed).await?;
        health.offer(catalogue, &self.connections.backup_options.packing.keys);
        Ok(health)
    }

    /// Alerts and requests a new backup if the newest one has disappeared or is damaged, or a store has become empty.
    /// Reacts only to a change since the last read, so that a store that never lists a backup cannot cause a loop.
    fn replace_lost_backups(&mut self, catalogue: &Catalogue, health: Option<&Health>) {
        let stores = health.map_or(&[][..], |health| health.stores.as_slice());
        let (watch, taken_at) = (&mut self.store_watch, health.and_then(|health| health.taken_at));
        let previous =
            std::mem::replace(&mut watch.newest, health.map(|health| health.newest.clone()));
        // A store that has missed the first backup of a timeline has lost nothing.
        if previous.as_ref().map(|backup| &backup.cluster_id)
            != health.map(|health| &health.newest.cluster_id)
        {
            watch.n_empty = stores.len();
        }
        if stores.iter().any(|summary| summary.error.is_some()) {
            return;
        }
        let empty = stores.iter().filter(|summary| summary.n_backups == 0);
        let empty: Vec<_> = empty.map(|summary| summary.store.as_str()).collect();
        let has_more_empty = empty.len() > watch.n_empty;
        let is_gone =
            |old: &Manifest| catalogue.valid_backups(None).all(|backup| backup.id != old.id);
        // The store was emptied, and has received a new backup since.
        let is_refilled = previous.as_ref().is_some_and(|old| has_started_over(catalogue, old));
        // Pruning also removes `previous`, but only after a later backup.
        let lost =
            previous.filter(|old| (is_refilled || taken_at < watch.taken_at) && is_gone(old));
        (watch.taken_at, watch.n_empty) = (taken_at, empty.len());
        // Another process may have taken it since the last read, so that `previous` is still valid.
        let damaged = health.and_then(|health| catalogue.damaged_newest(&health.newest.cluster_id));
        let damaged = damaged.map(|backup| backup.id.clone());
        let is_newly_damaged = damaged != watch.damaged;
        watch.damaged.clone_from(&damaged);
        let message = match lost {
            Some(Manifest { id, .. }) => {
                self.status.update(|status| {
                    (status.last_success_at, status.last_backup_id, status.last_backup) =
                        (taken_at, None, None);
                });
                match health {
                    Some(_) if !is_refilled => {
                        format!("the newest backup, {id}, is missing or damaged")
                    }
                    _ => format!("the backups in {} have disappeared", self.store.describe()),
                }
            }
            None if has_more_empty => {
                format!("{} no longer has a current backup", empty.join(", "))
            }
            None => match damaged {
                Some(id) if is_newly_damaged => format!("the newest backup, {id}, is damaged"),
                _ => return,
            },
        };
        tracing::error!("{message}; taking a new backup");
        watch.n_lacking = 0;
        self.notifications.send(Event::new(Kind::BackupFailed, message));
        self.requests.request_fresh();
    }

    /// Writes the problems into the status, except those that are reported elsewhere. Notifies about one that lasts.
    fn publish_problem(&mut self, mut problems: Vec<(Cause, BackupError)>) {
        let (status, outage_max) = (self.status.status(), self.outage_max());
        let rules = &self.options.rules;
        problems.retain(|(cause, _)| match cause {
            // `report_timeline` has published it, with the advice.
            Cause::KeyLoss => false,
            // Likewise `report_two_clusters`.
            Cause::TwoClusters => false,
            // A running recorder knows its position sooner than the store does.
            Cause::RecordingStopped => status.recorded_at.is_none(),
            // An agent that does not prune could never clear this.
            Cause::PruningFails => {
                replicas(&self.store).iter().any(|replica| !rules.retention_in(replica).is_empty())
            }
            _ => true,
        });
        let (watch, now) = (&mut self.store_watch, Instant::now());
        watch.read_at = Some(now);
        let mut serious = problems.iter().filter(|(cause, _)| cause.affects_readiness()).peekable();
        watch.failing_since = serious.peek().map(|_| watch.failing_since.unwrap_or(now));
        // Nobody has to act on a short outage and the backfill after it, unlike on missing backups or failed pruning.
        // A starting agent (`is_reading_store`) cannot know that the outage is short.
        let is_tolerated = status.lasting_problem.is_none()
            && !status.is_reading_store
            && watch.failing_since.is_some_and(|since| now - since < outage_max);
        let lasting = serious.find(|(cause, _)| {
            !is_tolerated || matches!(cause, Cause::NoBackup | Cause::PruningFails)
        });
        if status.ready
            && let Some((cause, error)) = lasting
        {
            tracing::error!("{error}");
            // `replace_lost_backups` has notified about that one.
            if *cause != Cause::NoBackup {
                self.notifications.send(Event::of_error(Kind::CheckFailed, error));
            }
        }
        let texts = problems.iter().map(|(cause, error)| (*cause, error.to_string()));
        self.status.update_if_changed(|status| {
            status.store_problems = texts.collect();
            status.lasting_problem = lasting.map(|(cause, _)| *cause);
            status.is_reading_store = false;
        });
    }
}

/// Whether a store has a backup's snapshot. `None` if it fails or is slow.
async fn probe(replica: &Replica, backup: &Manifest) -> Option<bool> {
    let stat = replica.store.stat(&backup.snapshot.object);
    Some(tokio::time::timeout(PROBE_TIMEOUT, stat).await.ok()?.ok()?.is_some())
}

/// Whether a backup later than `old` found the store empty. Pruning never changes a timeline's origin.
fn has_started_over(catalogue: &Catalogue, old: &Manifest) -> bool {
    let first = catalogue.origin(cluster_of(&old.cluster_id));
    first.is_some_and(|origin| origin.parent.is_none() && origin.began_at > old.finished_at)
        && catalogue.origin(&old.cluster_id)
            != old.lineage.as_ref().and_then(|lineage| lineage.origin.as_ref())
}
