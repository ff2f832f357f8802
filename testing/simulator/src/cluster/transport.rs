//! Raft's peer transport over the simulated network, in place of gRPC.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use prost::Message;
use quorate_proto::quoratepb as pb;
use quorate_server::raft::{
    Call, Caller, FoundingSource, Lane, Membership, PeerError, PeerHandler, PeerStats,
    PeerTransport, ResponseStream,
};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{CLUSTER, Machine};
use crate::world::net::{self, NetFault, Reset};
use crate::world::{self, random};

/// Longer than in the gRPC transport, so that a removed member has more time to misbehave.
const PING_INTERVAL: Duration = Duration::from_secs(2);

type Handler = Arc<dyn PeerHandler>;
type Requests<T> = BoxStream<'static, Result<T, PeerError>>;

pub(super) struct Transport {
    own: &'static Machine,
    founding: Arc<OnceLock<FoundingSource>>,
    /// What the gRPC transport learns from probing, for each member whose address is known.
    peers: Mutex<BTreeMap<u64, PeerStats>>,
    watch_removed: watch::Sender<bool>,
}

/// The caller of a stream.
#[derive(Clone)]
struct Origin {
    member_id: u64,
    /// Identifies the bootstrap that created the caller's cluster, since two bootstraps can produce the same IDs.
    founding: Arc<OnceLock<FoundingSource>>,
}

fn unreachable(reason: &str) -> PeerError {
    PeerError::Unreachable(reason.to_owned())
}

fn flatten<T>(received: Result<Result<T, PeerError>, Reset>) -> Result<T, PeerError> {
    received.unwrap_or_else(|Reset| Err(unreachable("connection reset")))
}

/// Opens a stream, for which `serve` runs on `to`. The first message in each direction is `None` and stands for the headers.
fn open<Request: Send + 'static, Response: Send + 'static>(
    from: &Origin,
    to: Option<&'static Machine>,
    requests: BoxStream<'static, Request>,
    serve: impl FnOnce(Handler, Caller, Requests<Request>) -> ResponseStream<Response> + Send + 'static,
) -> Call<ResponseStream<Response>> {
    let Some(to) = to else { return ready(Err(unreachable("no such host"))).boxed() };
    let caller = Caller { id: from.member_id, founding: from.founding.get().map(|get| get()) };
    let requests = stream::once(ready(None)).chain(requests.map(Some));
    let accept = async move |mut requests: net::Receiver<Option<Request>>| {
        flatten(requests.next().await.unwrap_or(Err(Reset)).map(Ok))?;
        let handler =
            to.context().ok_or_else(|| unreachable("connection refused"))?.raft.peer_handler();
        handler.admit(&caller)?;
        let requests = requests.filter_map(|request| ready(flatten(request.map(Ok)).transpose()));
        let responses = serve(handler, caller, requests.boxed()).map(|response| response.map(Some));
        Ok::<_, PeerError>(stream::once(ready(Ok(None))).chain(responses))
    };
    let mut responses = net::open(to.process(), requests, move |requests| {
        futures::TryFutureExt::try_flatten_stream(accept(requests)).boxed()
    });
    Box::pin(async move {
        flatten(responses.next().await.unwrap_or(Err(Reset)))?;
        Ok(responses.filter_map(|response| ready(flatten(response).transpose())).boxed())
    })
}

fn throttled<T: Message + 'static>(
    to: Option<&Machine>,
    messages: BoxStream<'static, T>,
) -> BoxStream<'static, T> {
    match to {
        Some(to) => net::throttled(to.number, messages, T::encoded_len),
        None => messages,
    }
}

/// The requests up to the first error, as the gRPC server passes them on.
fn until_error<T: Send + 'static>(requests: Requests<T>) -> BoxStream<'static, T> {
    requests.scan((), |(), request| ready(request.ok())).boxed()
}

async fn only_response<T>(opening: Call<ResponseStream<T>>) -> Result<T, PeerError> {
    opening.await?.next().await.unwrap_or_else(|| Err(unreachable("no response")))
}

/// On a flaky network, sometimes sends a request a second time, much later. Proposals are never duplicated: gRPC delivers
/// at most once, and raft relies on it.
fn maybe_duplicate<T: Send + 'static>(send: impl FnOnce() -> Call<T> + Send + 'static) {
    if net::has(NetFault::Flaky) && random::chance(10) {
        tokio::spawn(async move {
            world::sleep(random::between(1..=1500)).await;
            drop(send().await);
        });
    }
}

impl Transport {
    /// Must be called in the member's process, where it starts the pings.
    pub(super) fn start(own: &'static Machine) -> Arc<Transport> {
        let watch_removed = watch::Sender::new(false);
        let (founding, peers) = Default::default();
        let transport = Arc::new(Transport { own, founding, peers, watch_removed });
        tokio::spawn(transport.clone().ping_until_removed());
        transport
    }

