//! The client side of the peer transport: append streams, and unary RPCs with timeouts. [`super::keeper`] makes the connections.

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
use futures::{FutureExt, Stream, StreamExt};
use parking_lot::RwLock;
use quorate_proto::quoratepb as pb;
use quorate_proto::quoratepb::peer_client::PeerClient;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::connection::{Channel, Connection};
use super::dialer::Dialer;
use super::keeper::{Keeper, Timing};
use super::lane::Route;
use super::peer::PeerLink;
use super::prober;
use super::server::Endpoint;
use super::wire::{
    CALLER, CLUSTER, FOUNDING, INCARNATION, Identity, KIND_PING, Pong, REMOVED, SETTLED, TARGET,
    mark_lane,
};
use crate::Membership;
use crate::founding::FoundingSource;
use crate::peer::outbound::note_removal;
use crate::peer::transport::{
    Call, Lane, PeerError, PeerStats, PeerTransport, ResponseStream, until_failure,
};
use quorate_state::types::MemberId;

/// How long a stream on a retired connection may wait for its last responses.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// The gRPC transport to the peers. Clones share all state.
#[derive(Clone)]
pub struct GrpcTransport {
    inner: Arc<Inner>,
}

pub(super) struct Inner {
    identity: Identity,
    incarnation: u64,
    founding: OnceLock<FoundingSource>,
    pub dialer: Arc<dyn Dialer>,
    pub timing: Timing,
    runtime: Handle,
    peers: RwLock<HashMap<MemberId, Arc<PeerLink>>>,
    removed: watch::Sender<bool>,
    pub round_trips: OnceLock<RoundTripObserver>,
    /// The body of a ping.
    advertised: OnceLock<Bytes>,
    /// Serves the requests that arrive through tunnels.
    endpoint: watch::Sender<Option<Endpoint>>,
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

    pub(super) fn incarnation(&self) -> u64 {
        self.inner.incarnation
    }

    pub(super) fn serve_tunnels_with(&self, endpoint: Endpoint) {
        self.inner.endpoint.send_replace(Some(endpoint));
    }

    /// Must be called inside the runtime that will run the transport's RPCs.
    pub fn new(
        identity: Identity,
        dialer: Arc<dyn Dialer>,
        heartbeat: Duration,
        election: Duration,
    ) -> GrpcTransport {
        let inner = Inner {
            identity,
            incarnation: quorate_threads::random(),
            founding: OnceLock::new(),
            dialer,
            timing: Timing::new(heartbeat, election),
            runtime: Handle::current(),
            peers: RwLock::default(),
            removed: watch::Sender::new(false),
            round_trips: OnceLock::new(),
            advertised: OnceLock::new(),
            endpoint: watch::Sender::new(None),
        };
        GrpcTransport { inner: Arc::new(inner) }
    }
}

fn unknown_member() -> PeerError {
    PeerError::Unreachable("not a known cluster member".to_owned())
}

impl Inner {
    fn peer(&self, id: MemberId) -> Result<Arc<PeerLink>, PeerError> {
        self.peers.read().get(&id).cloned().ok_or_else(unknown_member)
    }

    /// Keeps both lanes to a peer connected, until it leaves the membership.
    async fn stay_connected(self: Arc<Self>, peer: Arc<PeerLink>) {
        tokio::select! {
            biased;
            () = peer.left.cancelled() => {}
            () = Keeper::new(&self, &peer, Lane::Control).run() => {}
            () = Keeper::new(&self, &peer, Lane::Bulk).run() => {}
            () = prober::probe(&peer) => {}
            () = prober::ping_after_hang_ups(&peer) => {}
        }
        peer.lane(Lane::Control).shut_down(unknown_member());
        peer.lane(Lane::Bulk).shut_down(unknown_member());
    }

    /// Waits until this member serves its peers.
    pub async fn open_endpoint(&self) -> Endpoint {
        let mut endpoints = self.endpoint.subscribe();
        loop {
            let endpoint = endpoints.borrow_and_update().clone();
            if let Some(endpoint) = endpoint.filter(|known| !known.port_closed.is_cancelled()) {
                return endpoint;
            }
            // The sender is in `self`, so this cannot fail.
            let _ = endpoints.changed().await;
        }
    }

