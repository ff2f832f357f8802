//! A clock for tests, which moves only when told to. The server's unit tests read this file too.

use crate::clock::Clock;
use parking_lot::Mutex;
use std::time::Duration;

/// A clock that moves only when told to.
#[derive(Debug, Default)]
pub struct ManualClock {
    now: Mutex<Duration>,
}

impl ManualClock {
    /// Moves the hands forward.
    pub fn advance(&self, by: Duration) {
        *self.now.lock() += by;
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Duration {
        *self.now.lock()
    }

    fn unix_time(&self) -> Duration {
        *self.now.lock()
    }
}
