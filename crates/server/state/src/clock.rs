//! The clock trait for the replicated core, so that tests can control time.
//!
//! Monotonic time is used for deadlines and is never compared between members. Only a proposer puts wall-clock time
//! into an entry. Code below `raft` reads time only through this trait.

#[cfg(test)]
mod manual;

#[cfg(test)]
pub(crate) use manual::ManualClock;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A source of time.
pub trait Clock: Send + Sync + Debug {
    /// Monotonic time since some fixed point of this process.
    fn now(&self) -> Duration;
    /// Wall-clock time since 1970-01-01T00:00:00Z.
    fn unix_time(&self) -> Duration;
}

pub type SharedClock = Arc<dyn Clock>;

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// A clock whose monotonic time starts now.
    pub fn shared() -> SharedClock {
        Arc::new(SystemClock { start: Instant::now() })
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn unix_time(&self) -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }
}
