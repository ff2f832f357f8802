//! Examines a cluster for a program that monitoring starts every minute, and that remembers nothing between runs.

use std::sync::Arc;

use quorate_client::Client;
use tokio::time::{Instant, timeout_at};

use super::method::is_small;
use super::{Comparison, Dated, Gap, HASH_TIMEOUT, Hashing, Method};
use crate::findings::Thresholds;
use crate::model::{ClusterSnapshot, Collector, CollectorOptions, MemberSnapshot};
use crate::plan::is_quorate;

/// Like [`Collector::examine`], and within the same time limit. Above 64 MiB, only Quorate's hashes are compared.
pub async fn examine_for_monitoring(
    mut options: CollectorOptions,
    client: &Client,
    thresholds: &Thresholds,
) -> Arc<ClusterSnapshot> {
    options.audit.get_or_insert_default().hashing = Hashing::IfSmall;
    let collector = Collector::start(options);
    let deadline = Instant::now() + collector.examine_limit();
    let mut cluster = collector.examine().await;
    let is_compared = cluster.audit.data.as_ref().is_some_and(|it| !it.result.hashes.is_empty());
    if is_compared || is_small(&cluster) {
        return cluster;
    }
    // As in `doctor`, a long scan comes last, because it would distort the latencies.
    let comparison = Box::pin(compare_large(client, &collector, &cluster, thresholds));
    let result = timeout_at(deadline, comparison).await.unwrap_or_else(|_| {
        let reason = "the hashes were not compared within the time limit of a one-shot check";
        Gap::new(reason, "Run `quoratectl doctor`.").into()
    });
    Arc::make_mut(&mut cluster).audit.data = Some(Dated { at: cluster.at, result });
    cluster
}

async fn compare_large(
    client: &Client,
    collector: &Collector,
    cluster: &ClusterSnapshot,
    thresholds: &Thresholds,
) -> Comparison {
    // Only asking shows whether an etcd member has stored its last compaction's hash. If it has not, it scans its
    // database, and would pause on every run until the next compaction.
    let is_etcd = |member: &MemberSnapshot| member.program.last().is_some() && !is_quorate(member);
    if cluster.members.iter().any(is_etcd) {
        let reason = "hashes were not compared, because above 64 MiB that could pause an etcd member on every run";
        return Gap::new(reason, "Run `quoratectl doctor`.").into();
    }
    match Method::choose(cluster, thresholds) {
        Ok(method) => method.compare(client, &collector.snapshots(), HASH_TIMEOUT).await,
        Err(gap) => gap.into(),
    }
}