    /// A member that never applies its own removal learns of it from a rejected ping, as with the gRPC transport.
    async fn ping_until_removed(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PING_INTERVAL).await;
            let peers: Vec<u64> = self.peers.lock().keys().copied().collect();
            for peer in peers.into_iter().filter(|peer| *peer != self.own.member_id) {
                let ping = self.unary(peer, (), PING_INTERVAL, |_, ()| ready(Ok(())).boxed());
                if ping.await == Err(PeerError::Removed) {
                    self.watch_removed.send_replace(true);
                    return;
                }
            }
        }
    }

    fn origin(&self) -> Origin {
        Origin { member_id: self.own.member_id, founding: self.founding.clone() }
    }

    fn resolve(&self, member: u64) -> Option<&'static Machine> {
        CLUSTER.wait().machine(member).filter(|_| self.peers.lock().contains_key(&member))
    }

    fn unary<Request: Clone + Send + 'static, Response: Send + 'static>(
        &self,
        to: u64,
        request: Request,
        limit: Duration,
        serve: impl FnOnce(Handler, Request) -> Call<Response> + Clone + Send + 'static,
    ) -> Call<Response> {
        let (from, to) = (self.origin(), self.resolve(to));
        let send = move || {
            let opening = open(&from, to, stream::empty::<()>().boxed(), |handler, _, _| {
                serve(handler, request).into_stream().boxed()
            });
            let response = tokio::time::timeout(limit, only_response(opening));
            response.map(|response| response.unwrap_or(Err(PeerError::Timeout))).boxed()
        };
        maybe_duplicate(send.clone());
        send()
    }
}

impl PeerTransport for Transport {
    fn introduce(&self, own: FoundingSource) {
        self.founding.get_or_init(|| own);
    }

    fn update_peers(&self, membership: &Membership) {
        let mut peers = self.peers.lock();
        peers.retain(|id, _| membership.members.contains_key(id));
        for id in membership.members.keys() {
            peers.entry(*id).or_default();
        }
    }

    fn append(
        &self,
        to: u64,
        _: Lane,
        requests: BoxStream<'static, pb::AppendRequest>,
    ) -> Call<ResponseStream<pb::AppendResponse>> {
        let (from, to) = (self.origin(), self.resolve(to));
        let send = move |requests| {
            open(&from, to, throttled(to, requests), |handler, caller, requests| {
                handler.append(caller, until_error(requests))
            })
        };
        let resend = send.clone();
        let duplicate = move |request: &pb::AppendRequest| {
            let (request, send) = (request.clone(), resend.clone());
            maybe_duplicate(move || {
                only_response(send(stream::once(ready(request)).boxed())).boxed()
            });
        };
        send(requests.inspect(duplicate).boxed())
    }

    fn vote(&self, to: u64, request: pb::VoteRequest, limit: Duration) -> Call<pb::VoteResponse> {
        self.unary(to, request, limit, move |handler, request| {
            Box::pin(async move {
                let response = handler.vote(request).await?;
                if let (Some(voter), Some(ballot)) = (CLUSTER.wait().machine(to), request.ballot)
                    && response.granted
                    && !request.is_pre_vote
                {
                    voter.voted_in.fetch_max(ballot.term, Relaxed);
                }
                Ok(response)
            })
        })
    }

    fn transfer_leader(
        &self,
        to: u64,
        request: pb::TransferLeaderRequest,
        limit: Duration,
    ) -> Call<pb::TransferLeaderResponse> {
        self.unary(to, request, limit, |handler, request| handler.transfer_leader(request))
    }

    fn install_snapshot(
        &self,
        to: u64,
        chunks: BoxStream<'static, pb::SnapshotChunk>,
    ) -> Call<pb::SnapshotResponse> {
        let to = self.resolve(to);
        let serve = move |handler: Handler, caller, chunks| {
            if let Some(to) = to {
                to.snapshots_received.fetch_add(1, Relaxed);
            }
            handler.install_snapshot(caller, chunks).into_stream().boxed()
        };
        only_response(open(&self.origin(), to, throttled(to, chunks), serve)).boxed()
    }

    fn relay(
        &self,
        to: u64,
        requests: BoxStream<'static, pb::RelayRequest>,
    ) -> Call<ResponseStream<pb::RelayResponse>> {
        let from = self.own.member_id;
        let serve = move |handler: Handler, _, requests| handler.relay(from, until_error(requests));
        open(&self.origin(), self.resolve(to), requests, serve)
    }

    fn forward(
        &self,
        to: u64,
        request: pb::ForwardRequest,
        limit: Duration,
    ) -> Call<pb::ForwardResponse> {
        let from = self.own.member_id;
        self.unary(to, request, limit, move |handler, request| handler.forward(from, request))
    }

    /// Derives the result from the current state of the network, instead of sending probes as the gRPC transport does.
    fn stats(&self, member: u64) -> PeerStats {
        let Some(peer) = self.resolve(member) else { return PeerStats::default() };
        let (own, is_up) = (self.own.number, peer.context().is_some());
        let mut peers = self.peers.lock();
        let stats = peers.entry(member).or_default();
        let responds = is_up && net::can_call(own, peer.number);
        stats.active_since = responds.then(|| stats.active_since.unwrap_or_else(Instant::now));
        stats.clone()
    }

    fn watch_removed(&self) -> watch::Receiver<bool> {
        self.watch_removed.subscribe()
    }
}
