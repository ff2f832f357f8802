//! Relays a follower's proposals, read index requests and configuration changes to the leader, in batches on one
//! long-lived stream. Nothing is sent twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use quorate_proto::raftpb::ConfChange;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::leadership::tracker::LeaderInfo;
use crate::log::LogStore;
use crate::peer::transport::{PeerError, ResponseStream, SharedTransport};
use crate::peer::wire;
use crate::state_machine::interface::Command;
use crate::type_config::SubmitFailure;
use quorate_state::types::MemberId;

/// Maximum number of batches queued for the transport.
const QUEUED_BATCHES_MAX: usize = 16;
/// Maximum number of proposals in a batch.
const BATCH_MAX: usize = 1024;
/// A batch is full once its proposals reach this many bytes.
const BATCH_BYTES: usize = 1 << 20;
/// Timeout for opening a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay after a failed attempt to open a stream.
const REOPEN_DELAY: Duration = Duration::from_millis(50);

/// A request to relay to the leader.
pub(crate) enum RelayItem {
    /// A proposal with its request id.
    Proposal(u64, Arc<Command>),
    /// A read index request. The response is `None` if the leader could not provide an index.
    Read(oneshot::Sender<Option<u64>>),
    /// A configuration change.
    Change(Box<ConfChange>),
}

/// Receives the leader's responses.
pub(crate) trait RelayListener: Send + Sync + 'static {
    /// A proposal or configuration change failed.
    fn submit_failed(&self, request_id: u64, failure: SubmitFailure);
    /// A configuration change was rejected as invalid.
    fn refused(&self, request_id: u64, reason: String);
    /// The stream failed. The error may reveal that this member has been removed.
    fn peer_error(&self, error: &PeerError);
}

/// The task that owns the stream to the leader.
pub(crate) struct Relay {
    pub(crate) member_id: MemberId,
    pub(crate) transport: SharedTransport,
    pub(crate) leader: watch::Receiver<LeaderInfo>,
    pub(crate) log: LogStore,
    pub(crate) listener: Arc<dyn RelayListener>,
    /// The longest time that a caller waits. After the relay stops using a stream, it keeps reading responses from that
    /// stream for this long.
    pub(crate) request_timeout: Duration,
}

/// The callers that wait for a read index, by the number of their request.
type Reads = Arc<Mutex<BTreeMap<u64, Vec<oneshot::Sender<Option<u64>>>>>>;

/// An open stream to one leader in one term.
struct Session {
    leader: MemberId,
    requests: mpsc::Sender<pb::RelayRequest>,
    reads: Reads,
    last_read_number: u64,
    reader: tokio::task::JoinHandle<()>,
    /// Dropped with the session, which starts the reader task's `request_timeout`.
    _close_guard: DropGuard,
}

impl Drop for Session {
    fn drop(&mut self) {
        // Reads can be retried immediately. Proposals cannot, so the reader task keeps waiting for their responses.
        self.reads.lock().clear();
    }
}

