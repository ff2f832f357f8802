//! Counts the bulk data that arrives from each peer, which [`super::keeper`] needs to tell a slow link from a dead one.
//!
//! HTTP/2 frames are counted, because a whole message can take longer than the sender waits.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use quorate_state::types::MemberId;
use tonic::body::Body;
use tonic::codegen::http::Request;

use super::wire::{BULK, CALLER};

/// A counter for each peer that has a bulk stream open. A joining member does not know its peers yet.
#[derive(Default)]
pub(super) struct Deliveries(Mutex<HashMap<MemberId, Weak<AtomicU64>>>);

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

    /// Counts the body of `request` as it is read, if it is bulk data.
    pub(super) fn counted(&self, request: Request<Body>) -> Request<Body> {
        let headers = request.headers();
        if !headers.contains_key(BULK) {
            return request;
        }
        let Some(caller) = headers.get(CALLER).and_then(|id| id.to_str().ok()?.parse().ok()) else {
            return request;
        };
        let counter = self.counter(caller);
        request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                counter.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Relaxed);
                frame
            }))
        })
    }
}
