//! openraft's type parameters: entries, votes and memberships, and the responder for submitted proposals.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use openraft::EmptyNode;
use openraft::entry::RaftPayload;
use openraft::errors::ClientWriteError;
use openraft::impls::leader_id_adv;
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;
use quorate_proto::raftpb::ConfChange;

use crate::membership::{Membership, StoredMembership};
use crate::state_machine::interface::Command;
use quorate_state::types::MemberId;
use quorate_storage::AppliedMark;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Arc<Command>;
    type R = ();
    type NodeId = MemberId;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = leader_id_adv::LeaderId<u64, MemberId>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Payload = EntryData;
    type Entry = openraft::Entry<Self::LeaderId, EntryData>;
    type AsyncRuntime = crate::runtime::Runtime;
    type Responder<T>
        = SubmissionResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, MemberId>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Entry = openraft::Entry<LeaderId, EntryData>;
pub(crate) type CoreMembership = openraft::Membership<MemberId, EmptyNode>;
pub(crate) type CoreStoredMembership = openraft::StoredMembership<LeaderId, MemberId, EmptyNode>;
pub(crate) type CoreSnapshotMeta = openraft::SnapshotMeta<LeaderId, MemberId, EmptyNode>;
pub(crate) type CoreSnapshot<D> = openraft::Snapshot<LeaderId, MemberId, EmptyNode, D>;

/// The position before the first entry. The log starts at index 1, as etcd's does. openraft starts at 0, so the log
/// store reports that entry 0 existed and has been purged.
pub(crate) const ORIGIN: LogId = LogId { leader_id: LeaderId { term: 0, node_id: 0 }, index: 0 };

pub(crate) fn log_id(mark: &AppliedMark) -> LogId {
    let leader_id = LeaderId { term: mark.term, node_id: mark.leader_member_id };
    LogId { leader_id, index: mark.index }
}

pub(crate) fn mark(log_id: &LogId) -> AppliedMark {
    let LogId { leader_id, index } = *log_id;
    AppliedMark { term: leader_id.term, index, leader_member_id: leader_id.node_id }
}

/// A configuration change in an entry.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The change in etcd's format.
    pub(crate) change: ConfChange,
    /// The membership from this entry on.
    pub(crate) after: Membership,
    /// The same membership in openraft's form; empty until it is known.
    pub(crate) core: CoreMembership,
}

impl Change {
    pub(crate) fn new(change: ConfChange, after: Membership) -> Change {
        let core = core_membership(&after);
        Change { change, after, core }
    }
}

/// Converts a membership for openraft. Only voters that count towards the quorum are voters there; all others are
/// learners.
pub(crate) fn core_membership(membership: &Membership) -> CoreMembership {
    let voters: BTreeSet<MemberId> = membership.counting().collect();
    CoreMembership::new_with_defaults(vec![voters], membership.members.keys().copied())
}

/// Converts a stored membership for openraft.
pub(crate) fn core_stored_membership(stored: &StoredMembership) -> CoreStoredMembership {
    if stored.membership.members.is_empty() {
        return CoreStoredMembership::default();
    }
    CoreStoredMembership::new(Some(log_id(&stored.mark)), core_membership(&stored.membership))
}

/// openraft, with our parameters.
pub(crate) type Core =
    openraft::Raft<TypeConfig, crate::state_machine::apply_thread::StateMachineAdapter>;

/// What an entry carries. Cheap to clone: openraft copies entries often.
#[derive(Clone, Debug, PartialEq)]
pub enum EntryData {
    /// The first entry of a new leader.
    Blank,
    Command(Arc<Command>),
    Change(Arc<Change>),
}

impl fmt::Display for EntryData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EntryData::Blank => write!(f, "blank"),
            EntryData::Command(command) => write!(f, "{command:?}"),
            EntryData::Change(change) => write!(f, "change to {}", change.core),
        }
    }
}

impl RaftPayload for EntryData {
    type D = Arc<Command>;
    type NodeId = MemberId;
    type Node = EmptyNode;

    fn blank() -> Self {
        EntryData::Blank
    }

    fn with_normal(self, data: Arc<Command>) -> Self {
        EntryData::Command(data)
    }

    /// Attaches openraft's form of the membership to this payload. This crate makes openraft call this method only for
    /// configuration changes. For any other payload, the resulting membership would have no peer URLs, and the state
    /// machine would keep the URLs that it has.
    fn with_membership(self, membership: CoreMembership) -> Self {
        let (change, after) = match self {
            EntryData::Change(change) => (change.change.clone(), change.after.clone()),
            EntryData::Blank | EntryData::Command(_) => {
                (ConfChange::default(), from_core(&membership))
            }
        };
        EntryData::Change(Arc::new(Change { change, after, core: membership }))
    }

    fn get_membership(&self) -> Option<CoreMembership> {
        match self {
            EntryData::Change(change) => Some(change.core.clone()),
            EntryData::Blank | EntryData::Command(_) => None,
        }
    }
}

fn from_core(core: &CoreMembership) -> Membership {
    let voters: BTreeSet<MemberId> = core.voter_ids().collect();
    let peer = |(id, _): (&MemberId, &EmptyNode)| {
        let is_learner = !voters.contains(id);
        (*id, crate::membership::Peer { is_learner, ..Default::default() })
    };
    Membership { members: core.nodes().map(peer).collect::<BTreeMap<_, _>>() }
}

/// How a proposal can fail on the leader before it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubmitFailure {
    /// It is guaranteed not to be in the log.
    Rejected,
    /// It was appended to this member's log and then overwritten. Another member may still have it.
    Discarded,
}

/// Receives submission failures on behalf of a local caller, or of the follower that relayed the proposal.
pub trait FailureSink: Send + Sync + 'static {
    fn submit_failed(&self, request_id: u64, failure: SubmitFailure);
}

/// Receives openraft's result for a submission, and reports only failures. On success, the caller gets the outcome by
/// request ID when the entry is applied.
pub struct SubmissionResponder<T> {
    request_id: u64,
    sink: Arc<dyn FailureSink>,
    _result: PhantomData<fn(T)>,
}

impl<T> SubmissionResponder<T> {
    pub(crate) fn new(request_id: u64, sink: Arc<dyn FailureSink>) -> Self {
        SubmissionResponder { request_id, sink, _result: PhantomData }
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for SubmissionResponder<T> {
    fn on_complete(self, result: T) {
        let result: &dyn Any = &result;
        // openraft uses the type for client writes only.
        if let Some(Err(error)) = result.downcast_ref::<ClientWriteResult<TypeConfig>>() {
            let failure = match error {
                ClientWriteError::LogEntryDiscarded(_) => SubmitFailure::Discarded,
                _ => SubmitFailure::Rejected,
            };
            self.sink.submit_failed(self.request_id, failure);
        }
    }
}
