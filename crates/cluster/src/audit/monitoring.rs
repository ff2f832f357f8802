//! Examines a cluster for a program that monitoring starts every minute.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::Client;
use quorate_files::OwnerOnly as _;
use tokio::time::{Instant, timeout_at};

use super::hashes::{differs, voters};
use super::method::is_small;
use super::schedule::supersedes;
use super::{Comparison, Dated, Gap, HASH_TIMEOUT, Hashing, Method};
use crate::findings::Thresholds;
use crate::model::{ClusterSnapshot, Collector, CollectorOptions, MemberSnapshot};
use crate::plan::is_quorate;

/// How long a comparison that found no mismatch is reused.
const REUSE_FOR: Duration = Duration::from_hours(1);

const RUN_DOCTOR: &str = "Run `quoratectl doctor`.";

/// Like [`Collector::examine`], followed by a comparison of hashes. Above 64 MiB, only Quorate's are compared.
///
/// If `state_dir` can keep the last result, the members hash their data only once an hour, unless the hashes differ.
pub async fn examine_for_monitoring(
    mut options: CollectorOptions,
    client: &Client,
    thresholds: &Thresholds,
    state_dir: Option<&Path>,
) -> Arc<ClusterSnapshot> {
    options.audit.get_or_insert_default().hashing = Hashing::Never;
    let collector = Collector::start(options);
    let deadline = Instant::now() + collector.examine_limit();
    let mut cluster = collector.examine().await;
    // As in `doctor`, hashing comes last, because it would distort the latencies.
    let comparison = async {
        let deadline = deadline.max(Instant::now() + HASH_TIMEOUT);
        let comparison = Box::pin(compare(client, &collector, &cluster, thresholds));
        let result = timeout_at(deadline, comparison).await.unwrap_or_else(|_| {
            let reason = "the hashes were not compared within the time limit of a one-shot check";
            Gap::new(reason, RUN_DOCTOR).into()
        });
        Dated { at: cluster.at, result }
    };
    let data = match state_dir {
        // A single voter is not hashed.
        Some(dir) if voters(&cluster).count() > 1 => hourly(dir, &cluster, comparison).await,
        _ => comparison.await,
    };
    Arc::make_mut(&mut cluster).audit.data = Some(data);
    cluster
}

async fn hourly(
    dir: &Path,
    cluster: &ClusterSnapshot,
    comparison: impl Future<Output = Dated<Comparison>>,
) -> Dated<Comparison> {
    let Some(id) = cluster.cluster_id.last() else { return comparison.await };
    let file = dir.join(format!("hashes-{id}.json"));
    let saved = tokio::fs::read(&file).await.unwrap_or_default();
    let last = serde_json::from_slice::<Dated<Comparison>>(&saved).ok();
    let mismatch = match last {
        Some(last) if differs(&last.result) => Some(last),
        Some(last) if cluster.at.duration_since(last.at).unsigned_abs() < REUSE_FOR => return last,
        _ => None,
    };
    // Saved first, so that a run that monitoring kills is not repeated every minute. A known mismatch stays.
    let unfinished = Gap::new("the last comparison of hashes has not finished", RUN_DOCTOR);
    let unfinished = Dated { at: cluster.at, result: unfinished.into() };
    drop(save(dir, &file, mismatch.as_ref().unwrap_or(&unfinished)).await);
    let mut found = comparison.await;
    if let Some(last) = mismatch.filter(|last| !supersedes(&found.result, &last.result, cluster)) {
        found = last;
    }
    drop(save(dir, &file, &found).await);
    found
}

async fn save(dir: &Path, file: &Path, data: &Dated<Comparison>) -> std::io::Result<()> {
    // The dashboard keeps its audit log in the same directory.
    std::fs::DirBuilder::new().recursive(true).owner_only().create(dir)?;
    tokio::fs::write(file, serde_json::to_vec(data)?).await
}

async fn compare(
    client: &Client,
    collector: &Collector,
    cluster: &ClusterSnapshot,
    thresholds: &Thresholds,
) -> Comparison {
    // Only asking shows whether an etcd member has stored its last compaction's hash. If it has not, it scans its
    // database, and would pause on every run until the next compaction.
    let is_etcd = |member: &MemberSnapshot| member.program.last().is_some() && !is_quorate(member);
    if !is_small(cluster) && cluster.members.iter().any(is_etcd) {
        let reason = "hashes were not compared, because above 64 MiB that could pause an etcd member on every run";
        return Gap::new(reason, RUN_DOCTOR).into();
    }
    match Method::choose(cluster, thresholds) {
        Ok(method) => method.compare(client, &collector.snapshots(), HASH_TIMEOUT).await,
        Err(gap) => gap.into(),
    }
}
