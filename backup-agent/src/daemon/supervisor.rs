//! The scheduled agent's lifecycle: starts the background tasks, alternates between the standby and active roles, and
//! shuts down in order.
//!
//! Several agents elect one active agent through a lease in the store. A verdict is an agent's assessment of the store's
//! health.

use std::time::Duration;

use quorate_advice::Place;
use quorate_backup::catalogue::lease_watch::LeaseWatch;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::health::Cause;
use quorate_backup::notify::{Event, Kind};
use quorate_net::ServiceManager;
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::cluster_alerts::ClusterAlerts;
use super::election::{Decision, Election};
use super::fence::Fence;
use super::members::{MembersFile, follow};
use super::notifications::Notifications;
use super::policy::Follower;
use super::probe::{Reachability, keep_probing};
use super::reload::Reloader;
use super::roster::Attendance;
use super::state::{Daemon, DaemonOptions};
use super::status_file::{DaemonState, Report, Role, Status, StatusFile};
use super::{member_files, store_outage, watchdog};

/// How long queued notifications may delay the exit after a signal.
const DELIVERY_GRACE: Duration = Duration::from_secs(10);

impl Daemon {
    /// Runs until `stop` is cancelled, or the `--runs` backups are done.
    pub async fn run(
        reloader: Reloader,
        options: DaemonOptions,
        status: StatusFile,
        manager: ServiceManager,
        hangups: Signal,
        stop: &CancellationToken,
    ) -> Result<()> {
        let store = reloader.current().store.describe();
        tracing::info!(schedule = %options.rules.schedule.expression(), %store, "agent started");
        // Once systemd reports the start, the status file must be this process's.
        status.update_if_changed(|status| status.cadence = options.cadence());
        if let Err(error) = manager.ready("waiting") {
            tracing::warn!(%error, "cannot notify the service manager");
        }
        let (mut helpers, mut election) = (JoinSet::new(), JoinSet::new());
        let resign = CancellationToken::new();
        // With `--runs`, skip the election. As a standby, the agent would never complete its runs and so would never
        // exit.
        let role = if options.runs_max.is_some() { Role::Uncoordinated } else { Role::Starting };
        let decisions = watch::Sender::new(Decision::new(role));
        let (notifications, delivery) = Notifications::start(
            reloader.subscribe(),
            decisions.subscribe(),
            status.clone(),
            &options,
        );
        let follower = Follower::new(&options, status.clone(), notifications.clone());
        if role == Role::Starting {
            let (contact, contacts) = watch::channel(None);
            let known_id = options.members.as_ref().and_then(MembersFile::cluster_id);
            let every = options.lease_duration / 6;
            helpers.spawn(keep_probing(reloader.subscribe(), contact, known_id, every));
            let every = options.lease_duration / 3;
            helpers.spawn(follower.clone().run(reloader.subscribe(), contacts.clone(), every));
            let campaign =
                Election::new(reloader.subscribe(), follower.clone(), status.clone(), &options);
            election.spawn(campaign.run(contacts, decisions.clone(), resign.clone()));
            let attendance = Attendance::new(reloader.subscribe(), status.clone(), &options);
            election.spawn(attendance.run(decisions.subscribe(), resign.clone()));
            helpers.spawn(member_files::run(reloader.subscribe(), follower.clone()));
        }
        let mut daemon = Self::new(
            reloader.clone(),
            options,
            follower,
            status.clone(),
            manager,
            notifications,
            decisions.subscribe(),
        );
        daemon.start_monitors(&mut helpers);
        let (members, every) = (daemon.options.members.clone(), daemon.options.lease_duration / 6);
        let result = tokio::select! {
            result = Box::pin(daemon.alternate(stop)) => result,
            never = Box::pin(reloader.clone().watch(hangups)) => match never {},
            never = Box::pin(follow(&reloader, members, every)) => match never {},
        };
        daemon.manager.stopping();
        let n_runs = daemon.n_runs;
        // The recorder has stored its last changes, so a successor can resume from them.
        resign.cancel();
        election.join_all().await;
        helpers.shutdown().await;
        drop(daemon);
        tokio::select! {
            _ = delivery => {}
            () = async { stop.cancelled().await; tokio::time::sleep(DELIVERY_GRACE).await } => {}
        }
        status.update(|status| status.state = DaemonState::Stopped);
        tracing::info!(n_runs, "agent stopped");
        result
    }

