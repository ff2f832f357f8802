//! Corruption checks: compares the members' data hashes at startup, periodically and after compactions. Members in the
//! minority get the CORRUPT alarm, which makes the cluster reject writes.
//!
//! Follows `etcd:server/etcdserver/corrupt.go`, except that the majority decides. etcd treats any member that differs from
//! the leader as corrupt, and does not let a healthy member start while a corrupt one is running.

use crate::apply::{Outcome, State};
use crate::raft::{ForwardError, Raft};
use crate::types::MemberId;
use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use quorate_etcd_files::hash::KvHash;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, HashKvRequest, HashKvResponse, InternalRaftRequest,
    ResponseHeader,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The forwarded-request kind for hash requests between members.
pub const HASH_REQUEST: u32 = 16;
/// Timeout for a peer's hash. Hashing a large database takes seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(7);

/// Other members have different data at the same revision.
#[derive(Debug, thiserror::Error)]
#[error(
    "found data inconsistency with peers: this member's hash at revision {revision} differs from that of {differing} of \
     {asked} members that responded. Remove this member from the cluster, move its data directory aside, and add it \
     again. The other members keep running."
)]
pub struct Inconsistent {
    revision: i64,
    differing: usize,
    asked: usize,
}

/// Serves another member's hash request.
///
/// # Errors
/// The revision is compacted or in the future.
pub async fn serve_hash_request(state: Arc<State>, body: Bytes) -> Result<Bytes, String> {
    let request = HashKvRequest::decode(body).map_err(|error| error.to_string())?;
    let hash = hash(&state, request.revision).await?;
    Ok(response(&state, &hash).encode_to_vec().into())
}

fn response(state: &State, hash: &KvHash) -> HashKvResponse {
    let (member_id, revision) = (state.cluster.local_id(), state.revision());
    HashKvResponse {
        header: Some(ResponseHeader { member_id, revision, ..ResponseHeader::default() }),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.hash_revision,
    }
}

