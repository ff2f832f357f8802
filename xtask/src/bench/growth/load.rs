//! The keys and the clients of the scaling benchmarks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use tokio::task::JoinSet;

use super::results::Measurements;
use crate::bench::drive::Phase;
use crate::bench::histogram::Histogram;
use crate::bench::operation::{connect, put, value};
use crate::random::scattered;

/// Below etcd's default limit of 128 operations per transaction.
const KEYS_PER_TXN: u64 = 100;
const LOADERS: usize = 32;
const WRITERS: u64 = 64;
const CONNECTIONS: usize = 8;
const WINDOW: Duration = Duration::from_secs(3);
/// The pause between the background reader's requests.
const READ_PAUSE: Duration = Duration::from_millis(5);

/// The `n`th key. As in Kubernetes, the keys are long, share few prefixes and are not written in
/// sorted order.
pub fn pod_key(n: u64) -> Bytes {
    format!("/registry/pods/namespace-{:04}/application-{:016x}", n % 1000, scattered(n)).into()
}

/// Puts the first `n` keys.
pub async fn load(urls: &[String], n: u64) -> Result<()> {
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for channel in connect(urls, CONNECTIONS).await?.iter().cycle().take(LOADERS) {
        let (next, mut kv) = (next.clone(), KvClient::new(channel.clone()));
        tasks.spawn(async move {
            loop {
                let start = next.fetch_add(KEYS_PER_TXN, Ordering::Relaxed);
                if start >= n {
                    return anyhow::Ok(());
                }
                let puts = (start..n.min(start + KEYS_PER_TXN)).map(|n| RequestOp {
                    request: Some(Request::RequestPut(put(pod_key(n), value(), 0))),
                });
                kv.txn(TxnRequest { success: puts.collect(), ..TxnRequest::default() }).await?;
            }
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// Puts random keys among the first `n`, and records throughput, latency and server CPU time.
pub async fn measure_puts(
    urls: &[String],
    n: u64,
    measurements: &mut Measurements,
    cpu: &dyn Fn() -> Result<Duration>,
) -> Result<()> {
    let phase = Phase::new();
    let mut tasks = JoinSet::new();
    let channels = connect(urls, CONNECTIONS).await?;
    for (writer, channel) in (0..WRITERS).zip(channels.iter().cycle()) {
        let (phase, mut kv) = (phase.clone(), KvClient::new(channel.clone()));
        tasks.spawn(async move {
            let mut latencies = Histogram::default();
            for turn in 0_u64.. {
                if phase.is_over() {
                    break;
                }
                let key = pod_key(scattered(turn * WRITERS + writer) % n);
                let start = Instant::now();
                kv.put(put(key, value(), 0)).await?;
                if phase.is_counting() {
                    latencies.record(start.elapsed().as_micros().try_into()?);
                }
            }
            anyhow::Ok(latencies)
        });
    }
    let (elapsed, server_cpu) = phase.measure(WINDOW, cpu).await?;
    let mut latencies = Histogram::default();
    while let Some(ended) = tasks.join_next().await {
        latencies.merge(&ended??);
    }
    let count = latencies.count() as f64;
    measurements
        .note("puts per second, 64 clients", format!("{:.0}", count / elapsed.as_secs_f64()));
    measurements.millis("put p99, ms", latencies.percentile(0.99));
    measurements
        .note("server CPU per put, µs", format!("{:.1}", server_cpu.as_secs_f64() * 1e6 / count));
    Ok(())
}

/// Runs `work` with a concurrent reader. Returns the work's duration and the read latencies.
pub async fn with_reads<T>(
    urls: &[String],
    n: u64,
    work: impl Future<Output = Result<T>>,
) -> Result<(Duration, Histogram)> {
    let channel = connect(urls, 1).await?.remove(0);
    let phase = Phase::new();
    let (reader_phase, mut kv) = (phase.clone(), KvClient::new(channel));
    let reads = tokio::spawn(async move {
        let mut latencies = Histogram::default();
        for turn in 0.. {
            if reader_phase.is_over() {
                break;
            }
            let key = pod_key(scattered(turn) % n);
            let start = Instant::now();
            let found = kv.range(RangeRequest { key, ..RangeRequest::default() }).await?;
            found.into_inner().kvs.first().context("a key that was loaded is gone")?;
            latencies.record(start.elapsed().as_micros().try_into()?);
            tokio::time::sleep(READ_PAUSE).await;
        }
        anyhow::Ok(latencies)
    });
    let start = Instant::now();
    let outcome = work.await;
    let took = start.elapsed();
    phase.end();
    let latencies = reads.await??;
    outcome?;
    Ok((took, latencies))
}
