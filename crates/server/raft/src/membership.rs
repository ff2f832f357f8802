//! The raft membership: voters, learners and their peer URLs. Names and client URLs are in the `state` crate's
//! `cluster` module.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_proto::quoratepb;
use quorate_proto::raftpb::{ConfChange, ConfChangeType};

use quorate_state::cluster::ConfChangeContext;
use quorate_state::types::MemberId;
use quorate_storage::AppliedMark;

/// A member as raft sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// URLs at which other members reach it.
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
    /// A new voter that does not count towards quorums yet, because counting it would cost the cluster its quorum. An
    /// example is a second member that has not started. In every other case a new voter counts at once, as in etcd.
    pub is_joining: bool,
}

impl Peer {
    /// True if its vote and its log count towards quorums.
    pub fn counts(&self) -> bool {
        !self.is_learner && !self.is_joining
    }
}

/// The cluster's members as of some log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    pub members: BTreeMap<MemberId, Peer>,
}

impl Membership {
    /// IDs of the voters in ascending order, including joining ones.
    pub fn voters(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().filter(|(_, peer)| !peer.is_learner).map(|(id, _)| *id)
    }

    /// IDs of the learners, ascending.
    pub fn learners(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().filter(|(_, peer)| peer.is_learner).map(|(id, _)| *id)
    }

    /// IDs of the voters that count towards quorums, ascending.
    pub fn counting(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().filter(|(_, peer)| peer.counts()).map(|(id, _)| *id)
    }

    /// The membership after `change`, by etcd's rules. Adding a known learner as a voter promotes it, an update
    /// replaces the peer URLs, and removing an unknown member has no effect.
    ///
    /// # Errors
    /// The change's JSON context is invalid.
    pub fn changed_by(&self, change: &ConfChange) -> Result<Membership, String> {
        let mut next = self.clone();
        let id = change.node_id();
        if change.r#type() == ConfChangeType::ConfChangeRemoveNode {
            next.members.remove(&id);
            return Ok(next);
        }
        let peer_urls = match change.context() {
            [] => None,
            context => {
                let context: ConfChangeContext = serde_json::from_slice(context)
                    .map_err(|error| format!("configuration change of member {id:x}: {error}"))?;
                Some(context.member.peer_urls)
            }
        };
        let peer = next.members.entry(id).or_default();
        match change.r#type() {
            ConfChangeType::ConfChangeAddLearnerNode => peer.is_learner = true,
            ConfChangeType::ConfChangeAddNode => peer.is_learner = false,
            ConfChangeType::ConfChangeUpdateNode | ConfChangeType::ConfChangeRemoveNode => {}
        }
        // A promotion's context may have no URLs. Keep the existing ones then.
        if let Some(urls) = peer_urls.filter(|urls| !urls.is_empty()) {
            peer.peer_urls = urls;
        }
        Ok(next)
    }
}

/// A membership and the entry that established it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembership {
    /// The entry; index 0 for the initial membership.
    pub mark: AppliedMark,
    pub membership: Membership,
}

impl StoredMembership {
    /// The encoding that the state machine stores with its applied mark, and that a log entry carries in its
    /// `membership` field.
    pub fn encode(&self) -> Bytes {
        self.to_message().encode_to_vec().into()
    }

    /// Reads what [`StoredMembership::encode`] wrote.
    ///
    /// # Errors
    /// The bytes are not a membership.
    pub fn decode(bytes: Bytes) -> Result<StoredMembership, prost::DecodeError> {
        quoratepb::Membership::decode(bytes).map(StoredMembership::from_message)
    }

    pub(crate) fn to_message(&self) -> quoratepb::Membership {
        let member = |(id, peer): (&MemberId, &Peer)| quoratepb::MembershipMember {
            id: *id,
            peer_urls: peer.peer_urls.clone(),
            is_learner: peer.is_learner,
            is_joining: peer.is_joining,
        };
        quoratepb::Membership {
            term: self.mark.term,
            index: self.mark.index,
            leader_member_id: self.mark.leader_member_id,
            members: self.membership.members.iter().map(member).collect(),
        }
    }

    pub(crate) fn from_message(message: quoratepb::Membership) -> StoredMembership {
        let peer = |member: quoratepb::MembershipMember| {
            let quoratepb::MembershipMember { id, peer_urls, is_learner, is_joining } = member;
            (id, Peer { peer_urls, is_learner, is_joining })
        };
        StoredMembership {
            mark: AppliedMark {
                term: message.term,
                index: message.index,
                leader_member_id: message.leader_member_id,
            },
            membership: Membership { members: message.members.into_iter().map(peer).collect() },
        }
    }
}
