//! Measures the cost of many watchers or leases on one member, and their effect on puts.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::{LeaseGrantRequest, WatchCreateRequest};
use testbed::{Cluster, Plan};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::load::{load, measure_puts, pod_key};
use super::results::Measurements;
use crate::bench::fanout::open_watch_stream;
use crate::bench::operation::{connect, put, value};

/// The number of keys that puts are spread over.
const KEYS: u64 = 100_000;
const CONNECTIONS: usize = 10;
const WATCHERS_PER_STREAM: u64 = 1_000;
/// Long enough that none expires during a run.
const TTL_SECONDS: i64 = 3_600;
const SETTLE_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// Each watches a different key.
    Watchers,
    /// Each has a key.
    Leases,
}

impl Resource {
    pub fn name(self) -> &'static str {
        match self {
            Resource::Watchers => "watchers",
            Resource::Leases => "leases",
        }
    }
}

pub async fn measure(program: &Path, resource: Resource, size: u64) -> Result<Measurements> {
    let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
    let plan = Plan { program, members: 1, dir: dir.path(), extra: &[] };
    let mut cluster = Cluster::start(&plan)?;
    let urls = cluster.client_urls();
    load(&urls, KEYS).await?;
    tokio::time::sleep(SETTLE_TIME).await;
    let before = cluster.usage()?.rss_bytes;
    let mut measurements = Measurements::default();
    let start = Instant::now();
    let channels = connect(&urls, CONNECTIONS).await?;
    let watchers = match resource {
        Resource::Watchers => watch(&channels, size).await?,
        Resource::Leases => grant(&channels, size).await.map(|()| JoinSet::new())?,
    };
    measurements.seconds("time to create, s", start.elapsed());
    tokio::time::sleep(SETTLE_TIME).await;
    let grown = cluster.usage()?.rss_bytes.saturating_sub(before);
    measurements.megabytes("added memory, MB", grown);
    measure_puts(&urls, KEYS, &mut measurements, &|| Ok(cluster.usage()?.cpu)).await?;
    drop(watchers);
    cluster.stop()?;
    Ok(measurements)
}

/// Opens the watchers. The returned tasks drain their events.
async fn watch(channels: &[Channel], size: u64) -> Result<JoinSet<()>> {
    let mut readers = JoinSet::new();
    let starts = (0..size).step_by(WATCHERS_PER_STREAM as usize);
    for (start, channel) in starts.zip(channels.iter().cycle()) {
        let end = size.min(start + WATCHERS_PER_STREAM);
        let watcher = |n| WatchCreateRequest { key: pod_key(n), ..WatchCreateRequest::default() };
        let (sender, mut stream) =
            open_watch_stream(channel, (start..end).map(watcher).collect()).await?;
        readers.spawn(async move {
            let _open = sender;
            while let Ok(Some(_)) = stream.message().await {}
        });
    }
    Ok(readers)
}

/// Grants the leases, and attaches one key to each.
async fn grant(channels: &[Channel], size: u64) -> Result<()> {
    const CLIENTS: u64 = 64;
    let mut tasks = JoinSet::new();
    for (client, channel) in (0..CLIENTS).zip(channels.iter().cycle()) {
        let (mut leases, mut kv) =
            (LeaseClient::new(channel.clone()), KvClient::new(channel.clone()));
        tasks.spawn(async move {
            for n in (client..size).step_by(CLIENTS as usize) {
                let grant = LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 };
                let lease = leases.lease_grant(grant).await?.into_inner().id;
                kv.put(put(format!("/leased/{n:08}").into(), value(), lease)).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}
