//! Keeps histories apart after members were put back to earlier disks, as when VMs are restored from their snapshots.
//!
//! Raft assumes that a disk never goes back in time. openraft relies on three consequences without checking them:
//!
//! - *A leader has every committed entry.* A follower takes anything up to its commit index for a match.
//!   [`DivergenceCheck`] compares the log IDs first.
//! - *A log ID identifies an entry.* A leader that has forgotten a term can win it again, and write other entries under
//!   the same IDs. So a leader [repeats](repeat_previous) the entry at which it joins a follower's log, and
//!   [`DivergenceCheck`] compares the contents of the entries that it already holds.
//! - *A member knows every term that it has led.* It would resume a forgotten one that a peer reports, without its
//!   entries and without an election. [`disown`] prevents that.
//!
//! [`super::lost_log`] covers the follower that goes back while its leader keeps running.

use std::cmp::Ordering;
use std::pin::pin;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftLogReader;
use quorate_etcd_files::datadir::FIRST_TERM;

use crate::error::Fatal;
use crate::log::LogStore;
use crate::peer::transport::PeerError;
use crate::state_machine::apply_thread::Progress;
use crate::type_config::{Core, Entry, EntryData, LeaderId, LogId, TypeConfig, Vote};

type Append = AppendEntriesRequest<TypeConfig>;

/// The follower's side. Stops the member before openraft sees a request from a leader with another history.
#[derive(Clone)]
pub(crate) struct DivergenceCheck {
    pub(crate) core: Core,
    pub(crate) log: LogStore,
    pub(crate) progress: Arc<Progress>,
}

impl DivergenceCheck {
    /// Ends the stream before the first request that conflicts with this member's log.
    pub(crate) fn appends(
        self,
        requests: BoxStream<'static, Append>,
    ) -> BoxStream<'static, Append> {
        let next = |(check, mut requests): (Self, BoxStream<'static, Append>)| async move {
            let request = requests.next().await?;
            check.admit_append(&request).await.ok()?;
            Some((request, (check, requests)))
        };
        stream::unfold((self, requests), next).boxed()
    }

    /// Checks a snapshot that ends at `last`. One that is ahead of the commit index shows no conflict, and replaces
    /// all data with the leader's.
    pub(crate) async fn admit_snapshot(&self, vote: &Vote, last: LogId) -> Result<(), PeerError> {
        match self.conflict_with_commit([last]) {
            Some(index) => self.stop_unless_deposed(vote.leader_id, index).await,
            None => Ok(()),
        }
    }

    async fn admit_append(&self, request: &Append) -> Result<(), PeerError> {
        let leader = request.vote.leader_id;
        let ends = [request.prev_log_id, request.leader_commit].into_iter().flatten();
        let mut conflict =
            self.conflict_with_commit(ends.chain(request.entries.iter().map(|entry| entry.log_id)));
        let overlaps = |first: &Entry| first.log_id.index <= self.log.last().index;
        if conflict.is_none() && request.entries.first().is_some_and(overlaps) {
            let compared = self.conflict_with_held(leader, &request.entries).await;
            conflict = compared.map_err(|error| self.stop(&error.into()))?;
        }
        match conflict {
            Some(index) => self.stop_unless_deposed(leader, index).await,
            None => Ok(()),
        }
    }

    /// The index of this member's last committed entry, if it cannot be in one log with all of `theirs`.
    fn conflict_with_commit(&self, theirs: impl IntoIterator<Item = LogId>) -> Option<u64> {
        let committed = self.log.committed();
        // Members write the entries of a bootstrap or restore themselves. `crate::founding` tells those apart.
        let is_replicated = committed.leader_id.term > FIRST_TERM;
        let fits = theirs.into_iter().all(|id| can_share_a_log(&id, &committed));
        (is_replicated && !fits).then_some(committed.index)
    }

    /// The first of `sent` that shows that its leader has forgotten an entry that this member holds.
    async fn conflict_with_held(
        &self,
        leader: LeaderId,
        sent: &[Entry],
    ) -> std::io::Result<Option<u64>> {
        let first = sent.first().map_or(0, |entry| entry.log_id.index);
        let indexes = first.max(self.log.purged_index() + 1)..first + sent.len() as u64;
        let mut log = self.log.clone();
        let mut all_held = pin!(log.entries_stream(indexes).await);
        while let Some(held) = all_held.next().await.transpose()? {
            let Some(sent) = sent.get((held.log_id.index - first) as usize) else { break };
            if held.log_id != sent.log_id {
                // A leader replaces the uncommitted entries of others, but never its own.
                return Ok((held.log_id.leader_id == leader).then_some(held.log_id.index));
            }
            if has_known_leader(&held.log_id) && !is_same_payload(&held.payload, &sent.payload) {
                return Ok(Some(held.log_id.index));
            }
        }
        Ok(None)
    }

    /// A deposed leader may well lack committed entries, and openraft rejects its requests. Only openraft's own vote
    /// shows that, because the stored one can lag behind the commit index.
    async fn stop_unless_deposed(&self, leader: LeaderId, index: u64) -> Result<(), PeerError> {
        let voted = self.core.with_raft_state(|state| state.vote_ref().leader_id).await;
        if leader < voted.map_err(|error| PeerError::Refused(error.to_string()))? {
            return Ok(());
        }
        let leader = leader.node_id;
        Err(self.stop(&Fatal::new(format_args!(
            "this member's log conflicts with that of its leader {leader:x}, which lacks its entry {index}. Members \
             were probably restored from disk or VM snapshots of different times, and each side may have writes \
             that the other lacks. Before you replace a member, save its keys with `quorate ctl snapshot export \
             DATA_DIR FILE`. If the other members have a quorum, remove this member from the cluster, \
             move its data directory aside, and add it again. If they have none, stop member {leader:x}, start the \
             members that logged this error, and replace {leader:x} instead. Then copy the saved keys back with \
             `quorate restore-keys PREFIX --from-file FILE`."
        ))))
    }

    fn stop(&self, fatal: &Fatal) -> PeerError {
        self.progress.fail(fatal);
        PeerError::Refused(fatal.to_string())
    }
}

