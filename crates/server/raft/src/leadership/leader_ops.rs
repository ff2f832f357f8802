//! Leader-only operations, run for this member or for a follower: read indexes and configuration changes.
//!
//! A *joining* voter has been added, but does not count towards the quorum until it is *activated*.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::{Instant as _, LinearizerOption, Precondition};
use quorate_proto::errors::EtcdError;
use quorate_proto::raftpb::{ConfChange, ConfChangeType};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use crate::membership::{Membership, StoredMembership};
use crate::read::quorum_check::{ConfirmRequest, is_majority};
use crate::state_machine::apply_thread::Progress;
use crate::type_config::{
    Change, Core, EntryData, LeaderId, LogId, core_membership, core_stored_membership,
};
use quorate_state::cluster::{ConfChangeContext, Member};
use quorate_state::types::MemberId;

/// Why a leader operation failed. Except for [`LeaderOpError::Unknown`], nothing was appended to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderOpError {
    /// This member is not the leader or currently has no quorum. The caller can retry.
    Unavailable,
    /// The change cannot be made.
    Invalid(String),
    /// The change may be in the log: leadership was lost, or openraft stopped, while it was in progress.
    Unknown,
    /// openraft has stopped.
    Stopped,
}

pub(crate) struct LeaderOps {
    pub(crate) member_id: MemberId,
    pub(crate) election: Duration,
    pub(crate) core: Core,
    pub(crate) confirm_requests: mpsc::Sender<ConfirmRequest>,
    pub(crate) progress: Arc<Progress>,
    /// Held for the duration of a change, so that each change is based on the previous one.
    pub(crate) change: Mutex<()>,
}

impl LeaderOps {
    /// Returns the read index: every write acknowledged before this call is at or below this entry.
    ///
    /// `requester` is set if a follower asks. It holds that follower's ID, and the leader that the follower recognized
    /// after its read began. If that leader is this member, the follower counts towards the majority, so a three-member
    /// cluster needs no heartbeat round.
    pub(crate) async fn read_index(
        &self,
        requester: Option<(MemberId, LeaderId)>,
    ) -> Result<LogId, LeaderOpError> {
        // openraft returns the index immediately if a quorum has responded recently. That does not prove that a quorum
        // still follows this leader, which is checked below.
        let last = match self.core.get_read_linearizer(LinearizerOption::new(None, true)).await {
            Ok(linearizer) => *linearizer.read_log_id().log_id(),
            Err(RaftError::APIError(
                LinearizableReadError::ForwardToLeader(_)
                | LinearizableReadError::QuorumNotEnough(_),
            )) => return Err(LeaderOpError::Unavailable),
            Err(RaftError::Fatal(_)) => return Err(LeaderOpError::Stopped),
        };
        let leader = last.leader_id;
        let follower = requester.filter(|(_, followed)| *followed == leader).map(|(id, _)| id);
        if is_majority(&self.core, leader, |id| id == self.member_id || Some(id) == follower) {
            return Ok(last);
        }
        let (answer, is_confirmed) = oneshot::channel();
        let sent = self.confirm_requests.send(ConfirmRequest { leader, answer }).await;
        sent.map_err(|_| LeaderOpError::Stopped)?;
        let is_confirmed = is_confirmed.await.map_err(|_| LeaderOpError::Stopped)?;
        is_confirmed.then_some(last).ok_or(LeaderOpError::Unavailable)
    }

    /// Appends a configuration change and waits until it is applied here.
    pub(crate) async fn change(&self, change: ConfChange) -> Result<(), LeaderOpError> {
        let _one_at_a_time = self.change.lock().await;
        let base = self.applied_membership().await?;
        let mut after = base.membership.changed_by(&change).map_err(LeaderOpError::Invalid)?;
        let id = change.node_id();
        let reject = |error: EtcdError| LeaderOpError::Invalid(error.text().to_owned());
        check_change(&base.membership, &change, &after).map_err(reject)?;
        // A change takes effect when it is appended. If the new quorum then does not respond, nothing can commit.
        let voters: Vec<MemberId> = after.counting().collect();
        let is_member = base.membership.members.contains_key(&id);
        match (change.r#type(), is_member) {
            (ConfChangeType::ConfChangeAddNode, false) => {
                // The new member has not started yet. It counts towards the quorum at once only if the other voters can
                // form the new quorum without it.
                let counts_at_once = voters.len() > 2 && self.quorum_responds(&voters).await;
                after.members.entry(id).and_modify(|peer| peer.is_joining = !counts_at_once);
            }
            (ConfChangeType::ConfChangeAddNode | ConfChangeType::ConfChangeRemoveNode, true)
                if !self.quorum_responds(&voters).await =>
            {
                return Err(reject(EtcdError::UnhealthyCluster));
            }
            _ => {}
        }
        self.append(base, change, after).await
    }

    /// The voters that do not count towards the quorum yet.
    pub(crate) fn joining(&self) -> Vec<MemberId> {
        let membership = self.progress.membership.borrow();
        let members = membership.membership.members.iter();
        members.filter(|(_, peer)| peer.is_joining).map(|(id, _)| *id).collect()
    }

