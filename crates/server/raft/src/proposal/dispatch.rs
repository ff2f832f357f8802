//! Passes proposals to openraft or to the leader, in groups. `propose` waits for their outcomes.
//!
//! openraft starts writing and sending as soon as it gets the first proposal. Submitting from raft's own thread keeps a
//! group together.

use std::sync::Arc;

use crate::batching::Receiver;
use crate::handle::Shared;
use crate::peer::relay::RelayItem;
use crate::state_machine::interface::Command;
use crate::type_config::{FailureSink, LeaderId, SubmissionResponder, SubmitFailure};

pub(crate) struct Submission {
    pub(crate) request_id: u64,
    pub(crate) command: Arc<Command>,
    pub(crate) origin: Origin,
}

/// Who made a proposal, which decides where it may go.
pub(crate) enum Origin {
    /// This member. Any leader may append it.
    Local,
    /// This member as the leader of a term. Only that leader may append it.
    LeaderOf(u64),
    /// A follower, which is notified of failures. Its proposal is not relayed a second time.
    Follower(Arc<dyn FailureSink>),
}

/// Runs until the member stops.
pub(crate) async fn run<O: Send + 'static>(
    shared: Arc<Shared<O>>,
    mut queue: Receiver<Submission>,
) {
    loop {
        queue.filled().await;
        for submission in queue.take() {
            shared.dispatch(submission).await;
        }
    }
}

impl<O: Send + 'static> Shared<O> {
    async fn dispatch(&self, Submission { request_id, command, origin }: Submission) {
        let is_relayed = matches!(origin, Origin::Follower(_));
        let (sink, term): (Arc<dyn FailureSink>, _) = match origin {
            Origin::Local if !self.is_leader() => {
                // The relay stops only at shutdown, which the caller detects separately.
                let _ = self.relay.send(RelayItem::Proposal(request_id, command)).await;
                return;
            }
            Origin::Local => (self.waiters.clone(), None),
            Origin::LeaderOf(term) => (self.waiters.clone(), Some(term)),
            Origin::Follower(follower) => (follower, None),
        };
        // Rejected instead of queued: a queue would keep the requests of callers that gave up long ago.
        if !self.log.has_room() {
            return sink.submit_failed(request_id, SubmitFailure::Rejected);
        }
        let responder = SubmissionResponder::new(request_id, sink.clone());
        let submitted = match term {
            None => self.core.client_write_ff(command, Some(responder)).await,
            Some(term) => {
                let leader = LeaderId { term, node_id: self.config.member_id };
                self.core.write(command).responder(responder).with_leader(leader).await
            }
        };
        // openraft has stopped. A follower can try the next leader; local callers get `Stopped`.
        match submitted {
            Err(_) if is_relayed => sink.submit_failed(request_id, SubmitFailure::Rejected),
            Err(_) => self.waiters.forget(request_id),
            Ok(()) => {}
        }
    }
}
