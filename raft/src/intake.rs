//! Proposals on their way into the log, in groups. What becomes of them there is `propose`'s matter.
//!
//! openraft begins to write and to send with the first proposal that it is given, so it is given them from its own thread.

use std::sync::Arc;

use super::core::{Setback, SetbackSink, SubmissionResponder};
use super::handle::Shared;
use super::handover::Receiver;
use super::machine::Command;
use super::relay::RelayItem;

/// A proposal.
pub(super) struct Submission {
    pub(super) request_id: u64,
    pub(super) command: Arc<Command>,
    /// The follower that has relayed it; none for this member's own.
    pub(super) follower: Option<Arc<dyn SetbackSink>>,
}

/// Runs until the member stops.
pub(super) async fn run<O: Send + 'static>(
    shared: Arc<Shared<O>>,
    mut queue: Receiver<Submission>,
) {
    loop {
        queue.filled().await;
        for submission in queue.take() {
            shared.pass_on(submission).await;
        }
    }
}

impl<O: Send + 'static> Shared<O> {
    /// To openraft on the leader, to the leader elsewhere. What was relayed is not relayed on: openraft rejects it.
    async fn pass_on(&self, Submission { request_id, command, follower }: Submission) {
        if !self.is_leader() && follower.is_none() {
            // The relay ends only with the member, and of that the caller hears.
            let _ = self.relay.send(RelayItem::Proposal(request_id, command)).await;
            return;
        }
        let sink = follower.clone().unwrap_or_else(|| self.waiters.clone());
        let responder = SubmissionResponder::new(request_id, sink);
        if self.core.client_write_ff(command, Some(responder)).await.is_err() {
            match follower {
                Some(follower) => follower.setback(request_id, Setback::Rejected),
                None => self.waiters.forget(request_id),
            }
        }
    }
}