    fn start_monitors(&self, helpers: &mut JoinSet<()>) {
        helpers.spawn(watchdog::run(
            self.watchdog_deadline.subscribe(),
            self.status.clone(),
            self.notifications.clone(),
            self.options.overdue_after,
        ));
        helpers.spawn(store_outage::run(self.reloader.subscribe(), self.status.clone()));
        if self.options.runs_max.is_some() {
            return;
        }
        let fence = Fence {
            connections: self.reloader.subscribe(),
            notifications: self.notifications.clone(),
            place: self.options.place.clone(),
            leases: LeaseWatch::default(),
        };
        helpers.spawn(fence.run(self.options.lease_duration / 6));
        let alerts = ClusterAlerts {
            connections: self.reloader.subscribe(),
            decisions: self.decisions.clone(),
            status: self.status.clone(),
            notifications: self.notifications.clone(),
            options: self.options.clone(),
        };
        helpers.spawn(alerts.run());
    }

    /// Alternates between standing by and working as the active agent, until the agent stops.
    async fn alternate(&mut self, stop: &CancellationToken) -> Result<()> {
        while stop.run_until_cancelled(self.stand_by()).await.is_some() {
            let tenure = stop.child_token();
            let mut tracker = JoinSet::new();
            tracker.spawn(track_role(self.decisions.clone(), self.status.clone(), tenure.clone()));
            let result = self.work(&tenure).await;
            tracker.shutdown().await;
            if result.is_err() || self.has_done_all_runs() {
                return result;
            }
        }
        Ok(())
    }

    /// Mirrors the active agent's report until this agent has to work.
    async fn stand_by(&mut self) {
        self.watchdog_deadline.send_replace(None);
        let mut standby_since = None;
        let mut starting_since = None;
        let mut had_mismatch = false;
        loop {
            let decision = self.decisions.borrow_and_update().clone();
            if decision.role.is_working() {
                return self.status.update(|status| {
                    (status.role, status.lease_error) = (decision.role, decision.error);
                    (status.active_agent, status.standby_problem) = (None, None);
                    // Clear the mirrored timestamps. If this agent neither records nor runs drills, they would become stale and
                    // trigger alerts.
                    (status.recorded_at, status.recorded_revision) = (None, None);
                    status.last_proved_at = None;
                    // Only a ready standby has a current verdict. Otherwise its timestamps may come from a dead
                    // agent's lease, so the store must be read first.
                    status.is_reading_store = !status.ready;
                });
            }
            if decision.role == Role::Standby {
                self.has_started = true;
                self.manager.status("standing by");
                let mismatch = other_cluster(&decision);
                if let Some(error) = mismatch.as_ref().filter(|_| !had_mismatch) {
                    let hint = error.hint().map(|hint| hint.render(&self.options.place));
                    tracing::error!(%error, hint, "this cluster is not backed up");
                    self.notifications.send(Event::of_error(Kind::BackupFailed, error));
                }
                had_mismatch = mismatch.is_some();
                if let Some(lease) = decision.holder.as_ref().filter(|_| decision.is_renewed)
                    && lease.report.is_ready()
                    && !had_mismatch
                {
                    self.notifications.taken_over_by(&lease.holder);
                }
                // An active agent that has just restarted has no verdict yet. Keep its last one, but for at most one
                // lease duration, so that a crash loop is not hidden.
                let starting = decision.holder.as_ref().filter(|lease| lease.report.is_starting());
                starting_since = starting.map(|_| starting_since.unwrap_or(decision.at));
                let is_restart =
                    starting_since.is_some_and(|at| at.elapsed() < self.options.lease_duration);
                let is_early = standby_since.get_or_insert(decision.at).elapsed()
                    < self.options.lease_duration;
                self.status.update_if_changed(|status| {
                    if !(is_restart && status.ready && status.role == Role::Standby) {
                        let is_new = status.starting && is_early;
                        mirror_active_agent(status, &decision, &self.options.place);
                        status.awaits_first_renewal = is_new && is_unproven(&decision);
                    }
                });
            }
            // `run` holds the sender, so the channel cannot close.
            let _ = self.decisions.changed().await;
        }
    }
}

/// Keeps the role in the status current, and stops this agent's active work when another agent has the lease.
async fn track_role(
    mut decisions: watch::Receiver<Decision>,
    status: StatusFile,
    tenure: CancellationToken,
) {
    while decisions.changed().await.is_ok() {
        let Decision { role, error, .. } = decisions.borrow_and_update().clone();
        if !role.is_working() {
            return tenure.cancel();
        }
        status.update_if_changed(|status| (status.role, status.lease_error) = (role, error));
    }
}

/// Whether a standby knows nothing against the active agent, but has not seen it renew the lease either.
fn is_unproven(decision: &Decision) -> bool {
    let is_well = |report: &Report| report.is_ready() || report.is_starting();
    !decision.is_renewed
        && decision.error.is_none()
        && decision.mismatch.is_none()
        && decision.holder.as_ref().is_none_or(|lease| is_well(&lease.report))
}

