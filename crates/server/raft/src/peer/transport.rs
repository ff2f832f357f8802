//! The peer transport interface. Production uses gRPC; tests and the simulator use channels.
//!
//! The messages are defined in `quoratepb`. A transport only delivers them and does not interpret them.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use quorate_proto::quoratepb as pb;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::founding::{Founding, FoundingSource};
use crate::membership::Membership;
use quorate_state::types::MemberId;

/// Why a request to a peer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The connection could not be made, or it broke.
    #[error("unreachable: {0}")]
    Unreachable(String),
    #[error("no response within the timeout")]
    Timeout,
    /// The peer belongs to another cluster.
    #[error("cluster ID mismatch: this is cluster {ours:x}, the peer's is {theirs}")]
    ClusterMismatch {
        ours: u64,
        /// The cluster ID that the peer reported.
        theirs: String,
    },
    /// The peer has this cluster's ID, but comes from a separate bootstrap or restore: another [`Founding`].
    #[error("cluster ID mismatch: the peer's cluster has the same ID, but was founded separately")]
    OtherFounding,
    /// The peer does not speak this version of the protocol.
    #[error("the peer runs a release before 0.4.0")]
    TooOld,
    /// The peer reports that this member was removed from the cluster. This member must stop.
    #[error("this member has been removed from the cluster")]
    Removed,
    /// The peer returned an error.
    #[error("rejected by the peer: {0}")]
    Refused(String),
}

/// The member that started an RPC.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    pub id: MemberId,
    /// Identifies the bootstrap or restore that created its cluster. `None` while the member is starting.
    pub founding: Option<Founding>,
}

/// Which connection a stream of appends uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Heartbeats, which must never queue behind bulk data.
    Control,
    /// Log entries.
    Bulk,
}

/// The response stream of a streaming RPC.
pub type ResponseStream<T> = BoxStream<'static, Result<T, PeerError>>;
/// A pending RPC.
pub type Call<T> = BoxFuture<'static, Result<T, PeerError>>;

/// Yields `responses` until `failure` completes, and then ends with that error.
pub(crate) fn until_failure<T: 'static>(
    mut responses: ResponseStream<T>,
    failure: BoxFuture<'static, PeerError>,
) -> ResponseStream<T> {
    let mut failure = Some(failure);
    let next = move |context: &mut Context<'_>| {
        let Some(pending) = &mut failure else { return Poll::Ready(None) };
        let Poll::Ready(error) = pending.poll_unpin(context) else {
            return responses.poll_next_unpin(context);
        };
        failure = None;
        Poll::Ready(Some(Err(error)))
    };
    stream::poll_fn(next).boxed()
}

#[derive(Clone, Debug, Default)]
pub struct PeerStats {
    /// Since when the peer has been responding on both lanes; `None` while it is not.
    pub active_since: Option<Instant>,
    /// This member has no working connection to the peer's URLs, and uses one that the peer has opened.
    pub is_tunnelled: bool,
    /// A new connection is needed, and cannot be opened. An earlier one may still work.
    pub dials_fail: bool,
    /// Approximate bytes sent to the peer, without framing. Not every kind of message is counted.
    pub sent_bytes: u64,
    /// The peer's own count of the bulk data that has reached it. Only a change is meaningful.
    pub delivered_bytes: u64,
    /// Bytes received from the peer.
    pub received_bytes: u64,
    /// Failed RPCs and broken streams.
    pub failures: u64,
    /// Broken streams that the peer had opened.
    pub received_failures: u64,
    /// Number of times that the peer stopped responding.
    pub disconnects: u64,
    /// Round-trip time of the last answered ping.
    pub round_trip: Option<Duration>,
    /// The peer rejected the last ping because it belongs to another founding.
    pub is_other_founding: bool,
}

