//! Reports progress while waiting for a condition, and fails at the timeout. Callers fail earlier if the condition can no longer be
//! met.

use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;

use crate::error::{BackupError, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A shorter wait prints nothing. A healthy learner can take more than 5 s to join.
const QUIET_PERIOD: Duration = Duration::from_secs(10);
/// How often a status is printed while it keeps changing.
const CHANGE_EVERY: Duration = Duration::from_secs(10);
/// How often an unchanged status is repeated.
const REPEAT_EVERY: Duration = Duration::from_secs(30);

pub struct Waiting {
    what: String,
    report_step: fn(&str),
    began: Instant,
    timeout: Duration,
    /// The deadline as wall-clock time, for messages.
    until: Timestamp,
    /// When a status was last printed, and its text.
    reported: Option<(Instant, String)>,
}

impl Waiting {
    /// `what` completes the phrase "waiting for …".
    pub fn new(what: impl Into<String>, timeout: Duration, report_step: fn(&str)) -> Self {
        let until = Timestamp::now().saturating_add(timeout).unwrap_or(Timestamp::MAX);
        Self {
            what: what.into(),
            report_step,
            began: Instant::now(),
            timeout,
            until,
            reported: None,
        }
    }

    /// Sleeps until the next poll. `condition` is the current status, which is printed if a report is due.
    ///
    /// # Errors
    /// [`BackupError::Cluster`] when the timeout expires.
    pub async fn pause(&mut self, condition: &str) -> Result<()> {
        let waited = self.began.elapsed();
        if waited >= self.timeout {
            return Err(BackupError::Cluster {
                what: format!(
                    "waiting for {} timed out after {:?}: {condition}",
                    self.what, self.timeout
                ),
            });
        }
        let should_report = match &self.reported {
            None => waited >= QUIET_PERIOD,
            Some((at, reported)) if reported != condition => at.elapsed() >= CHANGE_EVERY,
            Some((at, _)) => at.elapsed() >= REPEAT_EVERY,
        };
        if should_report {
            let until = self.until.strftime("%H:%M:%SZ");
            let seconds = waited.as_secs();
            (self.report_step)(&format!(
                "  waiting for {}: {condition} ({seconds} s so far, until {until})",
                self.what
            ));
            self.reported = Some((Instant::now(), condition.to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    static PRINTED: Mutex<Vec<String>> = Mutex::new(Vec::new());

    /// A short wait is silent. A long one prints its status on every change and periodically, and its timeout error has the last status.
    #[tokio::test(start_paused = true)]
    async fn reports_progress_and_times_out() {
        let report_step = |line: &str| PRINTED.lock().expect("the lock").push(line.to_owned());
        let mut waiting = Waiting::new("m2 to start", Duration::from_secs(70), report_step);
        let error = loop {
            let condition =
                if waiting.began.elapsed().as_secs() < 20 { "no answer" } else { "starting" };
            if let Err(error) = waiting.pause(condition).await {
                break error;
            }
        };
        assert!(
            error.to_string().contains("waiting for m2 to start timed out after 70s: starting")
        );
        let reported = PRINTED.lock().expect("the lock").clone();
        let starting: Vec<_> = reported.iter().map(|line| line.contains("starting")).collect();
        assert_eq!(starting, [false, true, true], "{reported:?}");
    }
}