/// Revision 0 means the current one.
async fn hash(state: &State, revision: i64) -> Result<KvHash, String> {
    let store = state.store();
    let hash = quorate_threads::spawn_blocking(move || store.hash_kv(revision)).await;
    hash.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

pub struct CorruptionCheck {
    pub raft: Raft<Outcome>,
    pub state: Arc<State>,
}

impl CorruptionCheck {
    /// Runs before the member serves clients. With `is_strict`, any mismatch is an error, as in etcd. Otherwise the members
    /// that differ must outnumber those that agree.
    ///
    /// # Errors
    /// The data differs.
    pub async fn check_at_start(&self, is_strict: bool) -> Result<(), Inconsistent> {
        let revision = self.state.revision();
        // A fresh store is the same everywhere.
        if revision <= 1 || self.others().is_empty() {
            return Ok(());
        }
        let Ok(own) = hash(&self.state, revision).await else { return Ok(()) };
        let responses = self.fetch_hashes(revision).await;
        let comparable = responses.iter().filter(|(_, hash)| is_comparable(&own, hash));
        let asked = comparable.clone().count();
        let differing = comparable.filter(|(_, hash)| hash.hash != own.hash).count();
        let agreeing = 1 + asked - differing;
        if asked == 0 {
            tracing::info!(
                revision,
                "skipped the initial data check: no peer has a comparable hash"
            );
            return Ok(());
        }
        if differing == 0 {
            tracing::info!(revision, asked, "no data inconsistency with peers");
            return Ok(());
        }
        tracing::error!(revision, asked, differing, "found data inconsistency with peers");
        if is_strict || differing > agreeing {
            return Err(Inconsistent { revision, differing, asked });
        }
        Ok(())
    }

    /// Periodically compares hashes of the whole store while this member is the leader.
    pub async fn check_periodically(self, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            if self.raft.is_leader()
                && let Err(reason) = self.compare_full_hashes().await
            {
                tracing::warn!(reason, "failed to check hash KV");
            }
        }
    }

    /// Hashes the local store before and after fetching the peers' hashes. Raises CORRUPT for this member if its two
    /// hashes of one revision differ, for a peer that is ahead of the leader, and for the members in the minority.
    async fn compare_full_hashes(&self) -> Result<(), String> {
        let first = hash(&self.state, 0).await?;
        let responses = self.fetch_hashes(first.hash_revision).await;
        self.raft.read_index().await.map_err(|error| error.to_string())?;
        let second = hash(&self.state, 0).await?;
        let is_same_range = first.hash_revision == second.hash_revision
            && first.compact_revision == second.compact_revision;
        if is_same_range && first.hash != second.hash {
            tracing::warn!(
                revision = first.hash_revision,
                "found hash mismatch between two local hashes of the same revision"
            );
            self.raise_alarm(self.state.cluster.local_id()).await;
        }
        for (id, reply) in &responses {
            let revision = reply.header.as_ref().map_or(0, |header| header.revision);
            // The leader's second hash was taken after this response and after a read index, so a healthy member cannot be
            // ahead of it.
            if revision > second.hash_revision || reply.compact_revision > second.compact_revision {
                tracing::warn!(member = format_args!("{id:x}"), "member is ahead of the leader");
                self.raise_alarm(*id).await;
            }
        }
        self.flag_minority(&first, &responses).await;
        Ok(())
    }

    /// Periodically compares the hashes recorded by compactions while this member is the leader.
    pub async fn check_compactions_periodically(self, interval: Duration) {
        let mut checked = 0;
        loop {
            tokio::time::sleep(interval).await;
            if self.raft.is_leader() {
                checked = self.compare_compactions(checked).await;
            }
        }
    }

    /// Compares the hashes of the compactions after revision `checked`, newest first. Returns the newest revision at
    /// which all members matched.
    async fn compare_compactions(&self, checked: i64) -> i64 {
        let mut hashes = self.state.store().compact_hashes();
        hashes.retain(|hash| hash.hash_revision > checked);
        let (mut n_checked, mut matched) = (0, None);
        for own in hashes.iter().rev() {
            n_checked += 1;
            let responses = self.fetch_hashes(own.hash_revision).await;
            let is_same = self.flag_minority(own, &responses).await;
            let n_comparable =
                responses.iter().filter(|(_, hash)| is_comparable(own, hash)).count();
            if is_same && n_comparable == self.others().len() {
                matched = Some(own.hash_revision);
            }
            // A member that was down, or stopped during a compaction, has no hash for it. Try an older one.
            if !is_same || matched.is_some() {
                break;
            }
        }
        if n_checked > 0 {
            tracing::info!(
                number_of_hashes_checked = n_checked,
                revision = matched,
                "finished compaction hash check"
            );
        }
        matched.unwrap_or(checked)
    }

    /// Raises alarms for the members in the minority. Returns whether all comparable hashes match.
    async fn flag_minority(&self, own: &KvHash, responses: &[(MemberId, HashKvResponse)]) -> bool {
        let comparable = responses.iter().filter(|(_, hash)| is_comparable(own, hash));
        let mut votes = vec![(self.state.cluster.local_id(), own.hash)];
        votes.extend(comparable.map(|(id, hash)| (*id, hash.hash)));
        let corrupt = minority(&votes, 1 + self.others().len());
        for id in &corrupt {
            tracing::error!(
                revision = own.hash_revision,
                member = format_args!("{id:x}"),
                "found data inconsistency with peers"
            );
            self.raise_alarm(*id).await;
        }
        corrupt.is_empty()
    }

    fn others(&self) -> Vec<MemberId> {
        let members = self.state.cluster.members();
        let local = self.state.cluster.local_id();
        members.iter().map(|member| member.id).filter(|id| *id != local).collect()
    }

    /// Requests hashes from all other members concurrently. Omits those that cannot provide one.
    async fn fetch_hashes(&self, revision: i64) -> Vec<(MemberId, HashKvResponse)> {
        let body: Bytes = HashKvRequest { revision }.encode_to_vec().into();
        let fetch_one = |id: MemberId| {
            let body = body.clone();
            async move {
                match self.raft.forward(id, HASH_REQUEST, body, RESPONSE_TIMEOUT).await {
                    Ok(reply) => Some((id, HashKvResponse::decode(reply).ok()?)),
                    Err(ForwardError::Refused(reason)) => {
                        let reason = String::from_utf8_lossy(&reason).into_owned();
                        tracing::debug!(reason, "peer has no hash for this revision");
                        None
                    }
                    Err(error) => {
                        tracing::debug!(%error, "failed to fetch hash from peer");
                        None
                    }
                }
            }
        };
        join_all(self.others().into_iter().map(fetch_one)).await.into_iter().flatten().collect()
    }

    async fn raise_alarm(&self, member_id: MemberId) {
        let alarm = AlarmMember { member_id, alarm: AlarmType::Corrupt as i32 };
        if self.state.alarms.list(AlarmType::Corrupt).contains(&alarm) {
            return;
        }
        let (action, alarm) = (AlarmAction::Activate as i32, alarm.alarm);
        let alarm = Some(AlarmRequest { action, member_id, alarm });
        let request = InternalRaftRequest { alarm, ..InternalRaftRequest::default() };
        if let Err(error) = self.raft.propose(request.into()).await {
            tracing::warn!(%error, "failed to raise the CORRUPT alarm; the next check will retry");
        }
    }
}

/// Hashes are comparable only if they cover the same range of revisions.
fn is_comparable(own: &KvHash, other: &HashKvResponse) -> bool {
    own.compact_revision == other.compact_revision && own.hash_revision == other.hash_revision
}

/// The members whose hash differs from the majority's. Without a majority, returns member 0, which means the whole cluster.
fn minority(votes: &[(MemberId, u32)], n_members: usize) -> Vec<MemberId> {
    let mut holders: BTreeMap<u32, Vec<MemberId>> = BTreeMap::new();
    for (id, hash) in votes {
        holders.entry(*hash).or_default().push(*id);
    }
    if holders.len() < 2 {
        return Vec::new();
    }
    let quorum = n_members / 2 + 1;
    let majority = holders.iter().find(|(_, ids)| ids.len() >= quorum).map(|(hash, _)| *hash);
    match majority {
        None => vec![0],
        Some(majority) => holders
            .into_iter()
            .filter(|(hash, _)| *hash != majority)
            .flat_map(|(_, ids)| ids)
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The majority wins, even against the leader. Without one, the whole cluster is suspect.
    #[test]
    fn majority_hash_wins() {
        assert!(minority(&[(1, 7), (2, 7), (3, 7)], 3).is_empty());
        assert_eq!(minority(&[(1, 7), (2, 7), (3, 8)], 3), [3]);
        assert_eq!(minority(&[(1, 8), (2, 7), (3, 7)], 3), [1]);
        assert_eq!(minority(&[(1, 7), (2, 8)], 3), [0]);
        assert_eq!(minority(&[(1, 7), (2, 8)], 2), [0]);
        assert!(minority(&[(1, 7)], 3).is_empty());
    }
}
