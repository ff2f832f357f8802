//! Examines a cluster in a one-shot check, which a monitoring system may run every minute.

use std::path::Path;
use std::sync::Arc;

use jiff::SignedDuration;
use quorate_client::Client;
use tokio::time::{Instant, timeout_at};

use super::hashes::{differs, responding_voters};
use super::method::{is_small, run_doctor};
use super::saved::{hashes_file, is_recent, load, save};
use super::schedule::supersedes;
use super::{
    AuditOptions, Auditor, Comparison, Dated, Gap, HASH_TIMEOUT, Hashing, KeyReads, Method,
    elections,
};
use crate::findings::Thresholds;
use crate::plan::runs_quorate;
use quorate_observe::{ClusterSnapshot, Collector, CollectorOptions, MemberSnapshot};

/// How long the result of `doctor` stands for a database that is too large to compare here. A daily run then leaves no gap.
const DOCTORS_RESULT_FOR: SignedDuration = SignedDuration::from_hours(25);

/// Like [`Auditor::examine`], followed by a comparison of hashes. Above 64 MiB, they are compared only if no
/// member runs etcd. Otherwise the last result of `doctor` is used.
///
/// If results can be cached in `state_dir`, hashes and peer certificates are read only once an
/// hour, unless they show a problem, and leader changes are counted across runs.
pub async fn examine_for_monitoring(
    options: CollectorOptions,
    audit: AuditOptions,
    client: &Client,
    thresholds: &Thresholds,
    state_dir: Option<&Path>,
) -> Arc<ClusterSnapshot> {
    let audit = AuditOptions {
        hashing: Hashing::Never,
        key_reads: KeyReads::Never,
        state_dir: state_dir.map(Path::to_owned),
        ..audit
    };
    let auditor = Auditor::start(options, &audit);
    let deadline = Instant::now() + auditor.examine_limit();
    let mut cluster = auditor.examine().await;
    // Monitoring is about one cluster, and must not page for another server that is installed here.
    if let Some(host) = &mut Arc::make_mut(&mut cluster).audit.host {
        host.members.retain(|local| local.is_meant);
    }
    if let Some(dir) = state_dir {
        let changes = elections::with_earlier_runs(dir, &cluster).await;
        Arc::make_mut(&mut cluster).leader_changes = changes;
    }
    let earlier = match state_dir.and_then(|dir| hashes_file(dir, &cluster)) {
        Some(file) => load(&file).await.map(|last| last.result),
        None => None,
    };
    // As in `doctor`, hashing comes last, because it would distort the latencies.
    let comparison = async {
        let deadline = deadline.max(Instant::now() + HASH_TIMEOUT);
        let comparison =
            Box::pin(compare(client, auditor.collector(), &cluster, thresholds, earlier.as_ref()));
        let result = timeout_at(deadline, comparison).await.unwrap_or_else(|_| {
            let reason = "the hashes were not compared within the time limit of a one-shot check";
            Gap::new(reason, run_doctor(&cluster)).into()
        });
        Dated { at: cluster.at, result }
    };
    let data = match state_dir {
        // A single voter is not hashed.
        Some(dir) if responding_voters(&cluster).count() > 1 => {
            cached_or_compare(dir, &cluster, comparison).await
        }
        _ => comparison.await,
    };
    Arc::make_mut(&mut cluster).audit.data = Some(data);
    cluster
}

/// Awaits `comparison` unless `dir` holds a recent result without a mismatch, and saves the new result there.
async fn cached_or_compare(
    dir: &Path,
    cluster: &ClusterSnapshot,
    comparison: impl Future<Output = Dated<Comparison>>,
) -> Dated<Comparison> {
    let Some(file) = hashes_file(dir, cluster) else { return comparison.await };
    let is_doctors = |last: &Dated<Comparison>| {
        !is_small(cluster)
            && (is_left_to_doctor(cluster)
                || Method::choose(cluster, &Thresholds::default()).is_err())
            && !last.result.hashes.is_empty()
            && cluster.at.duration_since(last.at).abs() < DOCTORS_RESULT_FOR
    };
    let mismatch = match load(&file).await {
        Some(last) if differs(&last.result) => Some(last),
        Some(last) if is_recent(&last, cluster.at) || is_doctors(&last) => return last,
        _ => None,
    };
    // Saved first, so that a run that monitoring kills is not repeated every minute. A known mismatch stays.
    let unfinished =
        Gap::new("the last comparison of hashes has not finished", run_doctor(cluster));
    let unfinished = Dated { at: cluster.at, result: unfinished.into() };
    drop(save(&file, mismatch.as_ref().unwrap_or(&unfinished)).await);
    let mut latest = comparison.await;
    if let Some(last) = mismatch.filter(|last| !supersedes(&latest.result, &last.result, cluster)) {
        latest = last;
    }
    drop(save(&file, &latest).await);
    latest
}

/// An etcd member that has not stored its last compaction's hash scans its database, and would pause on every run until
/// the next compaction. There is no way to tell without requesting the hash.
fn is_left_to_doctor(cluster: &ClusterSnapshot) -> bool {
    let is_etcd =
        |member: &MemberSnapshot| member.program.last().is_some() && !runs_quorate(member);
    !is_small(cluster) && cluster.members.iter().any(is_etcd)
}

async fn compare(
    client: &Client,
    collector: &Collector,
    cluster: &ClusterSnapshot,
    thresholds: &Thresholds,
    earlier: Option<&Comparison>,
) -> Comparison {
    if is_left_to_doctor(cluster) {
        let reason = "hashes were not compared, because above 64 MiB that could pause an etcd member on every run";
        return Gap::new(reason, run_doctor(cluster)).into();
    }
    match Method::choose(cluster, thresholds) {
        Ok(method) => method.compare_again(client, &collector.snapshots(), earlier).await,
        Err(gap) => gap.into(),
    }
}
