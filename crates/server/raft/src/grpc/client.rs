//! The client side of the peer transport: append streams, and unary RPCs with timeouts. Connections are made by the dialer.

use std::collections::HashMap;
use std::error::Error as _;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, TryFutureExt};
use parking_lot::RwLock;
use quorate_proto::quoratepb as pb;
use quorate_proto::quoratepb::peer_client::PeerClient;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::connection::{Connection, keep_open};
use super::dialer::{ChannelSettings, Dialer};
use super::peer::PeerLink;
use super::wire::{
    BULK, CALLER, CLUSTER, FOUNDING, Identity, MESSAGE_MAX, REMOVED, SETTLED, TARGET,
};
use crate::Membership;
use crate::founding::FoundingSource;
use crate::peer::transport::{
    Call, Lane, PeerError, PeerStats, PeerTransport, ResponseStream, until_failure,
};
use quorate_state::types::MemberId;

/// The control connection outlasts a pause about as long as etcd's does, because a new one may be impossible.
const KEEPALIVE_TIMEOUT_MIN: Duration = Duration::from_secs(4);

/// The gRPC transport to the peers. Clones share all state.
#[derive(Clone)]
pub struct GrpcTransport {
    inner: Arc<Inner>,
}

pub(super) struct Inner {
    identity: Identity,
    founding: OnceLock<FoundingSource>,
    dialer: Arc<dyn Dialer>,
    pub heartbeat: Duration,
    pub election: Duration,
    runtime: Handle,
    peers: RwLock<HashMap<MemberId, Arc<PeerLink>>>,
    pub removed: watch::Sender<bool>,
    pub round_trips: OnceLock<RoundTripObserver>,
    /// The body of a ping.
    pub advertised: OnceLock<Bytes>,
}

/// Callback for a peer's round-trip time. Must not block.
pub type RoundTripObserver = Box<dyn Fn(MemberId, Duration) + Send + Sync>;

impl GrpcTransport {
    /// Registers the round-trip callback. Only the first call has an effect.
    pub fn observe_round_trips(&self, observer: RoundTripObserver) {
        let _ = self.inner.round_trips.set(observer);
    }

    /// Sets the URLs that peers fall back on if this member is unreachable at those in the membership. Only the first
    /// call has an effect.
    pub fn advertise(&self, urls: &[String]) {
        let _ = self.inner.advertised.set(urls.join(",").into());
    }

    /// The state of a peer, for the server side to update.
    pub(super) fn link(&self, peer: MemberId) -> Option<Arc<PeerLink>> {
        self.inner.peers.read().get(&peer).cloned()
    }

    /// Must be called inside the runtime that will run the transport's RPCs.
    pub fn new(
        identity: Identity,
        dialer: Arc<dyn Dialer>,
        heartbeat: Duration,
        election: Duration,
    ) -> GrpcTransport {
        let (runtime, peers) = (Handle::current(), RwLock::default());
        let removed = watch::Sender::new(false);
        let (founding, round_trips) = (OnceLock::new(), OnceLock::new());
        let inner = Inner {
            identity,
            founding,
            dialer,
            heartbeat,
            election,
            runtime,
            peers,
            removed,
            round_trips,
            advertised: OnceLock::new(),
        };
        GrpcTransport { inner: Arc::new(inner) }
    }
}

impl Inner {
    pub fn peer(&self, id: MemberId) -> Result<Arc<PeerLink>, PeerError> {
        let unknown = || PeerError::Unreachable("not a known cluster member".to_owned());
        self.peers.read().get(&id).cloned().ok_or_else(unknown)
    }

    /// Creates a connection. A bulk connection also gets a task that opens it, and closes it once it is dead.
    pub fn connect(
        self: &Arc<Self>,
        peer: &PeerLink,
        lane: Lane,
        url: &str,
    ) -> Result<Arc<Connection>, PeerError> {
        let time_limit = self.election.max(Duration::from_millis(500));
        let settings = ChannelSettings {
            lane,
            connect_timeout: time_limit,
            ping_interval: time_limit,
            ping_timeout: KEEPALIVE_TIMEOUT_MIN.max(2 * time_limit),
        };
        let connection = Connection::new(self.dialer.dial(url, &settings)?);
        if lane == Lane::Bulk {
            let (inner, to, bytes) = (Arc::downgrade(self), peer.id, peer.delivered_bytes.clone());
            let ping = move |channel| {
                let inner = inner.upgrade();
                async move {
                    let inner = inner.ok_or(PeerError::Timeout)?;
                    let request = inner.request(to, inner.ping_request());
                    let response = PeerClient::new(channel).forward(request).await;
                    response.map(drop).map_err(|status| inner.to_peer_error(&status))
                }
                .boxed()
            };
            let delivered = move || bytes.load(Ordering::Relaxed);
            let watched = Arc::downgrade(&connection);
            self.runtime.spawn(keep_open(watched, time_limit, ping, delivered));
        }
        Ok(connection)
    }

