//! Fetches the voters' key-value hashes at one revision, without pausing more than one member at a time.
//!
//! A hash covers the history between the last compaction and the revision. Hashes are comparable only if both of those
//! revisions agree.
//!
//! etcd holds the lock of its shared read transaction while it scans the database (`hashByRev` in
//! `server/storage/mvcc/kvstore.go`). The next write waits for that lock, and every later request waits behind the
//! write. The scan cannot be cancelled. Raft keeps running, so the lock does not block the other members.
//!
//! The length of the pause cannot be predicted. bbolt disables read-ahead, so a database that is not in the page cache
//! is read one page at a time. [`super::stored_hashes`] avoids the scan.
//!
//! A `Gap` is something that could not be checked, with the reason and a remedy.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_advice::Place;
use quorate_client::{Client, ClientError, EtcdError, MemberClient};
use quorate_proto::etcdserverpb as pb;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::method::run_doctor;
use super::{Comparison, Gap, MemberHash};
use crate::plan::{Target, runs_quorate};
use quorate_advice::text::short_duration;
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, own_request};

/// The default time limit for one member. It is well below the shortest common lease TTL, which is 10 s.
pub const HASH_TIMEOUT: Duration = Duration::from_secs(3);

/// Several attempts are needed: a compaction can invalidate one, and a mismatch must be confirmed by another.
const ATTEMPTS: usize = 4;

/// Lets every member apply the compaction that spoiled an attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Asks for the member's current revision. Unlike an explicit revision, this works right after a compaction.
const LATEST: i64 = 0;

/// What to hash, and up to which revision.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    Data(i64),
    /// The hash that the compaction to this revision has stored.
    Compaction(i64),
}

/// Compares the voters' data. Once a member takes longer than `limit`, no further member is hashed.
pub async fn compare_hashes(
    client: &Client,
    snapshots: &watch::Receiver<Arc<ClusterSnapshot>>,
    limit: Duration,
) -> Comparison {
    let mut mismatch: Option<Comparison> = None;
    for _ in 0..ATTEMPTS {
        let cluster = snapshots.borrow().clone();
        let revision = applied_by_all(&cluster);
        let asked = responding_voters(&cluster).collect();
        match fetch_hashes(client, &cluster, asked, Source::Data(revision), limit).await {
            // Repeat a first mismatch to confirm it, unless a hash is missing: that member may still be hashing.
            Some(found) if differs(&found) && found.gaps.is_empty() && mismatch.is_none() => {
                mismatch = Some(found);
            }
            // An attempt in which some members did not respond cannot disprove an earlier mismatch.
            Some(found) => {
                let has_more_hashes = |first: &Comparison| first.hashes.len() > found.hashes.len();
                return mismatch.filter(has_more_hashes).unwrap_or(found);
            }
            None => {}
        }
        sleep(RETRY_PAUSE).await;
    }
    mismatch.unwrap_or_else(|| {
        Comparison::from(Gap::new(
            "the hashes are not comparable, because the members have compacted to different revisions",
            "Check again after the next compaction. If this persists, the members' data may differ.",
        ))
    })
}

/// Confirms an `earlier` agreement on just enough followers to form a majority. `None` if all voters have to be compared.
pub(super) async fn confirm_on_followers(
    client: &Client,
    cluster: &ClusterSnapshot,
    earlier: &Comparison,
) -> Option<Comparison> {
    let leader = (*cluster.leader.last()?)?;
    let majority = cluster.members.iter().filter(|member| !member.is_learner).count() / 2 + 1;
    let mut voters = Vec::from_iter(responding_voters(cluster));
    let had_agreed = !differs(earlier) && voters.iter().all(|voter| earlier.covers(voter.id));
    if !had_agreed || voters.len() <= majority || voters.iter().all(|voter| runs_quorate(voter)) {
        return None;
    }
    // The followers take turns.
    voters.sort_by_key(|voter| (voter.id == leader, !earlier.spared.contains(&voter.id)));
    let spared = voters.drain(majority..).map(|voter| voter.id).collect();
    let found =
        fetch_hashes(client, cluster, voters, Source::Data(applied_by_all(cluster)), HASH_TIMEOUT)
            .await?;
    (!differs(&found)).then_some(Comparison { spared, ..found })
}

pub(super) fn applied_by_all(cluster: &ClusterSnapshot) -> i64 {
    responding_voters(cluster)
        .filter_map(|member| member.revision.known())
        .min()
        .copied()
        .unwrap_or_default()
}

/// Whether any two of the hashes differ.
pub(super) fn differs(comparison: &Comparison) -> bool {
    comparison.hashes.windows(2).any(|pair| pair[0].hash != pair[1].hash)
}

/// The members that can be hashed. etcd's learners reject the request.
pub(super) fn responding_voters(
    cluster: &ClusterSnapshot,
) -> impl Iterator<Item = &MemberSnapshot> {
    cluster.members.iter().filter(|m| !m.is_learner && m.revision.known().is_some())
}

