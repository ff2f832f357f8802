//! Physically deletes compacted revisions on a dedicated thread, in small batches with pauses.

use crate::clock::SharedClock;
use crate::metrics::StoreMetrics;
use crate::mvcc::{Compaction, Progress};
use crate::raft::Fatal;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::Receiver;
use tokio::sync::watch;

/// Maximum queued compactions. A full queue blocks apply, which slows a cluster that compacts faster than it can delete.
pub const COMPACTION_QUEUE: usize = 1024;

#[derive(Clone)]
pub struct CompactorOptions {
    /// `--compaction-batch-limit`: revisions per step.
    pub batch_limit: NonZeroUsize,
    /// `--compaction-sleep-interval`: pause between steps.
    pub pause: Duration,
    pub metrics: StoreMetrics,
    /// Provides the timestamp of the last compaction.
    pub clock: SharedClock,
}

/// Starts the thread. `done` receives the revision of each finished compaction, and `fatal` an error that stops the member.
///
/// # Errors
/// The thread cannot be created.
pub fn spawn_compactor(
    mut queue: Receiver<Compaction>,
    options: CompactorOptions,
    done: watch::Sender<i64>,
    fatal: watch::Sender<Option<Fatal>>,
    stop: watch::Receiver<bool>,
) -> std::io::Result<quorate_threads::JoinHandle<()>> {
    quorate_threads::spawn("compactor", move || {
        while let Some(compaction) = quorate_threads::block_on(queue.recv()) {
            let revision = compaction.revision();
            match run(compaction, &options, &stop) {
                Ok(true) => {
                    done.send_replace(revision);
                }
                Ok(false) => return,
                Err(error) => {
                    fatal.send_replace(Some(error));
                    return;
                }
            }
        }
    })
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// Returns false if the member is stopping. The next start resumes the compaction.
fn run(
    mut compaction: Compaction,
    options: &CompactorOptions,
    stop: &watch::Receiver<bool>,
) -> Result<bool, Fatal> {
    let start = Instant::now();
    let metrics = &options.metrics;
    loop {
        let step_start = Instant::now();
        let (removed_before, is_index_step) = (compaction.n_removed(), compaction.is_walk_next());
        let progress = compaction.step(options.batch_limit).map_err(Fatal::new)?;
        let times = match is_index_step {
            true => &metrics.index_compaction_pause_ms,
            false => &metrics.compaction_pause_ms,
        };
        times.observe(milliseconds(step_start.elapsed()));
        metrics.compacted_rows.inc_by(compaction.n_removed() - removed_before);
        if progress != Progress::Working {
            break;
        }
        if *stop.borrow() {
            return Ok(false);
        }
        quorate_threads::sleep(options.pause);
    }
    metrics.compaction_total_ms.observe(milliseconds(start.elapsed()));
    metrics.compaction_last.set(options.clock.unix_time().as_secs().cast_signed());
    tracing::info!(
        compact_revision = compaction.revision(),
        removed = compaction.n_removed(),
        took_ms = start.elapsed().as_millis() as u64,
        "finished scheduled compaction"
    );
    Ok(true)
}
