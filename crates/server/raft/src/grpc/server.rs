//! The server side of the peer transport: checks the caller's identity, then passes the request to raft.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use quorate_proto::quoratepb::peer_server::{Peer, PeerServer};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::codegen::{StdError, http};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Response, Status, Streaming};
use tower::Service;

use super::client::{GrpcTransport, append_size, relay_size};
use super::delivery::Deliveries;
use super::peer::PeerLink;
use super::tunnel;
use super::wire::{
    BULK, CALLER, CLUSTER, FOUNDING, INCARNATION, Identity, KIND_PING, MESSAGE_MAX, Pong, REMOVED,
    SETTLED, TARGET,
};
use crate::founding::Founding;
use crate::peer::transport::{Caller, Lane, PeerError, PeerHandler, ResponseStream};
use quorate_state::types::MemberId;

/// Minimum interval between log lines about requests from another cluster.
const MISMATCH_LOG_INTERVAL: Duration = Duration::from_secs(10);

struct PeerService {
    identity: Identity,
    handler: Arc<dyn PeerHandler>,
    /// Holds the per-peer traffic counters.
    transport: GrpcTransport,
    deliveries: Deliveries,
    mismatch_logged: Mutex<Option<Instant>>,
}

/// The peer protocol as an HTTP service. The transport also serves it through tunnels, until the last clone is dropped.
#[derive(Clone)]
pub struct PeerEndpoint {
    endpoint: Endpoint,
    _owner: Arc<(Arc<PeerService>, DropGuard)>,
}

/// A [`PeerEndpoint`] that does not keep raft alive, which would be a reference cycle through the transport.
#[derive(Clone)]
pub(super) struct Endpoint {
    service: Weak<PeerService>,
    pub(super) port_closed: CancellationToken,
}

/// Creates the service, ready to be added to a server.
pub fn peer_service(
    identity: Identity,
    handler: Arc<dyn PeerHandler>,
    transport: GrpcTransport,
) -> PeerEndpoint {
    let service = Arc::new(PeerService {
        identity,
        handler,
        transport,
        deliveries: Deliveries::default(),
        mismatch_logged: Mutex::default(),
    });
    let port_closed = CancellationToken::new();
    let endpoint = Endpoint { service: Arc::downgrade(&service), port_closed: port_closed.clone() };
    service.transport.serve_tunnels_with(endpoint.clone());
    PeerEndpoint { endpoint, _owner: Arc::new((service, port_closed.drop_guard())) }
}

type Responding = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

impl<B> Service<http::Request<B>> for PeerEndpoint
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Responding {
        self.endpoint.serve(request.map(Body::new))
    }
}

impl Endpoint {
    pub(super) fn serve(&self, request: http::Request<Body>) -> Responding {
        let Some(service) = self.service.upgrade() else {
            let response = Status::unavailable("the member is stopping").into_http();
            return Box::pin(std::future::ready(Ok(response)));
        };
        if request.uri().path() == tunnel::PATH {
            return Box::pin(async move {
                Ok(service.accept_tunnel(request).await.unwrap_or_else(Status::into_http))
            });
        }
        let request = service.deliveries.counted(request);
        PeerServer::from_arc(service)
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX)
            .call(request)
    }
}

type Output<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn parse_id(metadata: &MetadataMap, key: &str) -> Option<u64> {
    metadata.get(key)?.to_str().ok()?.parse().ok()
}

fn to_status(error: &PeerError) -> Status {
    match error {
        PeerError::Removed => {
            let mut status = Status::permission_denied(error.to_string());
            status.metadata_mut().insert(REMOVED, AsciiMetadataValue::from_static("1"));
            status
        }
        PeerError::OtherFounding => {
            let mut status = Status::failed_precondition(error.to_string());
            status.metadata_mut().insert(FOUNDING, AsciiMetadataValue::from_static("1"));
            status
        }
        PeerError::Timeout => Status::deadline_exceeded(error.to_string()),
        PeerError::Refused(reason) => Status::aborted(reason.clone()),
        PeerError::Unreachable(_) | PeerError::ClusterMismatch { .. } | PeerError::TooOld => {
            Status::unavailable(error.to_string())
        }
    }
}