    /// The IDs that the peer checks.
    fn metadata(&self, to: MemberId) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert(CLUSTER, AsciiMetadataValue::from(self.identity.cluster_id));
        metadata.insert(CALLER, AsciiMetadataValue::from(self.identity.member_id));
        metadata.insert(TARGET, AsciiMetadataValue::from(to));
        if let Some(founding) = self.founding.get().map(|source| source()) {
            metadata.insert(FOUNDING, AsciiMetadataValue::from(founding.id));
            if founding.is_settled {
                metadata.insert(SETTLED, AsciiMetadataValue::from_static("1"));
            }
        }
        metadata
    }

    /// The metadata of a tunnel's offer.
    pub fn introduction(&self, to: MemberId) -> MetadataMap {
        let mut metadata = self.metadata(to);
        metadata.insert(INCARNATION, AsciiMetadataValue::from(self.incarnation));
        metadata
    }

    pub async fn ping(&self, to: MemberId, connection: &Connection) -> Result<Pong, PeerError> {
        let body = self.advertised.get().cloned().unwrap_or_default();
        let message = pb::ForwardRequest { kind: KIND_PING, body };
        let request = Request::from_parts(self.metadata(to), Extensions::default(), message);
        let mut client = connection.client();
        let response = async move { client.forward(request).await }.boxed().await;
        let response = response.map_err(|status| self.to_peer_error(&status));
        let response = response.inspect_err(|error| note_removal(&self.removed, error))?;
        Pong::decode(response.into_inner().body)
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

    /// Makes one RPC with a single response.
    fn call<Req: Send + 'static, Resp: Send + 'static>(
        self: &Arc<Self>,
        to: MemberId,
        lane: Lane,
        message: Req,
        limit: Option<Duration>,
        method: Method<Req, Resp>,
    ) -> Call<Resp> {
        let inner = self.clone();
        Box::pin(async move {
            let peer = inner.peer(to)?;
            let sending = async {
                let route = peer.lane(lane).route().await?;
                inner.send(to, lane, &route, message, method).await
            };
            let response = match limit {
                Some(limit) => timeout(limit, sending).await.unwrap_or(Err(PeerError::Timeout)),
                None => sending.await,
            };
            response.inspect_err(|_| peer.count_failure())
        })
    }

    /// Opens a stream in both directions. `size` is the nominal size of a response, for the traffic counters.
    fn open<Req: Send + 'static, Resp: Send + 'static>(
        self: &Arc<Self>,
        to: MemberId,
        lane: Lane,
        requests: BoxStream<'static, Req>,
        size: usize,
        method: Method<Outgoing<Req>, Streaming<Resp>>,
    ) -> Call<ResponseStream<Resp>> {
        let inner = self.clone();
        Box::pin(async move {
            let peer = inner.peer(to)?;
            let route = peer.lane(lane).route().await.inspect_err(|_| peer.count_failure())?;
            let requests = Outgoing(until_retired(requests, &route));
            let responses = inner.send(to, lane, &route, requests, method).await;
            let responses = responses.inspect_err(|_| peer.count_failure())?;
            let responses = responses
                .map(move |response| response.map_err(|status| inner.to_peer_error(&status)));
            let failure = async move {
                tokio::select! {
                    () = route.abandoned.cancelled() => {}
                    () = route.retired.cancelled().then(|()| sleep(DRAIN_MAX)) => {}
                }
                replaced()
            };
            let count = move |response: &Result<Resp, PeerError>| match response {
                Ok(_) => peer.count_received(size),
                Err(_) => peer.count_failure(),
            };
            Ok(until_failure(responses.boxed(), failure.boxed()).inspect(count).boxed())
        })
    }

    async fn send<Req, Resp>(
        &self,
        to: MemberId,
        lane: Lane,
        route: &Route,
        message: Req,
        method: Method<Req, Resp>,
    ) -> Result<Resp, PeerError> {
        let mut metadata = self.metadata(to);
        mark_lane(&mut metadata, lane);
        let request = Request::from_parts(metadata, Extensions::default(), message);
        let sending = method(route.connection.client(), request);
        let response = route.abandoned.run_until_cancelled(sending).await.ok_or_else(replaced)?;
        Ok(response.map_err(|status| self.to_peer_error(&status))?.into_inner())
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

fn replaced() -> PeerError {
    PeerError::Unreachable("the connection has stopped delivering data".to_owned())
}

/// Ends a stream once its route is retired and no request is waiting in it. Its owner then opens another.
fn until_retired<Req: 'static>(
    requests: BoxStream<'static, Req>,
    route: &Route,
) -> BoxStream<'static, Req> {
    let mut retired = Box::pin(route.retired.clone().cancelled_owned());
    let mut open = Some(requests);
    let next = move |context: &mut Context<'_>| {
        let Some(requests) = &mut open else { return Poll::Ready(None) };
        let next = requests.poll_next_unpin(context);
        if next.is_pending() && retired.poll_unpin(context).is_ready() {
            open = None;
            return Poll::Ready(None);
        }
        next
    };
    futures::stream::poll_fn(next).boxed()
}

/// The reason for a connection failure is at the end of the source chain.
fn with_root_cause(status: &Status) -> String {
    let message = status.message();
    let root = std::iter::successors(status.source(), |&error| error.source()).last();
    let text = match root.map(ToString::to_string) {
        Some(cause) if !message.contains(&cause) => format!("{message}: {cause}"),
        _ => message.to_owned(),
    };
    // rustls adds a link for programmers to its error for a connection that was cut.
    text.split(": https://docs.rs/").next().unwrap_or_default().to_owned()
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
        for (_, gone) in peers.extract_if(|id, _| !membership.members.contains_key(id)) {
            gone.left.cancel();
        }
        for (id, peer) in &membership.members {
            if *id == self.inner.identity.member_id {
                continue;
            }
            let link = peers.entry(*id).or_insert_with(|| {
                let link = PeerLink::new(*id);
                link.set_urls(&peer.peer_urls);
                self.inner.runtime.spawn(self.inner.clone().stay_connected(link.clone()));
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
        let requests = self.inner.counted(to, requests, append_size);
        self.inner.open(to, lane, requests, 24, |mut client, request| {
            async move { client.append(request).await }.boxed()
        })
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
        let guard = self.inner.peer(to).map(|peer| peer.snapshot_guard.clone());
        let sending = self.inner.call(to, Lane::Bulk, chunks, None, |mut client, request| {
            async move { client.install_snapshot(request).await }.boxed()
        });
        Box::pin(async move {
            let _guard = guard?;
            sending.await
        })
    }

    fn relay(
        &self,
        to: MemberId,
        requests: BoxStream<'static, pb::RelayRequest>,
    ) -> Call<ResponseStream<pb::RelayResponse>> {
        let requests = self.inner.counted(to, requests, relay_size);
        self.inner.open(to, Lane::Bulk, requests, 16, |mut client, request| {
            async move { client.relay(request).await }.boxed()
        })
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
