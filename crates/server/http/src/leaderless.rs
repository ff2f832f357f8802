//! Ends streams that require a leader (`hasleader` metadata) after three election timeouts without one. The router rejects
//! such RPCs if there is no leader when they start.
//!
//! Source: `etcd:server/etcdserver/api/v3rpc/interceptor.go` (`monitorLeader`).

use quorate_proto::errors::EtcdError;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Status;

/// Consecutive election timeouts without a leader after which a stream ends (`maxNoLeaderCnt`).
const ELECTIONS_MAX: u32 = 3;

/// Checks for a leader once per election timeout.
pub struct Leaderless {
    has_leader: Box<dyn Fn() -> bool + Send + Sync>,
    ticks: Interval,
    elections: u32,
}

impl std::fmt::Debug for Leaderless {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leaderless").field("elections", &self.elections).finish_non_exhaustive()
    }
}

impl Leaderless {
    /// `period` is the election timeout, and `has_leader` returns whether there is a leader.
    pub fn new(
        period: Duration,
        has_leader: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Leaderless {
        let mut ticks = interval_at(Instant::now() + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Leaderless { has_leader: Box::new(has_leader), ticks, elections: 0 }
    }

    /// Ready once the stream must end.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        while self.ticks.poll_tick(cx).is_ready() {
            self.elections = if (self.has_leader)() { 0 } else { self.elections + 1 };
            if self.elections >= ELECTIONS_MAX {
                return Poll::Ready(EtcdError::NoLeader.into());
            }
        }
        Poll::Pending
    }
}