impl PeerService {
    /// Checks the cluster, member and founding IDs of a request.
    fn admit<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let metadata = request.metadata();
        let ours = self.identity.cluster_id;
        let theirs = parse_id(metadata, CLUSTER);
        let from = parse_id(metadata, CALLER).unwrap_or(0);
        if theirs != Some(ours) {
            self.log_cluster_mismatch(from, theirs);
            let mut status = Status::failed_precondition("cluster ID mismatch");
            status.metadata_mut().insert(CLUSTER, AsciiMetadataValue::from(ours));
            return Err(status);
        }
        let is_settled = metadata.contains_key(SETTLED);
        let founding = parse_id(metadata, FOUNDING).map(|id| Founding { id, is_settled });
        let caller = Caller { id: from, founding };
        let admitted = self.handler.admit(&caller);
        // Two foundings can know one address by different member IDs, and then the founding is the cause to report.
        let is_other_founding = admitted == Err(PeerError::OtherFounding);
        if !is_other_founding && parse_id(metadata, TARGET) != Some(self.identity.member_id) {
            // The request is for another member that used to have this address.
            return Err(Status::unavailable(format!(
                "wrong recipient: this is member {:x}",
                self.identity.member_id
            )));
        }
        admitted.map_err(|error| to_status(&error))?;
        if let Some(link) = self.transport.link(from) {
            link.record_request();
        }
        Ok(caller)
    }

    async fn accept_tunnel(
        &self,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Status> {
        let request = Request::from_http(request);
        let caller = self.admit(&request)?;
        let link = self.transport.link(caller.id);
        let link = link.ok_or_else(|| Status::unavailable("not a known cluster member"))?;
        let incarnation = parse_id(request.metadata(), INCARNATION)
            .ok_or_else(|| Status::invalid_argument("the incarnation is missing"))?;
        let lane = if request.metadata().contains_key(BULK) { Lane::Bulk } else { Lane::Control };
        let accepted = tunnel::accept(request.into_inner(), self.transport.incarnation()).await;
        let (connection, response) = accepted.map_err(|error| to_status(&error))?;
        link.lane(lane).offered(connection, incarnation);
        Ok(response)
    }

    fn log_cluster_mismatch(&self, from: MemberId, theirs: Option<u64>) {
        let mut mismatch_logged = self.mismatch_logged.lock();
        if mismatch_logged.is_some_and(|at| at.elapsed() < MISMATCH_LOG_INTERVAL) {
            return;
        }
        *mismatch_logged = Some(Instant::now());
        let theirs = theirs.map_or_else(|| "none".to_owned(), |id| format!("{id:x}"));
        tracing::error!(
            remote_member_id = format_args!("{from:x}"),
            remote_cluster_id = theirs,
            local_cluster_id = format_args!("{:x}", self.identity.cluster_id),
            "request cluster ID mismatch"
        );
    }
}

/// Nominal size of a response to an append or a relayed request, for the traffic counters.
const RESPONSE_BYTES: usize = 16;

/// Signals `hung_up` when the peer's stream is dropped.
struct StreamGuard(Arc<PeerLink>);

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.0.hung_up.notify_one();
    }
}

/// Yields the messages of a peer's stream until it ends or fails, and counts their bytes.
fn until_broken<T: Send + 'static>(
    stream: Streaming<T>,
    link: Option<Arc<PeerLink>>,
    size: fn(&T) -> usize,
) -> futures::stream::BoxStream<'static, T> {
    let guard = link.map(StreamGuard);
    let count = move |item: Result<T, Status>| {
        match (&item, &guard) {
            (Ok(message), Some(StreamGuard(link))) => link.count_received(size(message)),
            (Err(_), Some(StreamGuard(link))) => link.count_stream_failure(),
            _ => {}
        }
        std::future::ready(item.ok())
    };
    stream.scan(count, |count, item| count(item)).boxed()
}

fn stream_response<T: Send + 'static>(
    responses: ResponseStream<T>,
    link: Option<Arc<PeerLink>>,
) -> Response<Output<T>> {
    let responses = responses.map(move |response| {
        if let Some(link) = &link {
            link.count_sent(RESPONSE_BYTES);
        }
        response.map_err(|error| to_status(&error))
    });
    Response::new(Box::pin(responses))
}

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = Output<pb::AppendResponse>;
    type RelayStream = Output<pb::RelayResponse>;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let caller = self.admit(&request)?;
        let link = self.transport.link(caller.id);
        let requests = until_broken(request.into_inner(), link.clone(), append_size);
        Ok(stream_response(self.handler.append(caller, requests), link))
    }

    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        self.admit(&request)?;
        let response = self.handler.vote(request.into_inner()).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        self.admit(&request)?;
        let response = self.handler.transfer_leader(request.into_inner()).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotResponse>, Status> {
        let caller = self.admit(&request)?;
        let broken = |status: Status| PeerError::Unreachable(status.message().to_owned());
        let chunks = request.into_inner().map(move |chunk| chunk.map_err(broken)).boxed();
        let response = self.handler.install_snapshot(caller, chunks).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn relay(
        &self,
        request: Request<Streaming<pb::RelayRequest>>,
    ) -> Result<Response<Self::RelayStream>, Status> {
        let from = self.admit(&request)?.id;
        let link = self.transport.link(from);
        let requests = until_broken(request.into_inner(), link.clone(), relay_size);
        Ok(stream_response(self.handler.relay(from, requests), link))
    }

    async fn forward(
        &self,
        request: Request<pb::ForwardRequest>,
    ) -> Result<Response<pb::ForwardResponse>, Status> {
        let from = self.admit(&request)?.id;
        let request = request.into_inner();
        if request.kind == KIND_PING {
            if let Some(link) = self.transport.link(from) {
                link.set_fallback_urls(&String::from_utf8_lossy(&request.body));
            }
            let pong = Pong {
                delivered_bytes: self.deliveries.bytes_from(from),
                incarnation: self.transport.incarnation(),
            };
            let response = pb::ForwardResponse { body: pong.encode(), is_refusal: false };
            return Ok(Response::new(response));
        }
        let response = self.handler.forward(from, request).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }
}
