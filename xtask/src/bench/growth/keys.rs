//! Measures one member with many keys: writes, memory, restart, maintenance and joining.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, RangeRequest, SnapshotRequest, StatusRequest,
};
use testbed::{Cluster, Plan};
use tonic::transport::Channel;

use super::joining::join;
use super::load::{load, measure_puts, pod_key, with_reads};
use super::results::Measurements;
use crate::bench::operation::connect;

/// Enough for ten million keys and their history on either server.
const QUOTA_FLAG: &str = "--quota-backend-bytes=34359738368";
/// Lets background work finish before memory is measured.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// A start with ten million keys may take this long.
const START_MAX: Duration = Duration::from_secs(600);

pub async fn measure(program: &Path, n_keys: u64) -> Result<Measurements> {
    let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
    let extra = [QUOTA_FLAG.to_owned()];
    let plan = Plan { program, members: 1, dir: dir.path(), extra: &extra };
    let mut cluster = Cluster::start(&plan)?;
    let urls = cluster.client_urls();
    let mut measurements = Measurements::default();

    let start = Instant::now();
    load(&urls, n_keys).await?;
    let rate = n_keys as f64 / start.elapsed().as_secs_f64();
    measurements.note("keys loaded per second, 100 per txn", format!("{rate:.0}"));
    measure_puts(&urls, n_keys, &mut measurements, &|| Ok(cluster.usage()?.cpu)).await?;
    tokio::time::sleep(SETTLE_TIME).await;
    measurements.megabytes("resident memory, MB", cluster.usage()?.rss_bytes);

    cluster.members[0].process.kill()?;
    let start = Instant::now();
    cluster.members[0].process.start()?;
    cluster.members[0].process.wait_ready(START_MAX)?;
    first_read(&urls).await?;
    measurements.seconds("start after kill -9, s", start.elapsed());
    measurements.megabytes("resident memory after restart, MB", cluster.usage()?.rss_bytes);

    measure_maintenance(&urls, n_keys, &mut measurements).await?;
    let took = join(&plan, &urls[0]).await?;
    measurements.seconds("new member catch-up, s", took);
    cluster.stop()?;
    Ok(measurements)
}

/// Waits until a linearizable read succeeds.
async fn first_read(urls: &[String]) -> Result<()> {
    let mut kv = KvClient::new(connect(urls, 1).await?.remove(0));
    let deadline = Instant::now() + START_MAX;
    loop {
        match kv.range(RangeRequest { key: pod_key(0), ..RangeRequest::default() }).await {
            Ok(response) => {
                response.into_inner().kvs.first().context("a key is gone after kill -9")?;
                return Ok(());
            }
            Err(error) if Instant::now() > deadline => return Err(error.into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// Measures compaction, defragmentation and a snapshot, each with a concurrent reader.
async fn measure_maintenance(
    urls: &[String],
    n_keys: u64,
    measurements: &mut Measurements,
) -> Result<()> {
    // Rewrite a tenth of the keys, so that there is history to compact.
    load(urls, n_keys / 10).await?;
    let channel = connect(urls, 1).await?.remove(0);
    let mut maintenance = MaintenanceClient::new(channel.clone());
    let status = maintenance.status(StatusRequest::default()).await?.into_inner();
    let revision = status.header.context("the response has no header")?.revision;
    let mut kv = KvClient::new(channel.clone());
    let compaction = CompactionRequest { revision, physical: true };
    let (took, reads) =
        with_reads(urls, n_keys, async { Ok(kv.compact(compaction).await?) }).await?;
    measurements.seconds("compaction, s", took);
    measurements.millis("gets during compaction: p99, ms", reads.percentile(0.99));
    measurements.millis("gets during compaction: max, ms", reads.percentile(1.0));
    let work = async { Ok(maintenance.defragment(DefragmentRequest {}).await?) };
    let (took, reads) = with_reads(urls, n_keys, work).await?;
    measurements.seconds("defragment, s", took);
    measurements.millis("gets during defragmentation: max, ms", reads.percentile(1.0));
    let (took, _) = with_reads(urls, n_keys, snapshot(channel)).await?;
    measurements.seconds("snapshot, s", took);
    Ok(())
}

/// Downloads and discards a snapshot.
async fn snapshot(channel: Channel) -> Result<()> {
    let mut maintenance = MaintenanceClient::new(channel).max_decoding_message_size(64 << 20);
    let mut stream = maintenance.snapshot(SnapshotRequest {}).await?.into_inner();
    while stream.message().await?.is_some() {}
    Ok(())
}
