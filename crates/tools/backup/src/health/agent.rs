//! What the verdict needs to know about the active agent. The agent has it at hand, and others read it from the lease.

use jiff::{SignedDuration, Timestamp};
use quorate_advice::Hint;
use quorate_observe::agent_json::TwoClusters;
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::error::BackupError;
use crate::format::manifest::Manifest;
use crate::policy::Schedule;

pub(super) const CHECK_AGENT: &str =
    "Check that the agent is running (`systemctl status quorate-backup-agent`) and read its log.";

/// How long no agent may hold the lease. This allows for a restart, a takeover and the difference between clocks.
pub const ABSENCE_MAX: SignedDuration = SignedDuration::from_mins(2);

#[derive(Clone, Debug, Default)]
pub struct AgentState {
    pub name: String,
    pub is_running: bool,
    pub seen_at: Timestamp,
    /// A failure that the store does not show, such as a backup that has failed.
    pub problem: Option<String>,
    pub warning: Option<String>,
    /// What it has seen on the network. The store shows the old cluster only if that has an agent too.
    pub two_clusters: Option<TwoClusters>,
    pub cadence: Option<Cadence>,
}

/// When an agent's backups are due.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cadence {
    schedule: String,
    /// An IANA name, so that it means the same on every host.
    time_zone: String,
    /// From a scheduled time until its backup must be in the store.
    allowance: SignedDuration,
}

impl Cadence {
    /// `None` if the host's time zone has no name.
    pub fn of(schedule: &Schedule, allowance: SignedDuration) -> Option<Self> {
        let time_zone = schedule.zone_name()?.to_owned();
        Some(Self { schedule: schedule.expression().to_owned(), time_zone, allowance })
    }

    /// How old the backup that started at `taken_at` can get before its successor is late.
    pub(super) fn max_age(&self, taken_at: Timestamp, newest: &Manifest) -> Option<SignedDuration> {
        let schedule = Schedule::parse(&self.schedule, &self.time_zone).ok()?;
        let mut due_at = schedule.next_after(taken_at).ok()?;
        // A backup that takes longer than the period delays the next one.
        if newest.started_at == taken_at {
            due_at = due_at.max(newest.finished_at);
        }
        let age = due_at.duration_since(taken_at).checked_add(self.allowance)?;
        Some(SignedDuration::from_secs(age.as_secs()))
    }
}

impl AgentState {
    /// Whether something else, such as cron, has taken over from an agent that has stopped. One later backup does not
    /// show that, because an operator may have taken it by hand, unless retention keeps only one.
    pub(super) fn is_retired(&self, catalogue: &Catalogue, timeline: &str) -> bool {
        let backups = || catalogue.valid_backups(Some(timeline));
        let n_later = backups().filter(|backup| self.precedes(backup)).count();
        !self.is_running && n_later >= backups().count().clamp(1, 2)
    }

    /// S3 dates objects to the second.
    fn precedes(&self, backup: &Manifest) -> bool {
        backup.started_at.as_second() > self.seen_at.as_second()
    }

    /// What it reports, unless a backup has succeeded since, as after it was killed.
    pub(super) fn failure(&self, newest: &Manifest) -> Option<BackupError> {
        if self.precedes(newest) {
            return None;
        }
        let problem = self.problem.as_ref()?;
        let what = format!("the agent on {} reports: {problem}", self.name);
        Some(BackupError::TooOld {
            what,
            hint: "The agent's log has the cause and the next step.".into(),
        })
    }

    /// `None` while it runs.
    pub(super) fn absence(&self, now: Timestamp) -> Option<(SignedDuration, BackupError)> {
        if self.is_running {
            return None;
        }
        let what = format!("the agent on {} stopped at {:.0}", self.name, self.seen_at);
        let error = BackupError::TooOld { what, hint: Hint::from(CHECK_AGENT) };
        Some((now.duration_since(self.seen_at), error))
    }
}