/// Sends messages to other members. Methods must not block, and nothing is retried.
pub trait PeerTransport: Send + Sync + 'static {
    /// Sets where the transport gets the [`Caller::founding`] that it sends with every RPC. Called once, at startup.
    fn introduce(&self, founding_source: FoundingSource);
    /// Sets the peer addresses. Called at startup and on every change, including for members that are still being
    /// added.
    fn update_peers(&self, membership: &Membership);
    /// Opens a stream of appends.
    fn append(
        &self,
        to: MemberId,
        lane: Lane,
        requests: BoxStream<'static, pb::AppendRequest>,
    ) -> Call<ResponseStream<pb::AppendResponse>>;
    /// Asks for a vote or a pre-vote.
    fn vote(
        &self,
        to: MemberId,
        request: pb::VoteRequest,
        timeout: Duration,
    ) -> Call<pb::VoteResponse>;
    /// Tells a member to campaign.
    fn transfer_leader(
        &self,
        to: MemberId,
        request: pb::TransferLeaderRequest,
        timeout: Duration,
    ) -> Call<pb::TransferLeaderResponse>;
    fn install_snapshot(
        &self,
        to: MemberId,
        chunks: BoxStream<'static, pb::SnapshotChunk>,
    ) -> Call<pb::SnapshotResponse>;
    /// Opens the stream that carries a follower's proposals, read index requests and membership changes to the leader.
    fn relay(
        &self,
        to: MemberId,
        requests: BoxStream<'static, pb::RelayRequest>,
    ) -> Call<ResponseStream<pb::RelayResponse>>;
    /// Sends a single request that is not part of raft, such as a lease keep-alive, to the peer's [`ForwardHandler`].
    fn forward(
        &self,
        to: MemberId,
        request: pb::ForwardRequest,
        timeout: Duration,
    ) -> Call<pb::ForwardResponse>;
    fn stats(&self, peer: MemberId) -> PeerStats;
    /// Becomes true when a peer reports, outside raft's own RPCs, that this member has been removed. A removed learner
    /// needs this: it never initiates a raft RPC, and no longer receives any.
    fn watch_removed(&self) -> watch::Receiver<bool>;
}

/// The receiving side, implemented by raft. A transport passes incoming messages to it.
pub trait PeerHandler: Send + Sync + 'static {
    /// Checks whether the caller is allowed. Called once per RPC or stream.
    ///
    /// # Errors
    /// [`PeerError::Removed`] for a removed member, and [`PeerError::OtherFounding`].
    fn admit(&self, caller: &Caller) -> Result<(), PeerError>;
    fn append(
        &self,
        caller: Caller,
        requests: BoxStream<'static, pb::AppendRequest>,
    ) -> ResponseStream<pb::AppendResponse>;
    fn vote(&self, request: pb::VoteRequest) -> Call<pb::VoteResponse>;
    /// Handles the leader's request that this member take over.
    fn transfer_leader(
        &self,
        request: pb::TransferLeaderRequest,
    ) -> Call<pb::TransferLeaderResponse>;
    /// Receives a snapshot. An error in the stream aborts the transfer.
    fn install_snapshot(
        &self,
        caller: Caller,
        chunks: BoxStream<'static, Result<pb::SnapshotChunk, PeerError>>,
    ) -> Call<pb::SnapshotResponse>;
    /// Handles a follower's relayed proposals and reads.
    fn relay(
        &self,
        from: MemberId,
        requests: BoxStream<'static, pb::RelayRequest>,
    ) -> ResponseStream<pb::RelayResponse>;
    fn forward(&self, from: MemberId, request: pb::ForwardRequest) -> Call<pb::ForwardResponse>;
}

/// Handles the requests of [`PeerTransport::forward`], except for disk reports, which this crate serves itself.
pub trait ForwardHandler: Send + Sync + 'static {
    /// Handles one request. `Err` carries the handler's own encoding of an error.
    fn handle(
        &self,
        from: MemberId,
        kind: u32,
        body: bytes::Bytes,
    ) -> BoxFuture<'static, Result<bytes::Bytes, bytes::Bytes>>;
}

pub type SharedTransport = Arc<dyn PeerTransport>;