impl Relay {
    /// Runs until all senders of `items` are dropped.
    pub(crate) async fn run(self, mut items: mpsc::Receiver<RelayItem>) {
        let mut session: Option<Session> = None;
        let mut batch = Vec::new();
        while items.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let leader = self.leader.borrow().leader;
            if session.as_ref().is_some_and(|session| {
                Some(session.leader) != leader || session.reader.is_finished()
            }) {
                session = None;
            }
            if session.is_none() {
                session = self.open(leader).await;
            }
            match &mut session {
                Some(open) => {
                    if !self.send(open, &mut batch).await {
                        session = None;
                    }
                }
                None => self.reject_batch(&mut batch),
            }
            batch.clear();
        }
    }

    async fn open(&self, leader: Option<MemberId>) -> Option<Session> {
        let leader = leader.filter(|leader| *leader != self.member_id)?;
        let (requests, receiver) = mpsc::channel(QUEUED_BATCHES_MAX);
        let opening = self.transport.relay(leader, ReceiverStream::new(receiver).boxed());
        let opened = tokio::time::timeout(OPEN_TIMEOUT, opening).await;
        match opened.unwrap_or(Err(PeerError::Timeout)) {
            Ok(responses) => {
                let reads = Reads::default();
                let reader = read_responses(responses, self.listener.clone(), reads.clone());
                let (closed, request_timeout) = (CancellationToken::new(), self.request_timeout);
                let on_close = closed.clone().cancelled_owned();
                let reader = tokio::spawn(async move {
                    tokio::select! {
                        () = reader => {}
                        () = on_close.then(|()| tokio::time::sleep(request_timeout)) => {}
                    }
                });
                Some(Session {
                    leader,
                    requests,
                    reads,
                    last_read_number: 1,
                    reader,
                    _close_guard: closed.drop_guard(),
                })
            }
            Err(error) => {
                self.listener.peer_error(&error);
                tokio::time::sleep(REOPEN_DELAY).await;
                None
            }
        }
    }

    /// Rejects a batch that was not sent, so that its callers can retry.
    fn reject_batch(&self, batch: &mut Vec<RelayItem>) {
        for item in batch.drain(..) {
            match item {
                RelayItem::Proposal(id, _) => {
                    self.listener.submit_failed(id, SubmitFailure::Rejected)
                }
                RelayItem::Change(change) => {
                    self.listener.submit_failed(change.id(), SubmitFailure::Rejected)
                }
                // The caller may have stopped waiting for the read index.
                RelayItem::Read(waiter) => drop(waiter.send(None)),
            }
        }
    }

    /// Sends a batch, split into several messages if it is large. Returns false if the stream is broken. Unsent items
    /// are then rejected; the outcome of sent ones is unknown.
    async fn send(&self, session: &mut Session, batch: &mut Vec<RelayItem>) -> bool {
        let mut rest = std::mem::take(batch).into_iter().peekable();
        while rest.peek().is_some() {
            let mut request = pb::RelayRequest::default();
            let mut bytes = 0;
            while bytes < BATCH_BYTES {
                match rest.next() {
                    Some(RelayItem::Proposal(id, command)) => {
                        bytes += command.bytes().len();
                        request.request_ids.push(id);
                        request.proposals.push(command.bytes().clone());
                    }
                    Some(RelayItem::Read(waiter)) => {
                        // All reads in a message share one number, and therefore one response.
                        let number = *request.read.get_or_insert_with(|| {
                            session.last_read_number += 1;
                            session.last_read_number
                        });
                        session.reads.lock().entry(number).or_default().push(waiter);
                    }
                    Some(RelayItem::Change(change)) => {
                        request.conf_change = Some(*change);
                        break;
                    }
                    None => break,
                }
            }
            if request.read.is_some() {
                request.ballot = self.log.vote().as_ref().map(wire::ballot_to);
            }
            let Some(permit) = self.reserve_slot(session).await else {
                for id in request.request_ids {
                    self.listener.submit_failed(id, SubmitFailure::Rejected);
                }
                if let Some(change) = request.conf_change {
                    self.listener.submit_failed(change.id(), SubmitFailure::Rejected);
                }
                self.reject_batch(&mut rest.collect());
                return false;
            };
            permit.send(request);
        }
        true
    }

    /// Reserves a slot in the stream. Returns `None` if the stream is broken or the leader has changed, so that a dead
    /// stream does not block requests for the next leader.
    async fn reserve_slot<'a>(
        &self,
        session: &'a Session,
    ) -> Option<mpsc::Permit<'a, pb::RelayRequest>> {
        let mut leader = self.leader.clone();
        tokio::select! {
            biased;
            permit = session.requests.reserve() => permit.ok(),
            _ = leader.wait_for(|info| info.leader != Some(session.leader)) => None,
        }
    }
}

async fn read_responses(
    mut stream: ResponseStream<pb::RelayResponse>,
    listener: Arc<dyn RelayListener>,
    reads: Reads,
) {
    while let Some(response) = stream.next().await {
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                listener.peer_error(&error);
                break;
            }
        };
        for id in response.rejected {
            listener.submit_failed(id, SubmitFailure::Rejected);
        }
        for id in response.discarded {
            listener.submit_failed(id, SubmitFailure::Discarded);
        }
        if let Some(number) = response.read {
            for waiter in reads.lock().remove(&number).unwrap_or_default() {
                // The caller may have stopped waiting for the read index.
                let _ = waiter.send(response.index);
            }
        }
        if response.conf_change_id != 0 {
            listener.refused(response.conf_change_id, response.conf_change_refusal);
        }
    }
    // Pending reads see their sender dropped and retry.
    reads.lock().clear();
}
