//! Detects that a worker thread has been stuck in one operation for too long.

use std::fmt;
use std::time::Duration;

use quorate_threads::Activity;
use tokio::sync::watch;
use tokio::time::Interval;

use crate::config::RaftConfig;

/// The component that is making no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// A write or sync of the write-ahead log.
    Wal,
    /// A commit of the backend.
    Backend,
    /// Applying entries, which reads the backend.
    Apply,
}

impl fmt::Display for Stall {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Stall::Wal => "wal",
            Stall::Backend => "backend",
            Stall::Apply => "apply",
        })
    }
}

/// The current stall, if any. If several components are stalled, the first in the order of [`Stall`].
pub(crate) type StallState = watch::Sender<Option<Stall>>;

/// A monitored thread, and how long it has been in its current operation.
struct Worker {
    component: Stall,
    activity: Activity,
    limit: Duration,
    operation: Option<u64>,
    stuck_for: Duration,
}

impl Worker {
    /// Counts samples instead of reading a clock, so that a pause of the whole process is not blamed on the disk.
    fn sample(&mut self, interval: Duration) {
        let running = self.activity.running();
        let is_stuck = running.is_some() && running == self.operation;
        self.stuck_for = if is_stuck { self.stuck_for + interval } else { Duration::ZERO };
        self.operation = running;
    }
}

/// Samples the workers once per heartbeat interval.
pub(crate) struct StallMonitor {
    workers: [Worker; 3],
    interval: Duration,
}

impl StallMonitor {
    pub(crate) fn new(
        config: &RaftConfig,
        wal: Activity,
        backend: Activity,
        apply: Activity,
    ) -> StallMonitor {
        let worker = |component, activity, limit| Worker {
            component,
            activity,
            limit,
            operation: None,
            stuck_for: Duration::ZERO,
        };
        let workers = [
            worker(Stall::Wal, wal, config.election),
            worker(Stall::Backend, backend, config.election),
            // A large delete can keep a healthy member busy for seconds.
            worker(Stall::Apply, apply, config.request_timeout()),
        ];
        StallMonitor { workers, interval: config.heartbeat }
    }

    /// Runs until it is dropped. `ticks` must have the heartbeat interval.
    pub(crate) async fn run(mut self, mut ticks: Interval, state: StallState) {
        loop {
            ticks.tick().await;
            self.workers.iter_mut().for_each(|worker| worker.sample(self.interval));
            let stalled = self.workers.iter().find(|worker| worker.stuck_for >= worker.limit);
            let before = *state.borrow();
            if stalled.map(|worker| worker.component) == before {
                continue;
            }
            state.send_replace(stalled.map(|worker| worker.component));
            match (stalled, before) {
                (Some(worker), _) => tracing::warn!(
                    component = %worker.component,
                    no_progress_for = ?worker.stuck_for,
                    "disk is stalled"
                ),
                (None, Some(component)) => {
                    tracing::info!(%component, "disk has recovered")
                }
                (None, None) => {}
            }
        }
    }
}
