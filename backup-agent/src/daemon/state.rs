//! The scheduled agent's options and state. `supervisor` and `scheduler` drive it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::Place;
use quorate_backup::cluster_policy::{PolicySettings, Rules};
use quorate_backup::error::BackupError;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::health::Cadence;
use quorate_backup::policy::{Jitter, Schedule};
use quorate_backup::store::{PinsAcrossStores, SnapshotStore};
use quorate_cluster::plan::MinGain;
use quorate_net::ServiceManager;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::backup_requests::BackupRequests;
use super::election::Decision;
use super::empty_store_guard::EmptyStoreGuard;
use super::members::MembersFile;
use super::notifications::Notifications;
use super::policy::{Followed, Follower};
use super::reload::{Connections, Reloader};
use super::status_file::StatusFile;
use super::two_clusters::OldClusters;
use super::watchdog::WatchdogDeadline;

#[derive(Clone, Debug)]
pub struct DaemonOptions {
    /// Those of the cluster's policy. Until that is read, those of `declared`.
    pub rules: Rules,
    /// What this host's settings say about the policy.
    pub declared: PolicySettings,
    /// The jitter: how long after the scheduled time this agent starts a backup.
    pub jitter: Jitter,
    /// Timeout of one run.
    pub deadline: Duration,
    /// How long a running backup may continue after a stop signal.
    pub grace: Duration,
    /// The server that drills start. `None` for the cluster's.
    pub server_binary: Option<PathBuf>,
    /// `None` disables defragmentation.
    pub defrag: Option<DefragOptions>,
    /// Stop after this many runs, for tests and oneshot units.
    pub runs_max: Option<u32>,
    /// How late a backup may start before the agent reports a problem.
    pub overdue_after: Duration,
    pub lease_duration: Duration,
    pub host: String,
    pub place: Place,
    /// The file by which a restarted agent recognizes its own lease.
    pub identity_lock: PathBuf,
    /// `None` without configured endpoints.
    pub members: Option<MembersFile>,
}

impl DaemonOptions {
    /// How long the cluster must be without a quorum to raise an alert. A standby that reaches one takes over sooner.
    pub(super) fn cluster_outage_min(&self) -> Duration {
        self.overdue_after.max(2 * self.lease_duration)
    }

    pub(super) fn cadence(&self) -> Option<Cadence> {
        let allowance = self.jitter.delay() + self.overdue_after + self.deadline;
        Cadence::of(&self.rules.schedule, allowance.try_into().ok()?)
    }
}

#[derive(Clone, Debug)]
pub struct DefragOptions {
    pub schedule: Schedule,
    pub min_gain: MinGain,
    pub allows_downtime: bool,
}

/// What the last read of the store found.
#[derive(Default)]
pub(super) struct StoreWatch {
    pub(super) read_at: Option<Instant>,
    pub(super) newest: Option<Manifest>,
    /// The start of the last backup that is known to have been up to date.
    pub(super) taken_at: Option<Timestamp>,
    /// How many of several stores had no backup.
    pub(super) n_empty: usize,
    /// How many stores did not confirm that they have `newest`.
    pub(super) n_lacking: usize,
    /// The size of the stores' lists of damaged backups. It changes when a command marks one.
    pub(super) marks_bytes: u64,
    /// The newest backup, if it was marked damaged.
    pub(super) damaged: Option<BackupId>,
    pub(super) failing_since: Option<Instant>,
    /// Since when a store has been failing while enough others were not.
    pub(super) degraded_since: Option<Instant>,
    /// Whether that was notified.
    pub(super) is_degraded_reported: bool,
    /// The states of recording, pruning and the lease at that read, from `Daemon::activity`. A change triggers another read.
    pub(super) activity: [bool; 5],
    pub(super) old_clusters: OldClusters,
}

/// When the next backup is taken, given how the last one ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    OnSchedule,
    AfterPause,
    /// On schedule, or as soon as the cluster has a quorum again. Retrying without a quorum would only store the same
    /// stale data again.
    WithQuorum,
}

/// The scheduled agent.
pub struct Daemon {
    pub(super) reloader: Reloader,
    pub(super) connections: Arc<Connections>,
    pub(super) store: Arc<dyn SnapshotStore>,
    pub(super) options: DaemonOptions,
    pub(super) follower: Follower,
    /// The policy that `options` has the rules of.
    pub(super) followed: Option<Arc<Followed>>,
    pub(super) status: StatusFile,
    pub(super) manager: ServiceManager,
    pub(super) notifications: Notifications,
    /// The latest result of the election of the active agent.
    pub(super) decisions: watch::Receiver<Decision>,
    /// The watchdog's current deadline. `None` while this agent is a standby.
    pub(super) watchdog_deadline: watch::Sender<Option<WatchdogDeadline>>,
    /// The cluster's current timeline (one unbroken history): the cluster ID, plus `.N` from the second timeline on.
    pub(super) timeline: Option<String>,
    pub(super) last_run_at: Option<Timestamp>,
    pub(super) retry: Retry,
    pub(super) n_runs: u32,
    /// Set once the store has been usable. From then on, a store error does not make the agent exit.
    pub(super) has_started: bool,
    /// Stores that have had a backup.
    pub(super) empty_store_guard: EmptyStoreGuard,
    /// A backup that reached too few stores.
    pub(super) partial_upload: Option<Manifest>,
    /// The last run's error, which becomes the exit status with `--runs`.
    pub(super) last_failure: Option<BackupError>,
    pub(super) requests: BackupRequests,
    pub(super) pins: PinsAcrossStores,
    /// The objects whose removal acknowledges the reported key loss.
    pub(super) key_loss_pins: Vec<String>,
    pub(super) store_watch: StoreWatch,
    /// The task that records deltas, and the token that stops it.
    pub(super) recorder: Option<(CancellationToken, JoinSet<()>)>,
}

impl Daemon {
    pub(super) fn new(
        reloader: Reloader,
        options: DaemonOptions,
        follower: Follower,
        status: StatusFile,
        manager: ServiceManager,
        notifications: Notifications,
        decisions: watch::Receiver<Decision>,
    ) -> Self {
        let connections = reloader.current();
        Self {
            reloader,
            store: Arc::clone(&connections.store),
            connections,
            options,
            follower,
            followed: None,
            status,
            manager,
            notifications,
            decisions,
            watchdog_deadline: watch::Sender::new(None),
            timeline: None,
            last_run_at: None,
            retry: Retry::OnSchedule,
            n_runs: 0,
            has_started: false,
            empty_store_guard: EmptyStoreGuard::default(),
            partial_upload: None,
            last_failure: None,
            requests: BackupRequests::default(),
            pins: PinsAcrossStores::default(),
            key_loss_pins: Vec::new(),
            store_watch: StoreWatch::default(),
            recorder: None,
        }
    }

    /// Sets the watchdog's deadline to `at` plus `--overdue-after`. If no later call replaces it in time, the watchdog
    /// reports `otherwise`.
    pub(super) fn set_watchdog_deadline(&self, at: Timestamp, otherwise: String) {
        let by = at.checked_add(self.options.overdue_after).unwrap_or(Timestamp::MAX);
        self.watchdog_deadline.send_replace(Some(WatchdogDeadline { by, otherwise }));
    }

    /// How long the store may be unreachable or behind before the agent notifies, and is no longer ready.
    pub(super) fn outage_max(&self) -> Duration {
        2 * self.options.overdue_after
    }
}
