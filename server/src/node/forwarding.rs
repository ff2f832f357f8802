//! Dispatches requests from other members: client requests that only the leader can serve, and hash requests.

use crate::api::Forwarded;
use crate::apply::State;
use crate::raft::ForwardHandler;
use crate::tasks::{HASH_REQUEST, serve_hash_request};
use crate::types::MemberId;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub(super) struct Forwarding {
    pub(super) calls: Forwarded,
    pub(super) state: Arc<State>,
}

impl ForwardHandler for Forwarding {
    fn handle(
        &self,
        from: MemberId,
        kind: u32,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Bytes>> {
        if kind != HASH_REQUEST {
            return self.calls.handle(from, kind, body);
        }
        let answer = serve_hash_request(self.state.clone(), body);
        Box::pin(async move { answer.await.map_err(Bytes::from) })
    }
}
