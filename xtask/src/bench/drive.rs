//! Runs closed-loop clients. After a warm-up, it counts completed operations and server CPU time over a fixed window.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::case::Case;
use super::histogram::Histogram;
use super::operation::{Client, connect};

/// Lets connections settle and caches fill.
const WARM_UP: Duration = Duration::from_millis(500);

/// The result of one case in one window.
pub struct Sample {
    pub latencies: Histogram,
    pub operations: u64,
    pub errors: u64,
    pub elapsed: Duration,
    pub server_cpu: Duration,
}

/// The current phase of a run, shared by all clients.
pub struct Phase {
    state: AtomicU8,
    pub errors: AtomicU64,
}

const WARMING: u8 = 0;
const COUNTING: u8 = 1;
const OVER: u8 = 2;

impl Phase {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { state: AtomicU8::new(WARMING), errors: AtomicU64::new(0) })
    }

    pub fn is_counting(&self) -> bool {
        self.state.load(Ordering::Relaxed) == COUNTING
    }

    pub fn is_over(&self) -> bool {
        self.state.load(Ordering::Relaxed) == OVER
    }

    /// Stops the clients.
    pub fn end(&self) {
        self.state.store(OVER, Ordering::Relaxed);
    }

    /// Warms up, measures for `window` and stops the clients. Returns the actual duration and the CPU time used in it.
    pub async fn measure(
        &self,
        window: Duration,
        cpu: &dyn Fn() -> Result<Duration>,
    ) -> Result<(Duration, Duration)> {
        tokio::time::sleep(WARM_UP).await;
        let (cpu_before, start) = (cpu()?, Instant::now());
        self.state.store(COUNTING, Ordering::Relaxed);
        tokio::time::sleep(window).await;
        self.end();
        Ok((start.elapsed(), cpu()?.saturating_sub(cpu_before)))
    }
}

/// Runs one case in which each client waits for a response before its next request.
pub async fn drive(
    urls: &[String],
    case: Case,
    window: Duration,
    cpu: &dyn Fn() -> Result<Duration>,
) -> Result<Sample> {
    let channels: Vec<Channel> = connect(urls, case.connections()).await?;
    let phase = Phase::new();
    let mut tasks = JoinSet::new();
    for (n, channel) in channels.iter().cycle().take(case.clients).enumerate() {
        tasks.spawn(run_client(Client::new(channel.clone(), n), case, phase.clone()));
    }
    let (elapsed, server_cpu) = phase.measure(window, cpu).await?;
    let (mut latencies, mut last_error) = (Histogram::default(), None);
    while let Some(ended) = tasks.join_next().await {
        let (client_latencies, error) = ended?;
        latencies.merge(&client_latencies);
        last_error = error.or(last_error);
    }
    let errors = phase.errors.load(Ordering::Relaxed);
    if let Some(error) = last_error {
        eprintln!("bench: {case}: {errors} errors, for example: {error:#}");
    }
    if latencies.count() == 0 {
        bail!("{case}: no operation succeeded");
    }
    Ok(Sample { operations: latencies.count(), latencies, errors, elapsed, server_cpu })
}

async fn run_client(
    mut client: Client,
    case: Case,
    phase: Arc<Phase>,
) -> (Histogram, Option<anyhow::Error>) {
    let (mut latencies, mut last_error) = (Histogram::default(), None);
    while !phase.is_over() {
        let start = Instant::now();
        match client.perform(case.work).await {
            Ok(()) if phase.is_counting() => {
                latencies.record(start.elapsed().as_micros().try_into().unwrap_or(u64::MAX));
            }
            Ok(()) => {}
            Err(error) => {
                phase.errors.fetch_add(1, Ordering::Relaxed);
                last_error = Some(error);
                // Errors return at once, so back off to avoid adding load.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
    (latencies, last_error)
}
