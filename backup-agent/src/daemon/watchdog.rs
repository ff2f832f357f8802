//! Detects that backups have stopped, regardless of where the scheduler is stuck. Also sends the notifications about
//! recording failures and recoveries.

use std::time::Duration;

use jiff::Timestamp;
use quorate_backup::notify::{Event, Kind};
use tokio::sync::watch;
use tokio::time::Instant;

use super::notifications::Notifications;
use super::status_file::{Status, StatusFile};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The status is rewritten this often, so that an old `updated_at` proves that the agent is dead or frozen.
const REFRESH_EVERY_CHECKS: u64 = 10;

/// The time by which the scheduler must make progress, and the error to report otherwise.
#[derive(Clone, Debug)]
pub(super) struct WatchdogDeadline {
    pub(super) by: Timestamp,
    pub(super) otherwise: String,
}

/// Checks the scheduler's deadline and the recorder's state every second, and updates the status. Runs until it is
/// dropped.
pub(super) async fn run(
    deadlines: watch::Receiver<Option<WatchdogDeadline>>,
    status: StatusFile,
    notifications: Notifications,
    overdue_after: Duration,
) {
    let mut recording = RecordingAlert::default();
    let mut interrupted_at: Option<Instant> = None;
    for n_checks in 0_u64.. {
        status
            .update_if_changed(|status| update_overdue(status, &mut interrupted_at, overdue_after));
        let missed = deadlines.borrow().clone().filter(|deadline| Timestamp::now() > deadline.by);
        let (overdue, current) = (missed.map(|missed| missed.otherwise), status.status());
        if let (Some(message), None) = (&overdue, &current.overdue) {
            tracing::error!("{message}");
            notifications.send(Event::new(Kind::BackupFailed, message));
        }
        if let Some(event) = recording.follow(&current) {
            notifications.send(Event { timeline: current.timeline, ..event });
        }
        if overdue != current.overdue || n_checks % REFRESH_EVERY_CHECKS == 0 {
            status.update(|status| status.overdue = overdue);
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Sets `is_recording_overdue` once recording has been interrupted for `limit`. An interruption that a defragmentation
/// can explain counts only from the end of that defragmentation.
fn update_overdue(status: &mut Status, interrupted_at: &mut Option<Instant>, limit: Duration) {
    let is_expected = !status.is_recording_overdue && status.report().is_defragmenting();
    let is_interrupted = status.recording_error.is_some() && !is_expected;
    *interrupted_at = is_interrupted.then(|| interrupted_at.unwrap_or_else(Instant::now));
    status.is_recording_overdue = interrupted_at.is_some_and(|at| at.elapsed() >= limit);
}

/// Produces one notification when recording fails, and one when it recovers.
#[derive(Default)]
struct RecordingAlert {
    is_raised: bool,
    recorded_at: Option<Timestamp>,
}

impl RecordingAlert {
    fn follow(&mut self, status: &Status) -> Option<Event> {
        if let Some(error) = &status.recording_error {
            self.recorded_at = status.recorded_at;
            if !status.is_recording_overdue {
                return None;
            }
            let was_raised = std::mem::replace(&mut self.is_raised, true);
            return (!was_raised).then(|| Event::new(Kind::RecordingFailed, error));
        }
        // A cleared error does not prove a recovery, because the error is also cleared when this agent becomes a
        // standby. Only a newer `recorded_at` shows that an agent is recording.
        let at = status.recorded_at.filter(|at| self.is_raised && Some(*at) != self.recorded_at)?;
        self.is_raised = false;
        Some(Event::recording_recovered(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::DefragStatus;

    #[test]
    fn a_defragmentation_neither_raises_nor_clears_a_recording_alert() {
        let mut status = Status { recording_error: Some("timed out".into()), ..Status::default() };
        let mut interrupted_at = None;
        let is_overdue = |running| {
            status.defrag = Some(DefragStatus { running, ..DefragStatus::default() });
            update_overdue(&mut status, &mut interrupted_at, Duration::ZERO);
            status.is_recording_overdue
        };
        assert_eq!([true, false, true].map(is_overdue), [false, true, true]);
    }
}
