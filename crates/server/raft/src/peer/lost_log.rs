//! Detects a follower that has lost entries that it acknowledged, for example because its data directory was emptied or
//! replaced with an older copy.
//!
//! Every append carries the follower's last acknowledged entry. A follower that lacks it exits, as an etcd follower
//! does when told to commit an entry that it does not have. This does not affect what openraft replicates.

use crate::type_config::{LogId, Vote};
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use std::sync::Arc;

/// The leader's side: the last entry that one follower has acknowledged under one vote.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acknowledged(Arc<Mutex<Option<(Vote, LogId)>>>);

impl Acknowledged {
    /// Resets the state, for a member that joins with a previously used ID.
    pub(crate) fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Records the response to a request sent under `vote`. Acknowledgements under another vote do not count, because
    /// the leader of an intermediate term may have truncated those entries.
    pub(crate) fn note(&self, vote: &Vote, stored: &LogId) {
        let mut known = self.0.lock();
        match &mut *known {
            Some((known_vote, last)) if known_vote == vote => {
                if last.index < stored.index {
                    *last = *stored;
                }
            }
            Some((known_vote, _)) if known_vote.leader_id.term > vote.leader_id.term => {}
            _ => *known = Some((*vote, *stored)),
        }
    }

    /// The last entry acknowledged under `vote`.
    pub(crate) fn under(&self, vote: &Vote) -> Option<LogId> {
        self.0.lock().as_ref().filter(|(known_vote, _)| known_vote == vote).map(|(_, last)| *last)
    }
}

/// The follower's side: the last entry that this member acknowledged, according to the leader of the append stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct AckClaim(Arc<Mutex<Option<pb::LogId>>>);

impl AckClaim {
    pub(crate) fn note(&self, request: &pb::AppendRequest) {
        if request.acknowledged.is_some() {
            *self.0.lock() = request.acknowledged;
        }
    }

    /// Returns a fatal error message if `conflict` is at or below an acknowledged entry. Called only after openraft
    /// found the entry at `conflict` missing or different, which implies that this member accepted the leader's vote.
    pub(crate) fn lost_log_error(&self, conflict: &LogId) -> Option<String> {
        let claimed = (*self.0.lock())?;
        (conflict.index <= claimed.index).then(|| {
            format!(
                "this member has lost entries that it had acknowledged: the leader recorded its acknowledgement \
                 of entry {} of term {}, but entry {} is not in its log. Its data directory was emptied, \
                 damaged, or replaced with an older copy. Remove this member from the cluster, move its data \
                 directory aside, and add it again.",
                claimed.index, claimed.term, conflict.index
            )
        })
    }
}