    /// Makes a joining voter count towards the quorum, unless the new quorum does not respond.
    pub(crate) async fn activate_voter(&self, id: MemberId) -> Result<(), LeaderOpError> {
        let _one_at_a_time = self.change.lock().await;
        let base = self.applied_membership().await?;
        let mut after = base.membership.clone();
        let Some(peer) = after.members.get_mut(&id).filter(|peer| peer.is_joining) else {
            return Ok(());
        };
        peer.is_joining = false;
        let peer_urls = peer.peer_urls.clone();
        if !self.quorum_responds(&after.counting().collect::<Vec<_>>()).await {
            return Err(LeaderOpError::Unavailable);
        }
        // Written to the log as a member update, which is a no-op for etcd.
        let member = Member { id, peer_urls, ..Member::default() };
        let context = ConfChangeContext { member, is_promote: false };
        let context = serde_json::to_vec(&context)
            .map_err(|error| LeaderOpError::Invalid(error.to_string()))?;
        let change = ConfChange {
            r#type: Some(ConfChangeType::ConfChangeUpdateNode as i32),
            node_id: Some(id),
            context: Some(context.into()),
            ..ConfChange::default()
        };
        tracing::info!(member = format_args!("{id:x}"), "new voter now counts towards the quorum");
        self.append(base, change, after).await
    }

    /// Whether the voters that have responded recently would still be a quorum after a joining voter is activated. Pass
    /// that voter as `new` to count its response too.
    ///
    /// Unlike [`LeaderOps::quorum_responds`], this never makes other changes wait.
    pub(crate) fn would_keep_quorum(&self, new: Option<MemberId>) -> bool {
        let mut voters: Vec<_> = self.progress.membership.borrow().membership.counting().collect();
        let size_after = voters.len() + 1;
        voters.extend(new);
        self.responded_within(&voters, self.election) > size_after / 2
    }

    /// Whether a majority of `voters` responds to a heartbeat that is sent now. A member whose WAL hangs does not
    /// respond.
    async fn quorum_responds(&self, voters: &[MemberId]) -> bool {
        let (start, mut metrics) = (Instant::now(), self.core.data_metrics());
        let responds = async {
            self.core.trigger().heartbeat().await.ok()?;
            while self.responded_within(voters, start.elapsed()) <= voters.len() / 2 {
                metrics.changed().await.ok()?;
            }
            Some(())
        };
        timeout(self.election, responds).await.is_ok_and(|responded| responded.is_some())
    }

    /// How many of `members` have answered a heartbeat that was sent at most `age` ago. This member always counts.
    fn responded_within(&self, members: &[MemberId], age: Duration) -> usize {
        let metrics = self.core.data_metrics();
        let metrics = metrics.borrow_watched();
        let has_responded = |id: &&MemberId| {
            let sent = metrics.heartbeat.as_ref().and_then(|peers| peers.get(id)?.as_ref());
            **id == self.member_id || sent.is_some_and(|sent| sent.elapsed() <= age)
        };
        members.iter().filter(has_responded).count()
    }

    /// Waits until every entry left by earlier leaders is applied here, then returns the current membership.
    async fn applied_membership(&self) -> Result<StoredMembership, LeaderOpError> {
        let index = self.read_index(None).await?.index;
        let mut applied = self.progress.applied.subscribe();
        applied.wait_for(|mark| mark.index >= index).await.map_err(|_| LeaderOpError::Stopped)?;
        let stored = self.progress.membership.borrow().as_ref().clone();
        // A leader that has removed itself remains leader briefly, but must leave further changes to its successor.
        let is_member = stored.membership.members.contains_key(&self.member_id);
        is_member.then_some(stored).ok_or(LeaderOpError::Unavailable)
    }

    async fn append(
        &self,
        base: StoredMembership,
        change: ConfChange,
        after: Membership,
    ) -> Result<(), LeaderOpError> {
        let last_membership_log_id = *core_stored_membership(&base).log_id();
        let membership = core_membership(&after);
        let payload = EntryData::Change(Arc::new(Change::new(change, after)));
        let condition = Precondition::LastMembershipLogId { last_membership_log_id };
        match self.core.append_membership(membership, payload, [condition]).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(error)) => Err(match error {
                ClientWriteError::ForwardToLeader(_) => LeaderOpError::Unavailable,
                ClientWriteError::LogEntryDiscarded(_) => LeaderOpError::Unknown,
                error => LeaderOpError::Invalid(error.to_string()),
            }),
            Err(RaftError::Fatal(_)) => Err(LeaderOpError::Unknown),
        }
    }
}

/// Checks a change against the membership that it will be applied to. The API makes the same checks, but against its
/// local state, which can lag or be outdated by concurrent changes.
fn check_change(
    before: &Membership,
    change: &ConfChange,
    after: &Membership,
) -> Result<(), EtcdError> {
    let id = change.node_id();
    let is_promotion = serde_json::from_slice::<ConfChangeContext>(change.context())
        .is_ok_and(|context| context.is_promote);
    let is_addition = match change.r#type() {
        ConfChangeType::ConfChangeAddNode => !is_promotion,
        ConfChangeType::ConfChangeAddLearnerNode => true,
        ConfChangeType::ConfChangeUpdateNode | ConfChangeType::ConfChangeRemoveNode => false,
    };
    match before.members.get(&id) {
        Some(_) if is_addition => return Err(EtcdError::MemberExists),
        Some(peer) if is_promotion && !peer.is_learner => return Err(EtcdError::MemberNotLearner),
        None if !is_addition => return Err(EtcdError::MemberNotFound),
        _ => {}
    }
    let urls = after.members.get(&id).map_or(&[][..], |peer| &peer.peer_urls);
    let mut others = after.members.iter().filter(|(other, _)| **other != id);
    match others.any(|(_, peer)| peer.peer_urls.iter().any(|url| urls.contains(url))) {
        true => Err(EtcdError::PeerUrlExists),
        false => Ok(()),
    }
}
