//! The status file: the scheduled agent's state, for probes and monitoring. The file is replaced on every
//! change.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use jiff::Timestamp;
use quorate_backup::health::{Cadence, Cause};
use quorate_files::durable::write_atomic;
use quorate_observe::agent_json::TwoClusters;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// Agents of other releases look for this text in the lease, so it must not change.
const STARTING: &str = "the agent is starting";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DaemonState {
    /// Waiting for the next run.
    #[default]
    Waiting,
    /// Taking a backup.
    Running,
    /// The last run failed; the next try is at `next_run_at`.
    Failing,
    Stopped,
}

/// The agent's role among the agents of one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The first election is still under way.
    #[default]
    Starting,
    /// It holds the lease and does the work.
    Active,
    /// Another agent holds the lease.
    Standby,
    /// It works without a lease, because of `--runs` or a `lease_error`.
    Uncoordinated,
}

impl Role {
    pub fn is_working(self) -> bool {
        matches!(self, Self::Active | Self::Uncoordinated)
    }
}

/// The part of its status that the active agent shares with standbys, in the lease.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) problem: Option<String>,
    pub(super) is_problem_in_store: bool,
    /// Whether the agent does its work despite `problem`.
    pub(super) is_problem_tolerated: bool,
    pub(super) cadence: Option<Cadence>,
    pub(super) warning: Option<String>,
    pub(super) last_backup_id: Option<String>,
    pub(super) last_success_at: Option<Timestamp>,
    pub(super) last_proved_at: Option<Timestamp>,
    pub(super) recorded_at: Option<Timestamp>,
    pub(super) recorded_revision: Option<i64>,
    pub(super) timeline: Option<String>,
    pub(super) timeline_changed_at: Option<Timestamp>,
    pub(super) key_loss: Option<String>,
    pub(super) two_clusters: Option<TwoClusters>,
    pub(super) next_run_at: Option<Timestamp>,
    pub(super) defrag: Option<DefragStatus>,
}

/// The state of `--defrag-schedule`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefragStatus {
    pub running: bool,
    pub next_run_at: Option<Timestamp>,
    pub last_run: Option<DefragRun>,
}

impl DefragStatus {
    pub fn warning(&self) -> Option<String> {
        let run = self.last_run.as_ref()?;
        Some(format!("Defragmentation failed: {}. {}", run.message, run.hint.as_ref()?))
    }

