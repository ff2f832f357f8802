//! A manually advanced clock for tests. The server's unit tests also include this file.

use crate::clock::Clock;
use parking_lot::Mutex;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct ManualClock {
    now: Mutex<Duration>,
}

impl ManualClock {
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
