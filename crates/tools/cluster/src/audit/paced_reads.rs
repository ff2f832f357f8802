//! Compares the voters' data by reading all keys from each, at one revision. That pauses no member, but transfers the data.
//!
//! Unlike etcd's hash, it leaves out the earlier versions of the keys.

use futures::future::join_all;
use quorate_client::{Client, EtcdError};
use quorate_keyspace::{Error, LiveView, Progress};

use super::hashes::{applied_by_all, distance_allowance, responding_voters, unconfirmed};
use super::{Comparison, Gap, MemberHash};
use crate::plan::Target;
use quorate_observe::{ClusterSnapshot, MemberSnapshot};

/// The members are read concurrently, so that a compaction is less likely to come in between.
pub(super) async fn compare(client: &Client, cluster: &ClusterSnapshot) -> Comparison {
    let revision = applied_by_all(cluster);
    let mut shown = Some(Progress::labelled("comparing keys (--skip-hashes omits this)"));
    let reads = responding_voters(cluster)
        .map(|voter| read(client, cluster, voter, revision, shown.take().unwrap_or_default()));
    let mut comparison = Comparison::default();
    for result in join_all(Vec::from_iter(reads)).await {
        match result {
            Ok(hash) => comparison.hashes.push(hash),
            Err(gap) if comparison.gaps.contains(&gap) => {}
            Err(gap) => comparison.gaps.push(gap),
        }
    }
    comparison
}

async fn read(
    client: &Client,
    cluster: &ClusterSnapshot,
    voter: &MemberSnapshot,
    revision: i64,
    progress: Progress,
) -> Result<MemberHash, Gap> {
    let target = Target::of(cluster, voter);
    let name = target.label();
    let member = target.connect_to_read(client, distance_allowance(cluster)).await;
    let member = member.ok_or_else(|| unconfirmed(name))?;
    match Box::pin(LiveView::checksum(member.client(), revision, &progress)).await {
        Ok(hash) => Ok(MemberHash { member: voter.id, revision, compact_revision: 0, hash }),
        Err(Error::Compacted(_)) => Err(Gap::new(
            "the keys were not compared, because a compaction came in between",
            "Check again.",
        )),
        Err(Error::Cluster(error))
            if matches!(
                error.etcd(),
                Some(EtcdError::PermissionDenied | EtcdError::UserNameIsEmpty)
            ) =>
        {
            Err(Gap::new(
                "comparing the keys needs permission to read all of them",
                "Pass a --user that has the root role.",
            ))
        }
        Err(error) => {
            Err(Gap::new(format!("the keys of {name} cannot be read: {error}"), "Check its log."))
        }
    }
}