    /// Wraps a message with the IDs that the peer checks.
    fn request<T>(&self, to: MemberId, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER, AsciiMetadataValue::from(self.identity.cluster_id));
        metadata.insert(CALLER, AsciiMetadataValue::from(self.identity.member_id));
        metadata.insert(TARGET, AsciiMetadataValue::from(to));
        if let Some(founding) = self.founding.get().map(|source| source()) {
            metadata.insert(FOUNDING, AsciiMetadataValue::from(founding.id));
            if founding.is_settled {
                metadata.insert(SETTLED, AsciiMetadataValue::from_static("1"));
            }
        }
        request
    }

    fn to_peer_error(&self, status: &Status) -> PeerError {
        if status.metadata().contains_key(REMOVED) {
            return PeerError::Removed;
        }
        if status.metadata().contains_key(FOUNDING) {
            return PeerError::OtherFounding;
        }
        if let Some(theirs) = status.metadata().get(CLUSTER) {
            let theirs = theirs.to_str().ok().and_then(|text| text.parse::<u64>().ok());
            let theirs = theirs.map_or_else(|| "unknown".to_owned(), |id| format!("{id:x}"));
            let ours = self.identity.cluster_id;
            return PeerError::ClusterMismatch { ours, theirs };
        }
        match status.code() {
            tonic::Code::DeadlineExceeded => PeerError::Timeout,
            tonic::Code::Aborted => PeerError::Refused(status.message().to_owned()),
            _ => PeerError::Unreachable(with_root_cause(status)),
        }
    }

    /// Like `send`, but boxed and without the connection.
    pub fn call<Req: Send + 'static, Resp: Send + 'static>(
        self: &Arc<Self>,
        to: MemberId,
        lane: Lane,
        message: Req,
        limit: Option<Duration>,
        method: Method<Req, Resp>,
    ) -> Call<Resp> {
        let sending = self.clone().send(to, lane, message, limit, method);
        Box::pin(async move { Ok(sending.await?.0) })
    }

    /// Makes one RPC with an optional timeout, and records the result in the peer's state.
    async fn send<Req, Resp>(
        self: Arc<Self>,
        to: MemberId,
        lane: Lane,
        message: Req,
        limit: Option<Duration>,
        method: Method<Req, Resp>,
    ) -> Result<(Resp, Arc<Connection>), PeerError> {
        let peer = self.peer(to)?;
        let (connection, route) = peer.connection(lane, |url| self.connect(&peer, lane, url))?;
        let client = PeerClient::new(connection.channel.clone())
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX);
        let mut request = self.request(to, message);
        if lane == Lane::Bulk {
            request.metadata_mut().insert(BULK, AsciiMetadataValue::from_static("1"));
        }
        let sending = method(client, request).map_err(|status| self.to_peer_error(&status));
        let response = match limit {
            Some(limit) => timeout(limit, sending).await.unwrap_or(Err(PeerError::Timeout)),
            None => tokio::select! {
                response = sending => response,
                error = error_once_closed(connection.clone()) => Err(error),
            },
        };
        peer.record(route, response.as_ref().err());
        Ok((response.inspect_err(|_| peer.count_failure())?.into_inner(), connection))
    }

    /// Counts a response stream's bytes (estimated by `size`) and failures. Fails it if the connection is closed as dead.
    fn monitor<Resp: Send + 'static>(
        self: &Arc<Self>,
        to: MemberId,
        (responses, connection): (Streaming<Resp>, Arc<Connection>),
        size: fn(&Resp) -> usize,
    ) -> ResponseStream<Resp> {
        let inner = self.clone();
        let peer = self.peer(to).ok();
        let responses = responses.map(move |response| match response {
            Ok(response) => {
                if let Some(peer) = &peer {
                    peer.received_bytes.fetch_add(size(&response) as u64, Ordering::Relaxed);
                }
                Ok(response)
            }
            Err(status) => {
                if let Some(peer) = &peer {
                    peer.count_failure();
                }
                Err(inner.to_peer_error(&status))
            }
        });
        until_failure(responses.boxed(), error_once_closed(connection).boxed())
    }

    /// Adds the size of each request to the peer's sent bytes.
    fn counted<Req: Send + 'static>(
        &self,
        to: MemberId,
        requests: BoxStream<'static, Req>,
        size: fn(&Req) -> usize,
    ) -> BoxStream<'static, Req> {
        let Ok(peer) = self.peer(to) else { return requests };
        let count = move |request: &Req| {
            peer.sent_bytes.fetch_add(size(request) as u64, Ordering::Relaxed);
        };
        requests.inspect(count).boxed()
    }
}

/// A method of the generated client.
type Method<Req, Resp> =
    fn(PeerClient<Channel>, Request<Req>) -> BoxFuture<'static, Result<Response<Resp>, Status>>;

