//! Opens the recorder's watch, and fetches the evidence that the member continues the timeline.
//!
//! A timeline is one unbroken history of the cluster. The evidence is a replay of the last recorded revisions or, if too
//! few survive compaction, HashKV or a digest of all keys.

use std::path::Path;

use quorate_backup::backup::{HASH_TIMEOUT, digest_at, hash_at, linearizable_read};
use quorate_backup::timeline::{ClusterPosition, KvHash, Recording};
use quorate_client::proto::etcdserverpb::{RangeRequest, StatusResponse};
use quorate_client::{Client, ClientError, EtcdError, WatchOptions};

use super::interruption::{Interruption, REQUEST_TIMEOUT, WATCH_TIMEOUT, broken};
use super::read_ahead::ReadAhead;

/// Enough for a gRPC proxy's rotation to reach every member.
const STATUS_ATTEMPTS: usize = 7;

/// A client whose watch and reads all go to one endpoint.
pub(super) fn member_at(client: &Client, endpoint: &str) -> Result<Client, Interruption> {
    Ok(client
        .at(endpoint)
        .map_err(broken)?
        .with_require_leader()
        .with_timeout(Some(REQUEST_TIMEOUT)))
}

pub(super) async fn open_watch(
    member: &Client,
    recording: &mut Recording,
    spool_dir: &Path,
) -> Result<ReadAhead, Interruption> {
    // Read the cluster's revision after the catalogue. In that order, a store that is ahead of the cluster means that
    // the cluster has been rolled back.
    let mut position = position(member).await?;
    let mut start = recording.connect(position)?;
    if let Some(compact_revision) = compacted_at(member, start.revision).await? {
        position.compact_revision = compact_revision;
        start = recording.connect(position)?;
    }
    let watch = start_watch(member, start.revision, spool_dir).await?;
    if let Some(expected) = start.hash
        && recording.verify_by_hash(hash_kv(member, expected.revision).await?).is_err()
    {
        recording
            .verify_by_state(digest_at(member, expected.revision, recording.row_hash()).await)?;
    }
    Ok(watch)
}

/// Returns once the member has created the watch.
pub(super) async fn start_watch(
    member: &Client,
    revision: i64,
    spool_dir: &Path,
) -> Result<ReadAhead, Interruption> {
    let mut watch = ReadAhead::of(member.watch().start(all_keys(revision)), spool_dir);
    let created = tokio::time::timeout(REQUEST_TIMEOUT, watch.next()).await.ok().flatten();
    created.ok_or_else(|| broken("the watch was not created"))?.message.map_err(broken)?;
    Ok(watch)
}

/// Options for a watch on all keys. Fragmentation stays off, because etcd takes quadratic time to split a large
/// response.
pub(super) fn all_keys(start_revision: i64) -> WatchOptions {
    let (key, range_end) = (vec![0].into(), vec![0].into());
    WatchOptions { key, range_end, start_revision, ..WatchOptions::default() }
}

pub(super) async fn position(member: &Client) -> Result<ClusterPosition, Interruption> {
    let revision = linearizable_read(member).await.map_err(broken)?.revision;
    let mut raft_index = None;
    for _ in 0..STATUS_ATTEMPTS {
        raft_index = index_after(&member.maintenance().status().await.map_err(broken)?, revision);
        if raft_index.is_some() {
            break;
        }
    }
    Ok(ClusterPosition { revision, raft_index, compact_revision: 0 })
}

/// The member's Raft index, or `None` if it has not reached `revision`. A proxy may ask a lagging member, whose short
/// log would look like a restarted one.
fn index_after(status: &StatusResponse, revision: i64) -> Option<u64> {
    (status.header?.revision >= revision).then_some(status.raft_index)
}

/// The member's compact revision, if it is above `revision`. The only cheap way to get it is from the error of a watch
/// that starts at a compacted revision.
pub(super) async fn compacted_at(
    member: &Client,
    revision: i64,
) -> Result<Option<i64>, Interruption> {
    let key = bytes::Bytes::from_static(&[0]);
    // Reads here are linearizable, because a gRPC proxy answers serializable ones from its cache.
    let request = RangeRequest { key: key.clone(), revision, ..Default::default() };
    match member.kv().range(request).await {
        Ok(_) => return Ok(None),
        Err(error) if error.etcd() == Some(EtcdError::Compacted) => {}
        Err(error) => return Err(broken(error)),
    }
    let mut watch =
        member.watch().start(WatchOptions { key, start_revision: revision, ..Default::default() });
    let rejected = async {
        loop {
            match watch.next().await.ok_or_else(|| broken("the watch ended"))? {
                Ok(_) => {}
                Err(ClientError::Compacted { compact_revision }) => {
                    return Ok(Some(compact_revision));
                }
                Err(error) => return Err(broken(error)),
            }
        }
    };
    tokio::time::timeout(WATCH_TIMEOUT, rejected).await.map_err(broken)?
}

/// `None` if the member cannot hash that revision.
async fn hash_kv(member: &Client, revision: i64) -> Result<Option<KvHash>, Interruption> {
    let maintenance = member.with_timeout(Some(HASH_TIMEOUT)).maintenance();
    let answer = match hash_at(&maintenance, revision, None).await {
        Err(error) if error.etcd() == Some(EtcdError::Compacted) => None,
        answer => Some(answer.map_err(broken)?),
    };
    Ok(answer.map(|answer| KvHash {
        revision,
        compact_revision: answer.compact_revision,
        hash: answer.hash,
    }))
}

#[cfg(test)]
mod tests {
    use quorate_client::proto::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn the_raft_index_of_a_lagging_member_is_ignored() {
        let header = Some(ResponseHeader { revision: 5, ..Default::default() });
        let status = StatusResponse { header, raft_index: 9, ..Default::default() };
        assert_eq!([5, 6].map(|revision| index_after(&status, revision)), [Some(9), None]);
    }
}