/// An error if the active agent backs up another cluster than the one that this standby reaches.
fn other_cluster(decision: &Decision) -> Option<BackupError> {
    let (own, theirs) = decision.mismatch?;
    Some(BackupError::refused(
        format!(
            "the active agent backs up another cluster with the same ID: it was at revision {theirs} when this one was at {own}"
        ),
        "Give each cluster a separate prefix in --store.",
    ))
}

/// Copies the active agent's timestamps into this standby's status, so that alerts on their age stay correct. Clears
/// the failures from when this agent was active.
fn mirror_active_agent(status: &mut Status, decision: &Decision, place: &Place) {
    let holder = decision.holder.as_deref();
    let mismatch = other_cluster(decision).map(|error| error.explain().render(place));
    let report = match holder {
        // That agent's backups must not satisfy the alerts for this cluster.
        _ if mismatch.is_some() => Report::default(),
        Some(lease) => lease.report.clone(),
        None => status.report(),
    };
    let reported = holder
        .zip(report.problem.as_ref())
        .map(|(lease, problem)| format!("the active agent {} reports: {problem}", lease.holder));
    let store_problems = match holder {
        Some(_) if report.is_ready() => {
            Vec::from_iter(reported.clone().map(|text| (Cause::Agent, text)))
        }
        Some(_) => Vec::new(),
        // Until there is news from the active agent, its last verdict stands.
        None => std::mem::take(&mut status.store_problems),
    };
    let problem = match (&decision.error, holder) {
        _ if mismatch.is_some() => mismatch,
        // If the outage lasts, this agent starts to work without the lease, and judges the store itself.
        (Some(_), _) if status.ready => None,
        (Some(error), _) => Some(format!("cannot read or write the lease: {error}")),
        (None, Some(_)) if decision.is_renewed => {
            if !report.is_ready() {
                reported
            } else if decision.reach == Reachability::Quorum
                || (status.ready && report.is_defragmenting())
            {
                None
            } else {
                Some("this standby cannot reach a quorum of the cluster".to_owned())
            }
        }
        // After an outage, the agents compete for the lease again. That is no failure.
        (None, _) if status.ready => None,
        (None, _) => Some("waiting for the active agent to renew its lease".to_owned()),
    };
    *status = Status {
        role: Role::Standby,
        active_agent: holder.map(|lease| lease.holder.clone()),
        standby_problem: problem,
        store_problems,
        store_outage: status.store_outage.take(),
        cadence: status.cadence.take(),
        policy_problem: status.policy_problem.take(),
        store_warning: report.warning,
        lease_error: decision.error.clone(),
        last_backup_id: report.last_backup_id,
        last_success_at: report.last_success_at,
        last_proved_at: report.last_proved_at,
        recorded_at: report.recorded_at,
        recorded_revision: report.recorded_revision,
        timeline: report.timeline,
        timeline_changed_at: report.timeline_changed_at,
        key_loss: report.key_loss,
        two_clusters: report.two_clusters,
        defrag: report.defrag,
        members_without_agent: std::mem::take(&mut status.members_without_agent),
        pid: status.pid,
        n_stored: status.n_stored,
        n_failed: status.n_failed,
        last_notification_error: status.last_notification_error.take(),
        updated_at: status.updated_at,
        ..Status::default()
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::DefragStatus;
    use crate::daemon::lease::Lease;

    #[test]
    fn a_standby_whose_member_is_being_defragmented_stays_healthy() {
        let has_problem = |running| {
            let mut lease = Box::<Lease>::default();
            lease.report.defrag = Some(DefragStatus { running, ..DefragStatus::default() });
            let decision =
                Decision { holder: Some(lease), is_renewed: true, ..Decision::new(Role::Standby) };
            let mut status = Status { ready: true, ..Status::default() };
            mirror_active_agent(&mut status, &decision, &Place::default());
            status.standby_problem.is_some()
        };
        assert_eq!([true, false].map(has_problem), [false, true]);
    }

    #[test]
    fn a_known_fault_is_not_taken_for_a_start() {
        let standby = |problem: Option<&str>| {
            let mut lease = Box::<Lease>::default();
            lease.report.problem = problem.map(str::to_owned);
            Decision { holder: Some(lease), ..Decision::new(Role::Standby) }
        };
        assert!(is_unproven(&standby(None)));
        assert!(!is_unproven(&standby(Some("the last backup failed"))));
        assert!(!is_unproven(&Decision { error: Some("denied".into()), ..standby(None) }));
        assert!(!is_unproven(&Decision { is_renewed: true, ..standby(None) }));
    }
}
