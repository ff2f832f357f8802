//! Counts the bulk data that arrives from each peer, which [`super::connection`] needs to tell a slow link from a dead one.
//!
//! HTTP/2 frames are counted, because a whole message can take longer than the sender waits.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use quorate_proto::quoratepb::peer_server::PeerServer;
use quorate_state::types::MemberId;
use tonic::body::Body;
use tonic::codegen::{self, StdError, http};
use tower::Service;

use super::server::PeerService;
use super::wire::{BULK, CALLER};

/// A counter for each peer that has a bulk stream open. A joining member does not know its peers yet.
#[derive(Clone, Default)]
pub(super) struct Deliveries(Arc<Mutex<HashMap<MemberId, Weak<AtomicU64>>>>);

impl Deliveries {
    pub(super) fn bytes_from(&self, peer: MemberId) -> u64 {
        self.0.lock().get(&peer).and_then(Weak::upgrade).map_or(0, |bytes| bytes.load(Relaxed))
    }

    fn counter(&self, peer: MemberId) -> Arc<AtomicU64> {
        let mut counters = self.0.lock();
        counters.retain(|_, counter| counter.strong_count() > 0);
        let counter = counters.get(&peer).and_then(Weak::upgrade).unwrap_or_default();
        counters.insert(peer, Arc::downgrade(&counter));
        counter
    }
}

/// The peer protocol as an HTTP service.
#[derive(Clone)]
pub struct PeerEndpoint {
    pub(super) server: PeerServer<PeerService>,
    pub(super) deliveries: Deliveries,
}

type Inner = PeerServer<PeerService>;

impl<B> Service<http::Request<B>> for PeerEndpoint
where
    B: codegen::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    type Response = <Inner as Service<http::Request<Body>>>::Response;
    type Error = <Inner as Service<http::Request<Body>>>::Error;
    type Future = <Inner as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let headers = request.headers();
        let caller = headers.get(CALLER).filter(|_| headers.contains_key(BULK));
        let Some(caller) = caller.and_then(|id| id.to_str().ok()?.parse().ok()) else {
            return self.server.call(request.map(Body::new));
        };
        let counter = self.deliveries.counter(caller);
        self.server.call(request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                counter.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Relaxed);
                frame
            }))
        }))
    }
}
