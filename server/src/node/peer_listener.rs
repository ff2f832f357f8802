//! The peer port: serves the gRPC peer protocol and the HTTP `/members` endpoint.
//!
//! As in etcd 3.6 and later, it does not serve the client API.

use super::join::{CLUSTER_ID_HEADER, IS_LEADER_HEADER};
use crate::apply::Outcome;
use crate::cluster::{ClusterState, Member};
use crate::raft::Raft;
use crate::raft::grpc::{PeerEndpoint, http_server};
use crate::tls::Acceptor;
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use quorate_http::Listener;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tonic::Status;
use tower::Service;

/// Each peer keeps two connections and briefly opens a few more.
const CONNECTIONS_MAX: usize = 1024;
/// Timeout for the headers of an HTTP/1.1 request.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

type Body = UnsyncBoxBody<Bytes, Status>;

#[derive(Clone)]
struct PeerRouter {
    service: PeerEndpoint,
    cluster: Arc<ClusterState>,
    raft: Raft<Outcome>,
}

/// Starts accepting peer connections.
pub(super) fn open(
    tasks: &mut JoinSet<()>,
    listeners: Vec<(Listener, Acceptor)>,
    service: PeerEndpoint,
    cluster: &Arc<ClusterState>,
    raft: Raft<Outcome>,
) {
    let router = PeerRouter { service, cluster: cluster.clone(), raft };
    for (listener, acceptor) in listeners {
        tasks.spawn(accept(listener, acceptor, router.clone()));
    }
}

async fn accept(listener: Listener, acceptor: Acceptor, router: PeerRouter) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        tokio::select! {
            incoming = listener.accept_any() => match incoming {
                Ok(incoming) => {
                    let (acceptor, router) = (acceptor.clone(), router.clone());
                    connections.spawn(async move {
                        if let Some(socket) = incoming.admit(&acceptor).await {
                            serve(TokioIo::new(socket), router).await;
                        }
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a peer connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve<I>(io: I, router: PeerRouter)
where
    I: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
{
    let mut builder = http_server(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT);
    if let Err(error) = builder.serve_connection(io, router).await {
        tracing::debug!(%error, "peer connection ended");
    }
}

impl hyper::service::Service<Request<Incoming>> for PeerRouter {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let mut router = self.clone();
        Box::pin(async move {
            if request.uri().path().starts_with("/quoratepb.") {
                let response = router.service.call(request).await;
                return response.map(|response| response.map(BodyExt::boxed_unsync));
            }
            Ok(router.serve_http(&request))
        })
    }
}

impl PeerRouter {
    fn serve_http(&self, request: &Request<Incoming>) -> Response<Body> {
        let (status, body) = match request.uri().path() {
            "/members" => (StatusCode::OK, self.members_json()),
            _ => (StatusCode::NOT_FOUND, Bytes::from_static(b"404 page not found\n")),
        };
        let body = Full::new(body).map_err(|never: Infallible| match never {}).boxed_unsync();
        let mut response = Response::new(body);
        *response.status_mut() = status;
        if let Ok(id) = format!("{:x}", self.cluster.cluster_id()).parse() {
            response.headers_mut().insert(CLUSTER_ID_HEADER, id);
        }
        let is_leader = if self.raft.is_leader() { "true" } else { "false" };
        response.headers_mut().insert(IS_LEADER_HEADER, HeaderValue::from_static(is_leader));
        response
    }

    fn members_json(&self) -> Bytes {
        let members: Vec<Member> =
            self.cluster.members().iter().map(|member| Member::clone(member)).collect();
        serde_json::to_vec(&members).unwrap_or_default().into()
    }
}
