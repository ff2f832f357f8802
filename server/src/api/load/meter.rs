//! Guards that measure an RPC and record it when they are dropped, so that a failed or cancelled RPC counts too.
//!
//! The KV handlers measure their own requests, because only they see the key. The router measures all other methods.

use super::{Call, Client, LoadTracker, Text};
use crate::api::auth_caller::Credentials;
use crate::api::context::SharedContext;
use crate::api::slow_log::Rpc;
use prost::Message;
use quorate_http::CertificateName;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tonic::Request;

/// The key that `etcdctl endpoint health` and the dashboard read.
const HEALTH_KEY: &[u8] = b"health";

/// Measures a unary KV request.
pub struct Meter<'a> {
    tracker: &'a LoadTracker,
    credentials: &'a Credentials,
    /// `None` for health checks, and for the requests that locks and elections make internally.
    rpc: Option<Rpc>,
    key: Text,
    request_bytes: usize,
    response_bytes: Option<usize>,
}

impl LoadTracker {
    pub(in crate::api) fn meter<'a, T>(
        &'a self,
        request: &Request<T>,
        credentials: &'a Credentials,
        key: &[u8],
        request_bytes: usize,
    ) -> Meter<'a> {
        let is_health_check = |rpc: &&Rpc| key == HEALTH_KEY && rpc.path.ends_with("/Range");
        let rpc = request.extensions().get::<Rpc>().filter(|rpc| !is_health_check(rpc)).copied();
        let key = Text::new(key);
        Meter { tracker: self, credentials, rpc, key, request_bytes, response_bytes: None }
    }
}

impl Meter<'_> {
    /// Marks the request as successful. Without this call, it counts as failed.
    pub fn succeed(&mut self, response: &impl Message) {
        self.response_bytes = Some(response.encoded_len());
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        let Some(rpc) = &self.rpc else { return };
        let client = client(rpc, self.credentials);
        let call = unary_call(rpc, client, self.request_bytes, self.response_bytes);
        self.tracker.record(&Call { key: self.key, ..call });
    }
}

pub(super) fn client(rpc: &Rpc, credentials: &Credentials) -> Client {
    Client { remote: rpc.remote, user: Text::new(credentials.name().as_bytes()) }
}

/// The record of a finished unary request that has no key. `response_bytes` is `None` if the request failed.
pub(super) fn unary_call(
    rpc: &Rpc,
    client: Client,
    request_bytes: usize,
    response_bytes: Option<usize>,
) -> Call {
    let ended = Instant::now();
    Call {
        client,
        method: rpc.path,
        key: Text::default(),
        is_request: true,
        has_failed: response_bytes.is_none(),
        request_bytes,
        response_bytes: response_bytes.unwrap_or_default(),
        ended,
        took: Some(ended.saturating_duration_since(rpc.started)),
    }
}

/// The record of a message that was just sent on a stream.
pub(super) fn stream_message(rpc: &Rpc, client: Client, key: Text, bytes: usize) -> Call {
    Call { key, is_request: false, took: None, ..unary_call(rpc, client, 0, Some(bytes)) }
}

/// A request extension through which a handler tells the router whom it has authenticated.
#[derive(Clone, Debug, Default)]
pub struct SharedUser(pub Arc<OnceLock<Arc<str>>>);

/// Measures an RPC that has no key.
pub struct RouterMeter {
    context: SharedContext,
    rpc: Rpc,
    user: Option<SharedUser>,
    certificate: Option<CertificateName>,
    request_bytes: usize,
    response_bytes: Option<usize>,
}

impl RouterMeter {
    /// `None` if the handler measures the method, or monitoring tools poll it. Adds to `extensions` what the handler needs.
    pub fn start(
        context: &SharedContext,
        rpc: Rpc,
        extensions: &mut http::Extensions,
        request_bytes: usize,
    ) -> Option<RouterMeter> {
        match rpc.path {
            "/etcdserverpb.KV/Range"
            | "/etcdserverpb.KV/Put"
            | "/etcdserverpb.KV/DeleteRange"
            | "/etcdserverpb.KV/Txn"
            | "/etcdserverpb.Maintenance/Status"
            | "/etcdserverpb.Cluster/MemberList"
            | "/grpc.health.v1.Health/Check" => return None,
            "/etcdserverpb.KV/RangeStream" | "/etcdserverpb.Watch/Watch" => {
                extensions.insert(rpc);
                return None;
            }
            _ => {}
        }
        let user = context.state.auth.is_enabled().then(SharedUser::default);
        if let Some(user) = &user {
            extensions.insert(user.clone());
        }
        let (context, certificate) = (context.clone(), extensions.get().cloned());
        Some(RouterMeter { context, rpc, user, certificate, request_bytes, response_bytes: None })
    }

    /// `response_bytes` is `None` if the RPC has failed.
    pub fn finish(mut self, response_bytes: Option<usize>) {
        self.response_bytes = response_bytes;
    }
}

impl Drop for RouterMeter {
    fn drop(&mut self) {
        let user = self.user.as_ref().and_then(|user| user.0.get());
        let name = user.or(self.certificate.as_ref().map(|name| &name.0));
        let user = name.map(|name| Text::new(name.as_bytes())).unwrap_or_default();
        let client = Client { remote: self.rpc.remote, user };
        let mut call = unary_call(&self.rpc, client, self.request_bytes, self.response_bytes);
        // These methods wait for another client, so their duration says nothing about the server.
        if matches!(call.method, "/v3lockpb.Lock/Lock" | "/v3electionpb.Election/Campaign") {
            call.took = None;
        }
        self.context.load.record(&call);
    }
}

/// Counts the chunks of a `RangeStream`. A [`Meter`] counts its request.
pub struct StreamMeter {
    context: SharedContext,
    source: Option<(Rpc, Client)>,
    key: Text,
}

impl Meter<'_> {
    /// Records the request as successful, and returns the meter for its chunks.
    pub fn into_stream(mut self, context: &SharedContext) -> StreamMeter {
        self.response_bytes = Some(0);
        let source = self.rpc.map(|rpc| (rpc, client(&rpc, self.credentials)));
        StreamMeter { context: context.clone(), source, key: self.key }
    }
}

impl StreamMeter {
    pub fn sent(&self, chunk: &impl Message) {
        if let Some((rpc, client)) = &self.source {
            self.context.load.record(&stream_message(rpc, *client, self.key, chunk.encoded_len()));
        }
    }
}
