//! Compares the voters' revisions while clients are writing. It costs two linearizable reads per voter.
//!
//! The reads happen in two rounds, which gives each member a range from its first revision to its second. Every read of
//! the second round sees at least the highest revision of the first round. On a consistent cluster, all ranges
//! therefore contain that revision. A member whose range does not overlap the others has diverged.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{Client, ClientError, MemberClient};
use tokio::time::timeout;

use super::hashes::{distance_allowance, responding_voters, unconfirmed};
use super::{Gap, MemberRevision};
use crate::plan::Target;
use quorate_advice::text::short_duration;
use quorate_observe::{ClusterSnapshot, MemberId, own_request};

/// Returns each voter's revision, and the gaps that explain why a responding voter has none.
pub(super) async fn compare(
    client: &Client,
    cluster: &ClusterSnapshot,
    limit: Duration,
) -> (Vec<MemberRevision>, Vec<Gap>) {
    let (mut members, mut gaps) = (Vec::new(), Vec::new());
    if responding_voters(cluster).count() < 2 {
        return (Vec::new(), gaps);
    }
    let connections = responding_voters(cluster).map(|voter| async move {
        let (target, allowance) = (Target::of(cluster, voter), distance_allowance(cluster));
        let connection = timeout(limit + allowance, target.connect_to_read(client, allowance));
        (voter, connection.await.ok().flatten())
    });
    for (voter, connection) in join_all(connections).await {
        match connection {
            Some(member) => members.push(member),
            None => gaps.push(unconfirmed(&voter.label())),
        }
    }
    let cause = match timeout(limit, simultaneous_revisions(&members)).await {
        Ok(Ok(revisions)) => {
            let each = members.iter().map(|member| MemberId(member.id())).zip(revisions);
            let each = each.map(|(member, revision)| MemberRevision { member, revision });
            return (each.collect(), gaps);
        }
        Ok(Err(error)) => error.message(),
        Err(_) => format!("no response within {}", short_duration(limit)),
    };
    gaps.push(Gap::new(
        format!("revisions were not compared, because a linearizable read failed: {cause}"),
        "Fix the findings first, or pass a --user that has the root role. Then check again.",
    ));
    (Vec::new(), gaps)
}

/// A revision for each member. They are all equal unless the members have diverged.
pub(crate) async fn simultaneous_revisions(
    members: &[MemberClient],
) -> Result<Vec<i64>, ClientError> {
    let (first, second) = (read_revisions(members).await?, read_revisions(members).await?);
    Ok(align(&first, &second))
}

/// A failure does not cancel the other reads, because the members would count that as an error.
async fn read_revisions(members: &[MemberClient]) -> Result<Vec<i64>, ClientError> {
    let reads = members.iter().map(|member| async move {
        let response =
            own_request(Some(MemberId(member.id())), "Range", member.kv().get("health")).await?;
        Ok(response.header.unwrap_or_default().revision)
    });
    join_all(reads).await.into_iter().collect()
}

/// Finds the revision that lies in the most members' ranges, and returns it for each of those members. For any other
/// member, returns the revision of its second read.
fn align(first: &[i64], second: &[i64]) -> Vec<i64> {
    let ranges = || first.iter().zip(second).map(|(from, to)| *from..=*to);
    let common = first
        .iter()
        .max_by_key(|revision| ranges().filter(|range| range.contains(*revision)).count());
    ranges()
        .map(|range| *common.filter(|revision| range.contains(*revision)).unwrap_or(range.end()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_between_the_reads_are_not_divergence() {
        assert_eq!(align(&[10, 12, 11], &[13, 12, 15]), [12; 3]);
        assert_eq!(align(&[10, 11, 2], &[13, 12, 5]), [11, 11, 5]);
        assert_eq!(align(&[10, 10, 99], &[10, 10, 99]), [10, 10, 99]);
        assert_eq!(align(&[10, 2], &[13, 5]), [13, 2]);
    }
}