    pub(super) fn outcome(&self) -> Option<DefragOutcome> {
        self.last_run.as_ref().map(|run| run.outcome)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DefragRun {
    /// When it ended.
    pub at: Timestamp,
    pub outcome: DefragOutcome,
    pub message: String,
    /// What to do about a failure.
    pub hint: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum DefragOutcome {
    Done,
    #[strum(to_string = "not needed")]
    NotNeeded,
    /// Left to the next run, wholly or in part. Nobody has to act.
    Skipped,
    Failed,
}

impl Report {
    pub(super) fn is_starting(&self) -> bool {
        self.problem.as_deref() == Some(STARTING)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.problem.is_none() || self.is_problem_tolerated
    }

    /// An etcd member does not respond while it is defragmented. An agent that has no other endpoint then seems to have
    /// lost the cluster.
    pub(super) fn is_defragmenting(&self) -> bool {
        self.defrag.as_ref().is_some_and(|defrag| defrag.running)
    }
}

/// The newest valid backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LastBackup {
    pub revision: i64,
    /// Size of the snapshot, in bytes.
    pub size_bytes: u64,
    /// Size in the store, in bytes.
    pub stored_bytes: u64,
    pub seconds: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
// The service may run an earlier release, which writes fewer fields.
#[serde(default)]
pub struct Status {
    pub state: DaemonState,
    pub role: Role,
    /// False whenever there is a `problem`.
    pub healthy: bool,
    /// The reason that `/health` gives.
    pub problem: Option<String>,
    /// Whether anyone who reads the store finds `problem` too.
    pub is_problem_in_store: bool,
    /// Whether the agent does its work. A failed drill or a short outage of the store leaves it ready, but not healthy.
    pub ready: bool,
    /// What needs attention although backups work, such as a failed defragmentation.
    pub warning: Option<String>,
    /// The part of `warning` that comes from the health verdict, or from the active agent.
    #[serde(skip)]
    pub store_warning: Option<String>,
    /// Whether the agent is still reading its store or taking the first backup, and nothing has failed.
    pub starting: bool,
    /// For a standby: the holder of the lease.
    pub active_agent: Option<String>,
    #[serde(skip)]
    pub standby_problem: Option<String>,
    /// This standby has just started, and has yet to see that the active agent lives.
    #[serde(skip)]
    pub awaits_first_renewal: bool,
    pub lease_error: Option<String>,
    /// Why this agent cannot follow the cluster's policy.
    #[serde(skip)]
    pub policy_problem: Option<String>,
    /// The names of the members on whose hosts no agent is known.
    pub members_without_agent: Vec<String>,
    /// Set while a backup is late. The text says what is delaying it.
    pub overdue: Option<String>,
    /// The current timeline, as `--cluster-id` takes it.
    pub timeline: Option<String>,
    /// When the current timeline replaced an earlier one.
    pub timeline_changed_at: Option<Timestamp>,
    /// An unacknowledged key loss, and what to do about it.
    pub key_loss: Option<String>,
    /// Set while a cluster that a recovery has replaced serves beside its replacement.
    pub two_clusters: Option<TwoClusters>,
    pub last_notification_error: Option<String>,
    pub pid: u32,
    /// The newest valid backup.
    pub last_backup_id: Option<String>,
    /// Details of that backup, if this agent took it.
    pub last_backup: Option<LastBackup>,
    /// Start of the newest valid backup.
    pub last_success_at: Option<Timestamp>,
    /// The last error since that backup.
    pub last_error: Option<String>,
    /// The error, while pruning is failing.
    pub last_prune_error: Option<String>,
    /// Endpoints whose data differs from the majority.
    pub corrupt_members: Vec<String>,
    /// Failures since the last success.
    pub n_failures: u32,
    /// When a backup was last restored, booted and compared.
    pub last_proved_at: Option<Timestamp>,
    /// Why the last drill failed.
    pub last_drill_error: Option<String>,
    /// `None` without `--defrag-schedule`.
    pub defrag: Option<DefragStatus>,
    /// The error of the last heartbeat request.
    pub last_heartbeat_error: Option<String>,
    /// Backups stored since the agent was started.
    pub n_stored: u64,
    /// Runs that failed since the agent was started.
    pub n_failed: u64,
    /// With `--delta-every`: the last revision whose changes are stored.
    pub recorded_revision: Option<i64>,
    /// The time up to which the deltas are complete.
    pub recorded_at: Option<Timestamp>,
    /// The error, while no store accepts deltas.
    pub recording_error: Option<String>,
    /// Set once `recording_error` has lasted for `--overdue-after`. The recorder catches up after a shorter interruption.
    #[serde(skip)]
    pub is_recording_overdue: bool,
    /// The stores that cannot restore all recorded changes, and why.
    pub recording_lacks: Option<String>,
    /// Set once `recording_lacks` has left fewer than `--stores-needed` stores for some time.
    #[serde(skip)]
    pub store_shortfall: Option<String>,
    /// What the health verdict has found wrong with the store, the most serious first.
    #[serde(skip)]
    pub store_problems: Vec<(Cause, String)>,
    /// The first of them that affects readiness, unless it may still be a short outage.
    #[serde(skip)]
    pub lasting_problem: Option<Cause>,
    /// The error, while the store does not respond.
    #[serde(skip)]
    pub store_outage: Option<String>,
    #[serde(skip)]
    pub cadence: Option<Cadence>,
    /// Set until the agent has a verdict on the store.
    #[serde(skip)]
    pub is_reading_store: bool,
    /// When the next run is due.
    pub next_run_at: Option<Timestamp>,
    /// When this was written. A probe compares `last_success_at` and `next_run_at` with its own clock.
    pub updated_at: Option<Timestamp>,
}

impl Status {
    /// Joins the verdict on the store to the agent's own failure, as `check` does with the failure in the lease.
    fn update_health(&mut self) {
        let is_stopped = self.state == DaemonState::Stopped;
        let two_clusters = if is_stopped { None } else { self.two_clusters.as_ref() };
        let own = if two_clusters.is_some() { None } else { self.own_problem() };
        let found_by_agent = two_clusters.map(ToString::to_string);
        let found_by_agent =
            found_by_agent.or_else(|| self.key_loss.clone().or(self.store_shortfall.clone()));
        let is_ready = own.is_none()
            && found_by_agent.is_none()
            && self.lasting_problem.is_none()
            && !self.is_reading_store;
        let in_store = found_by_agent
            .or_else(|| self.store_problems.first().map(|(_, text)| text.clone()))
            .or(self.store_outage.clone());
        // A store may keep rejecting only this agent.
        let is_in_store =
            own.is_none() && in_store.is_some() && self.lasting_problem != Some(Cause::Unreadable);
        let mut problem = own.map(str::to_owned).or(in_store);
        if problem.is_none() && self.is_reading_store {
            problem = Some(STARTING.to_owned());
        }
        // The store may have rejected the note about a failed drill.
        self.problem = problem.or(self.last_drill_error.clone());
        self.is_problem_in_store = is_in_store;
        self.ready = is_ready;
        self.healthy = self.problem.is_none();
        self.warning = self.store_warning.clone().or_else(|| self.defrag.as_ref()?.warning());
        self.starting = self.is_starting();
    }

    /// A failure that the store does not show.
    fn own_problem(&self) -> Option<&str> {
        let by_state = match (self.state, self.role) {
            (DaemonState::Stopped, _) => Some("the agent has stopped"),
            _ if self.policy_problem.is_some() => self.policy_problem.as_deref(),
            (_, Role::Starting) => Some(STARTING),
            (_, Role::Standby) => self.standby_problem.as_deref(),
            // A retry that is still running does not clear the failure.
            _ if self.is_failing() => Some(self.last_error.as_deref().unwrap_or_default()),
            _ => None,
        };
        let recording =
            if self.is_recording_overdue { self.recording_error.as_deref() } else { None };
        by_state.or(self.overdue.as_deref()).or(recording)
    }

    fn is_starting(&self) -> bool {
        let is_due = self.state == DaemonState::Running
            || self.next_run_at.is_none_or(|at| at <= Timestamp::now());
        let awaits_first_backup =
            self.role.is_working() && self.last_success_at.is_none() && is_due;
        let is_in_trouble = self.state == DaemonState::Stopped
            || self.is_failing()
            || self.overdue.is_some()
            || self.store_outage.is_some();
        let awaits_renewal = self.role == Role::Standby && self.awaits_first_renewal;
        let is_waiting = self.is_reading_store || awaits_first_backup || awaits_renewal;
        !is_in_trouble && (self.role == Role::Starting || is_waiting)
    }

    pub(super) fn is_failing(&self) -> bool {
        self.state == DaemonState::Failing || self.n_failures > 0
    }

    pub(super) fn report(&self) -> Report {
        Report {
            problem: self.problem.clone(),
            is_problem_in_store: self.is_problem_in_store,
            is_problem_tolerated: self.ready && !self.healthy,
            cadence: self.cadence.clone(),
            warning: self.warning.clone(),
            last_backup_id: self.last_backup_id.clone(),
            last_success_at: self.last_success_at,
            last_proved_at: self.last_proved_at,
            recorded_at: self.recorded_at,
            recorded_revision: self.recorded_revision,
            timeline: self.timeline.clone(),
            timeline_changed_at: self.timeline_changed_at,
            key_loss: self.key_loss.clone(),
            two_clusters: self.two_clusters.clone(),
            next_run_at: self.next_run_at,
            defrag: self.defrag.clone(),
        }
    }
}

/// Publishes the status and writes the status file, if any. Clones share their state.
#[derive(Clone, Debug)]
pub struct StatusFile {
    path: Option<PathBuf>,
    published: watch::Sender<Status>,
    /// Held while the file is written, so that an older status cannot overwrite a newer one.
    writing: Arc<Mutex<()>>,
}

impl StatusFile {
    /// Nothing is written until the first update.
    pub fn new(path: Option<PathBuf>) -> Self {
        let mut status = Status { pid: std::process::id(), ..Status::default() };
        status.update_health();
        Self { path, published: watch::Sender::new(status), writing: Arc::default() }
    }

    pub fn subscribe(&self) -> watch::Receiver<Status> {
        self.published.subscribe()
    }

    /// Changes the status and writes it. A file that cannot be written is logged: it must not stop backups.
    pub fn update(&self, change: impl FnOnce(&mut Status)) {
        self.apply(change, true);
    }

    /// Like `update`, but skips the disk write if nothing changed. For callers that poll.
    pub fn update_if_changed(&self, change: impl FnOnce(&mut Status)) {
        self.apply(change, false);
    }

    fn apply(&self, change: impl FnOnce(&mut Status), is_forced: bool) {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut status = self.status();
        change(&mut status);
        status.update_health();
        if !is_forced && status == *self.published.borrow() {
            return;
        }
        status.updated_at = Some(Timestamp::now());
        self.published.send_replace(status);
        let Some(path) = &self.path else { return };
        let bytes = serde_json::to_vec_pretty(&self.status()).expect("a status is plain data");
        if let Err(error) = write_atomic(path, &bytes) {
            tracing::warn!(path = %path.display(), %error, "cannot write the status file");
        }
    }

    pub fn status(&self) -> Status {
        self.published.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use quorate_observe::agent_json::StatusSummary;

    use super::*;

    #[test]
    fn doctor_finds_its_fields() {
        let (at, text) = (Some(Timestamp::UNIX_EPOCH), Some("ab.1".to_owned()));
        let mut status = Status { starting: true, last_success_at: at, ..Status::default() };
        (status.updated_at, status.problem, status.timeline) = (at, text.clone(), text.clone());
        let read: StatusSummary = serde_json::from_value(serde_json::json!(status)).unwrap();
        assert_eq!((read.starting, read.last_success_at, read.updated_at), (true, at, at));
        assert_eq!((read.problem, read.timeline), (text.clone(), text));
    }

    #[test]
    fn an_agent_is_starting_until_its_first_backup_or_failure() {
        let first_backup =
            Status { role: Role::Active, state: DaemonState::Running, ..Status::default() };
        assert!(Status::default().is_starting() && first_backup.is_starting());
        assert!(!Status { n_failures: 1, ..first_backup.clone() }.is_starting());
        assert!(!Status { last_success_at: Some(Timestamp::now()), ..first_backup }.is_starting());
    }
}