/// Fetches one hash from each of `voters`. Returns `None` if a compaction has made the hashes incomparable.
pub(super) async fn fetch_hashes(
    client: &Client,
    cluster: &ClusterSnapshot,
    mut voters: Vec<&MemberSnapshot>,
    source: Source,
    limit: Duration,
) -> Option<Comparison> {
    let mut comparison = Comparison::default();
    if voters.len() < 2 {
        return Some(comparison);
    }
    // Hashing pauses a member, and a paused leader stalls the lease renewals of all members. So hash the leader last,
    // and only if the followers finished in time.
    voters.sort_by_key(|member| cluster.leader.last() == Some(&Some(member.id)));
    // Quorate keeps serving while it hashes, so its members are hashed concurrently, with their time limits added up.
    let batch_size =
        if voters.iter().all(|member| runs_quorate(member)) { voters.len() } else { 1 };
    let limit = limit.saturating_mul(batch_size as u32);
    for batch in voters.chunks(batch_size) {
        let requests = batch.iter().map(|voter| fetch_hash(client, cluster, voter, source, limit));
        let mut must_stop = false;
        for result in join_all(requests).await {
            match result {
                // A stored hash covers the history since the previous compaction. A hash that starts at this compaction
                // was computed just now, by a scan.
                Ok(hash) if matches!(source, Source::Compaction(at) if hash.compact_revision >= at) =>
                {
                    comparison.gaps.push(not_stored(cluster, hash.member));
                    must_stop = true;
                }
                Ok(hash) => comparison.hashes.push(hash),
                Err(HashError::Compacted) => return None,
                Err(HashError::Failed(gap)) if comparison.gaps.contains(&gap) => {}
                Err(HashError::Failed(gap)) => comparison.gaps.push(gap),
                Err(HashError::TimedOut(name)) => {
                    comparison.gaps.push(too_slow(cluster.place(), &name, limit));
                    must_stop = true;
                }
            }
        }
        let range = |hash: &MemberHash| (hash.compact_revision, hash.revision);
        if comparison.hashes.windows(2).any(|pair| range(&pair[0]) != range(&pair[1])) {
            return None;
        }
        if must_stop {
            break;
        }
    }
    Some(comparison)
}

fn too_slow(place: &Place, name: &str, limit: Duration) -> Gap {
    let doctor = place.doctor();
    Gap::new(
        format!(
            "the comparison stopped, because {name} took more than {} to hash",
            short_duration(limit)
        ),
        format!(
            "An etcd member serves no requests until it has finished. At a quiet time, run `{doctor} \
         --force-hashes --hash-timeout=1m`."
        ),
    )
}

fn not_stored(cluster: &ClusterSnapshot, id: MemberId) -> Gap {
    let name = cluster.label_of(id);
    Gap::new(
        format!(
            "the comparison stopped, because {name} had no stored hash and paused to compute one"
        ),
        run_doctor(cluster),
    )
}

/// Extra time for confirming a connection to a distant cluster. That takes about a dozen round
/// trips through a tunnel. The nearest member counts, so that a slow one earns no extra time.
pub(super) fn distance_allowance(cluster: &ClusterSnapshot) -> Duration {
    let nearest = responding_voters(cluster).filter_map(|voter| voter.round_trip.known()).min();
    nearest.map_or(Duration::ZERO, |round_trip| *round_trip * 12)
}

/// The gap for a member that did not confirm its ID at any of its addresses.
pub(super) fn unconfirmed(name: &str) -> Gap {
    Gap::new(
        format!("cannot confirm a connection to {name}"),
        "Run this from a host that can reach the member's advertised client URL.",
    )
}

enum HashError {
    Compacted,
    /// The named member is still hashing.
    TimedOut(String),
    Failed(Gap),
}

async fn fetch_hash(
    client: &Client,
    cluster: &ClusterSnapshot,
    voter: &MemberSnapshot,
    source: Source,
    limit: Duration,
) -> Result<MemberHash, HashError> {
    let failed = |reason: String, remedy: &str| HashError::Failed(Gap::new(reason, remedy));
    let (target, allowance) = (Target::of(cluster, voter), distance_allowance(cluster));
    let name = target.label();
    let member = target.connect_to_read(client, allowance).await;
    let member = member.ok_or_else(|| HashError::Failed(unconfirmed(name)))?;
    let request = async {
        match source {
            Source::Data(revision) => hash_data(&member, revision).await,
            Source::Compaction(revision) => request_hash(&member, revision).await,
        }
    };
    let response = timeout(limit, request).await.map_err(|_| HashError::TimedOut(name.into()))?;
    response.map_err(|error| match error.etcd() {
        Some(EtcdError::Compacted) => HashError::Compacted,
        Some(EtcdError::PermissionDenied | EtcdError::UserNameIsEmpty) => {
            failed("hashing needs the root role".into(), "Pass a --user that has the root role.")
        }
        _ => failed(format!("{name} returned no hash: {}", error.message()), "Check its log."),
    })
}

/// Makes the member read its data up to `revision`. If that revision has been compacted, the result is for the member's
/// latest revision, which on an idle cluster is the same one.
///
/// HashKV at exactly the revision of a compaction reads no data: older releases fail, and newer ones return the hash
/// that the compaction stored. A read of the revision just before it detects that case.
pub(crate) async fn hash_data(
    member: &MemberClient,
    revision: i64,
) -> Result<MemberHash, ClientError> {
    let just_before = pb::RangeRequest {
        key: "health".into(),
        revision: revision - 1,
        serializable: true,
        count_only: true,
        ..Default::default()
    };
    match own_request(Some(MemberId(member.id())), "Range", member.kv().range(just_before)).await {
        Ok(_) => request_hash(member, revision).await,
        Err(error) if error.etcd() == Some(EtcdError::Compacted) => {
            let latest = request_hash(member, LATEST).await?;
            // After a compaction to revision 0, etcd has a stored hash even for `LATEST`.
            if latest.compact_revision < revision { Err(error) } else { Ok(latest) }
        }
        Err(error) => Err(error),
    }
}

async fn request_hash(member: &MemberClient, revision: i64) -> Result<MemberHash, ClientError> {
    let response = member.with_timeout(None).maintenance().hash_kv(revision).await?;
    let header = response.header.unwrap_or_default();
    Ok(MemberHash {
        member: MemberId(header.member_id),
        revision: if revision == LATEST { header.revision } else { revision },
        // A store that was never compacted reports -1 or 0.
        compact_revision: response.compact_revision.max(0),
        hash: response.hash,
    })
}
