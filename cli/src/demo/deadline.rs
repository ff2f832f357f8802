//! Paces a polling loop, and ends it with an error after a time limit.

use std::time::{Duration, Instant};

use super::error::{DemoError, Result};

/// Generous, because the host may be busy. Most waits take a second or two.
pub const WAIT_MAX: Duration = Duration::from_secs(90);
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct Deadline {
    what: &'static str,
    start: Instant,
}

impl Deadline {
    pub fn new(what: &'static str) -> Self {
        Self { what, start: Instant::now() }
    }

    pub async fn pause(&self) -> Result<()> {
        if self.start.elapsed() > WAIT_MAX {
            return Err(DemoError::timeout(self.what, WAIT_MAX));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}
