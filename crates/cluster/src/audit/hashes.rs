//! Fetches the voters' key-value hashes at one revision, from all of them at once.
//!
//! A hash covers the history between the last compaction and the revision. Hashes are comparable only if both agree.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_client::{Client, EtcdError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Comparison, Gap, MemberHash};
use crate::model::{ClusterSnapshot, MemberSnapshot};
use crate::plan::Target;

/// Several attempts are needed: a compaction can invalidate one, and a mismatch must be confirmed by another.
const ATTEMPTS: usize = 4;

/// Lets every member apply the compaction that spoiled an attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Asks for the member's current revision. Unlike an explicit revision, this works right after a compaction.
const LATEST: i64 = 0;

/// The result for a database that is not hashed automatically.
pub(super) fn only_on_request() -> Comparison {
    let gap = Gap::new(
        "hashes were not compared, because etcd pauses while it hashes",
        "Run `quoratectl doctor`, or type :compare in the dashboard.",
    );
    Comparison { hashes: Vec::new(), gaps: vec![gap] }
}

pub(super) async fn compare(
    client: &Client,
    snapshots: &watch::Receiver<Arc<ClusterSnapshot>>,
    limit: Duration,
) -> Comparison {
    let deadline = Instant::now() + limit;
    let mut unconfirmed: Option<Comparison> = None;
    let mut use_latest = false;
    for _ in 0..ATTEMPTS {
        let cluster = snapshots.borrow().clone();
        match attempt(client, &cluster, use_latest, deadline).await {
            Some(found) if differs(&found) && unconfirmed.is_none() => unconfirmed = Some(found),
            // An attempt in which some members did not respond cannot disprove an earlier mismatch.
            Some(found) => {
                let is_fuller = |first: &Comparison| first.hashes.len() > found.hashes.len();
                return unconfirmed.filter(is_fuller).unwrap_or(found);
            }
            None => use_latest = !use_latest,
        }
        sleep(RETRY_PAUSE).await;
        if Instant::now() >= deadline {
            break;
        }
    }
    unconfirmed.unwrap_or_else(|| Comparison {
        hashes: Vec::new(),
        gaps: vec![Gap::new(
            "the hashes are not comparable, because the members have compacted to different revisions",
            "Check again after the next compaction. If this persists, the members' data may differ.",
        )],
    })
}

pub(super) fn differs(comparison: &Comparison) -> bool {
    comparison.hashes.windows(2).any(|pair| pair[0].hash != pair[1].hash)
}

/// Returns `None` if the hashes are not comparable.
async fn attempt(
    client: &Client,
    cluster: &ClusterSnapshot,
    use_latest: bool,
    deadline: Instant,
) -> Option<Comparison> {
    // etcd's learners reject the request.
    let voters = cluster.members.iter().filter(|m| !m.is_learner && m.revision.known().is_some());
    let voters: Vec<&MemberSnapshot> = voters.collect();
    let mut comparison = Comparison::default();
    if voters.len() < 2 {
        return Some(comparison);
    }
    let applied_by_all = voters.iter().filter_map(|member| member.revision.known().copied()).min();
    let revision = applied_by_all.filter(|_| !use_latest).unwrap_or(LATEST);
    let requests =
        voters.iter().map(|member| hash(client, Target::of(cluster, member), revision, deadline));
    for result in join_all(requests).await {
        match result {
            Ok(hash) => comparison.hashes.push(hash),
            Err(HashError::Compacted) => return None,
            Err(HashError::Failed(gap)) if comparison.gaps.contains(&gap) => {}
            Err(HashError::Failed(gap)) => comparison.gaps.push(gap),
        }
    }
    let range = |hash: &MemberHash| (hash.compact_revision, hash.revision);
    let is_comparable = comparison.hashes.windows(2).all(|pair| range(&pair[0]) == range(&pair[1]));
    is_comparable.then_some(comparison)
}

enum HashError {
    Compacted,
    Failed(Gap),
}

async fn hash(
    client: &Client,
    target: Target,
    revision: i64,
    deadline: Instant,
) -> Result<MemberHash, HashError> {
    let failed = |reason: String, remedy: &str| HashError::Failed(Gap::new(reason, remedy));
    let name = target.label();
    let member = timeout_at(deadline, target.connect(client)).await.ok().and_then(Result::ok);
    let member = member.ok_or_else(|| {
        let remedy = "Run this from a host that can reach the member's advertised client URL.";
        failed(format!("cannot confirm a connection to {name}"), remedy)
    })?;
    let request = async { member.with_timeout(None).maintenance().hash_kv(revision).await };
    let response = timeout_at(deadline, request).await.map_err(|_| {
        let remedy = "etcd may not respond until it has finished. At a quiet time, run `quoratectl doctor` with a longer --hash-timeout.";
        failed(format!("{name} did not finish hashing in time"), remedy)
    })?;
    let response = response.map_err(|error| match error.etcd() {
        Some(EtcdError::Compacted) => HashError::Compacted,
        Some(EtcdError::PermissionDenied | EtcdError::UserNameIsEmpty) => {
            failed("hashing needs the root role".into(), "Pass a --user that has the root role.")
        }
        _ => failed(format!("{name} returned no hash: {}", error.message()), "Check its log."),
    })?;
    let header = response.header.unwrap_or_default();
    Ok(MemberHash {
        member: target.id(),
        revision: if revision == LATEST { header.revision } else { revision },
        // A store that was never compacted reports -1 or 0.
        compact_revision: response.compact_revision.max(0),
        hash: response.hash,
    })
}