/// Along a log, leaders never decrease.
fn can_share_a_log(one: &LogId, other: &LogId) -> bool {
    match one.index.cmp(&other.index) {
        Ordering::Less => one.leader_id <= other.leader_id,
        Ordering::Equal => one.leader_id == other.leader_id,
        Ordering::Greater => one.leader_id >= other.leader_id,
    }
}

/// False for the entries of etcd, a bootstrap or a restore, whose encoding may differ between members.
fn has_known_leader(id: &LogId) -> bool {
    id.leader_id.node_id != 0
}

fn is_same_payload(one: &EntryData, other: &EntryData) -> bool {
    match (one, other) {
        // The other fields are derived, and a stored change has been re-encoded.
        (EntryData::Change(one), EntryData::Change(other)) => {
            (one.change.id(), one.change.node_id()) == (other.change.id(), other.change.node_id())
        }
        _ => one == other,
    }
}

/// The leader's side: starts `request` one entry earlier, so that the follower compares that entry's contents and not
/// only its ID. Does nothing if the entry is no longer in the log.
pub(super) async fn repeat_previous(log: &LogStore, request: &mut Append) {
    let Some(previous) = request.prev_log_id.filter(has_known_leader) else { return };
    if let Some((before, entry)) = log.entry_and_predecessor(previous).await {
        request.prev_log_id = Some(before);
        request.entries.insert(0, entry);
    }
}

/// Filters the vote that a peer `reported` in response to a request under `sent`. A vote for this member that it has
/// never stored is from a forgotten term. It becomes a vote for nobody in the next term, so that the member steps down
/// and never uses that term again.
pub(super) fn disown(log: &LogStore, sent: &Vote, reported: Vote) -> Vote {
    let LeaderId { term, node_id } = reported.leader_id;
    let is_forgotten = node_id == sent.leader_id.node_id
        && log.vote().is_none_or(|stored| stored.leader_id < reported.leader_id);
    match is_forgotten {
        true => Vote { leader_id: LeaderId { term: term + 1, node_id: 0 }, committed: false },
        false => reported,
    }
}
