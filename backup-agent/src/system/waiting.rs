//! Reports progress while waiting for a condition, and fails at the timeout. Callers fail earlier if the condition can no longer be
//! met.

use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;

use crate::error::{AgentError, Result};

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(200);
/// A shorter wait prints nothing.
const QUIET: Duration = Duration::from_secs(2);
/// How often an unchanged status is repeated.
const AGAIN: Duration = Duration::from_secs(30);

pub struct Waiting {
    what: String,
    say: fn(&str),
    began: Instant,
    patience: Duration,
    until: Timestamp,
    told: Option<(Instant, String)>,
}

impl Waiting {
    /// `what` completes the phrase "waiting for …". `patience` is the timeout.
    pub fn new(what: impl Into<String>, patience: Duration, say: fn(&str)) -> Self {
        let until = Timestamp::now().saturating_add(patience).unwrap_or(Timestamp::MAX);
        Self { what: what.into(), say, began: Instant::now(), patience, until, told: None }
    }

    /// Sleeps until the next poll, and prints the status if it has changed.
    ///
    /// # Errors
    /// [`AgentError::Cluster`] when the timeout expires.
    pub async fn pause(&mut self, stands: &str) -> Result<()> {
        let waited = self.began.elapsed();
        if waited >= self.patience {
            return Err(AgentError::Cluster {
                what: format!(
                    "waiting for {} timed out after {:?}: {stands}",
                    self.what, self.patience
                ),
            });
        }
        let is_news = match &self.told {
            None => waited >= QUIET,
            Some((at, told)) => told != stands || at.elapsed() >= AGAIN,
        };
        if is_news {
            let until = self.until.strftime("%H:%M:%SZ");
            let seconds = waited.as_secs();
            (self.say)(&format!(
                "      waiting for {}: {stands} ({seconds} s so far, until {until})",
                self.what
            ));
            self.told = Some((Instant::now(), stands.to_owned()));
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    static TOLD: Mutex<Vec<String>> = Mutex::new(Vec::new());

    /// A short wait is silent. A long one prints its status on every change and periodically, and its timeout error has the last status.
    #[tokio::test(start_paused = true)]
    async fn reports_progress_and_times_out() {
        let say = |line: &str| TOLD.lock().expect("the lock").push(line.to_owned());
        let mut waiting = Waiting::new("m2 to start", Duration::from_secs(70), say);
        let error = loop {
            let stands =
                if waiting.began.elapsed().as_secs() < 20 { "no answer" } else { "starting" };
            if let Err(error) = waiting.pause(stands).await {
                break error;
            }
        };
        assert!(
            error.to_string().contains("waiting for m2 to start timed out after 70s: starting")
        );
        let told = TOLD.lock().expect("the lock").clone();
        let stands: Vec<_> = told.iter().map(|line| line.contains("starting")).collect();
        assert_eq!(stands, [false, true, true], "{told:?}");
    }
}