async fn error_once_closed(connection: Arc<Connection>) -> PeerError {
    connection.closed.cancelled().await;
    PeerError::Unreachable("the connection has stopped delivering data".to_owned())
}

/// Tonic reports most connection failures as just "transport error"; the reason is at the end of the source chain.
fn with_root_cause(status: &Status) -> String {
    let message = status.message();
    let root = std::iter::successors(status.source(), |&error| error.source()).last();
    match root.map(ToString::to_string) {
        Some(cause) if !message.contains(&cause) => format!("{message}: {cause}"),
        _ => message.to_owned(),
    }
}

/// A newtype for a request stream. The compiler cannot prove that a bare boxed stream is `Send` inside the generated
/// client's futures.
struct Outgoing<Req>(BoxStream<'static, Req>);

impl<Req> Stream for Outgoing<Req> {
    type Item = Req;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Req>> {
        self.0.as_mut().poll_next(context)
    }
}

/// Approximate size of an append request, in bytes.
pub(super) fn append_size(request: &pb::AppendRequest) -> usize {
    const OVERHEAD: usize = 48;
    let entry = |entry: &quorate_proto::raftpb::Entry| {
        OVERHEAD + entry.data.as_ref().map_or(0, |d| d.len())
    };
    OVERHEAD + request.entries.iter().map(entry).sum::<usize>()
}

pub(super) fn relay_size(request: &pb::RelayRequest) -> usize {
    request.proposals.iter().map(|proposal| proposal.len() + 16).sum::<usize>() + 8
}

impl PeerTransport for GrpcTransport {
    fn introduce(&self, source: FoundingSource) {
        let _ = self.inner.founding.set(source);
    }

    fn update_peers(&self, membership: &Membership) {
        let mut peers = self.inner.peers.write();
        peers.retain(|id, _| membership.members.contains_key(id));
        for (id, peer) in &membership.members {
            if *id == self.inner.identity.member_id {
                continue;
            }
            let link = peers.entry(*id).or_insert_with(|| {
                let link = PeerLink::new(*id);
                self.inner.runtime.spawn(self.inner.clone().ping_loop(link.clone()));
                link
            });
            link.set_urls(&peer.peer_urls);
        }
    }

    fn append(
        &self,
        to: MemberId,
        lane: Lane,
        requests: BoxStream<'static, pb::AppendRequest>,
    ) -> Call<ResponseStream<pb::AppendResponse>> {
        let inner = self.inner.clone();
        let requests = Outgoing(inner.counted(to, requests, append_size));
        let opening = inner.clone().send(to, lane, requests, None, |mut client, request| {
            async move { client.append(request).await }.boxed()
        });
        Box::pin(async move { Ok(inner.monitor(to, opening.await?, |_| 24)) })
    }

    fn vote(
        &self,
        to: MemberId,
        request: pb::VoteRequest,
        limit: Duration,
    ) -> Call<pb::VoteResponse> {
        self.inner.call(to, Lane::Control, request, Some(limit), |mut client, request| {
            async move { client.vote(request).await }.boxed()
        })
    }

    fn transfer_leader(
        &self,
        to: MemberId,
        request: pb::TransferLeaderRequest,
        limit: Duration,
    ) -> Call<pb::TransferLeaderResponse> {
        self.inner.call(to, Lane::Control, request, Some(limit), |mut client, request| {
            async move { client.transfer_leader(request).await }.boxed()
        })
    }

    fn install_snapshot(
        &self,
        to: MemberId,
        chunks: BoxStream<'static, pb::SnapshotChunk>,
    ) -> Call<pb::SnapshotResponse> {
        let chunks = Outgoing(self.inner.counted(to, chunks, |chunk| chunk.data.len()));
        self.inner.call(to, Lane::Bulk, chunks, None, |mut client, request| {
            async move { client.install_snapshot(request).await }.boxed()
        })
    }

    fn relay(
        &self,
        to: MemberId,
        requests: BoxStream<'static, pb::RelayRequest>,
    ) -> Call<ResponseStream<pb::RelayResponse>> {
        let inner = self.inner.clone();
        let requests = Outgoing(inner.counted(to, requests, relay_size));
        let opening = inner.clone().send(to, Lane::Bulk, requests, None, |mut client, request| {
            async move { client.relay(request).await }.boxed()
        });
        Box::pin(async move { Ok(inner.monitor(to, opening.await?, |_| 16)) })
    }

    fn forward(
        &self,
        to: MemberId,
        request: pb::ForwardRequest,
        limit: Duration,
    ) -> Call<pb::ForwardResponse> {
        self.inner.call(to, Lane::Control, request, Some(limit), |mut client, request| {
            async move { client.forward(request).await }.boxed()
        })
    }

    fn stats(&self, peer: MemberId) -> PeerStats {
        self.inner.peers.read().get(&peer).map(|peer| peer.stats()).unwrap_or_default()
    }

    fn watch_removed(&self) -> watch::Receiver<bool> {
        self.inner.removed.subscribe()
    }
}
