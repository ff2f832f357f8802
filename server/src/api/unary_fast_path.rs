//! The fast path for frequent unary RPCs: from request bytes to response bytes, bypassing the layers that streams,
//! compression and JSON need. It calls the same handlers as the regular path.

use super::context::SharedContext;
use super::kv::KvApi;
use super::lease::LeaseApi;
use super::status;
use crate::raft::Received;
use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use prost::Message;
use quorate_http::{CountedCall, PREFIX_BYTES, Reply, Share};
use quorate_proto::etcdserverpb::lease_server::Lease;
use quorate_proto::stored::kv_server::Kv;
use quorate_threads::Interrupted;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Response, Status};

/// Maximum response size in bytes, which is grpc-go's "unlimited".
pub(super) const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// Larger responses are encoded on the blocking pool. The response memory budget limits how many there are.
const INLINE_ENCODING_BYTES_MAX: usize = 1 << 20;

/// An RPC that has a fast path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FastCall {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    LeaseGrant,
    LeaseRevoke,
    LeaseTimeToLive,
    LeaseLeases,
}

pub(super) struct Handlers {
    kv: KvApi,
    lease: LeaseApi,
}

impl Handlers {
    pub(super) fn new(context: &SharedContext) -> Handlers {
        Handlers { kv: KvApi::new(context.clone()), lease: LeaseApi::new(context.clone()) }
    }
}

/// The parts of a request that identify the caller.
#[derive(Debug, Default)]
pub(super) struct CallerParts {
    pub metadata: MetadataMap,
    pub extensions: Extensions,
}

impl CallerParts {
    fn request<T: Message + Default>(self, mut prefixed: Bytes) -> Result<Request<T>, Status> {
        prefixed.advance(PREFIX_BYTES);
        self.build_request(T::decode(prefixed))
    }

    /// Like `request`, and keeps the wire bytes for the log entry.
    fn received<T: Message + Default>(
        self,
        prefixed: Bytes,
    ) -> Result<Request<Received<T>>, Status> {
        self.build_request(Received::decode(prefixed, PREFIX_BYTES))
    }

    fn build_request<T>(
        self,
        decoded: Result<T, prost::DecodeError>,
    ) -> Result<Request<T>, Status> {
        let message = decoded.map_err(|error| status::from_decode(&error))?;
        Ok(Request::from_parts(self.metadata, self.extensions, message))
    }
}

impl FastCall {
    pub(super) fn of(path: &str) -> Option<FastCall> {
        Some(match path {
            "/etcdserverpb.KV/Range" => FastCall::Range,
            "/etcdserverpb.KV/Put" => FastCall::Put,
            "/etcdserverpb.KV/DeleteRange" => FastCall::DeleteRange,
            "/etcdserverpb.KV/Txn" => FastCall::Txn,
            "/etcdserverpb.KV/Compact" => FastCall::Compact,
            "/etcdserverpb.Lease/LeaseGrant" => FastCall::LeaseGrant,
            "/etcdserverpb.Lease/LeaseRevoke" => FastCall::LeaseRevoke,
            "/etcdserverpb.Lease/LeaseTimeToLive" => FastCall::LeaseTimeToLive,
            "/etcdserverpb.Lease/LeaseLeases" => FastCall::LeaseLeases,
            _ => return None,
        })
    }

    /// Serves a request. `message` includes the gRPC length prefix.
    pub(super) async fn handle(
        self,
        handlers: &Handlers,
        caller: CallerParts,
        message: Bytes,
    ) -> Result<Reply, Status> {
        let Handlers { kv, lease } = handlers;
        let job = match self {
            FastCall::Range => encoded(kv.range(caller.request(message)?).await),
            // Boxed, as `async_trait` boxes the others, so that `Put` and `Txn` do not enlarge every RPC's future.
            FastCall::Put => encoded(Box::pin(kv.put_received(caller.received(message)?)).await),
            FastCall::Txn => encoded(Box::pin(kv.txn_received(caller.received(message)?)).await),
            FastCall::DeleteRange => encoded(kv.delete_range(caller.request(message)?).await),
            FastCall::Compact => encoded(kv.compact(caller.request(message)?).await),
            FastCall::LeaseGrant => encoded(lease.lease_grant(caller.request(message)?).await),
            FastCall::LeaseRevoke => encoded(lease.lease_revoke(caller.request(message)?).await),
            FastCall::LeaseTimeToLive => {
                encoded(lease.lease_time_to_live(caller.request(message)?).await)
            }
            FastCall::LeaseLeases => encoded(lease.lease_leases(caller.request(message)?).await),
        };
        match job? {
            EncodeJob::Done(reply) => Ok(reply),
            EncodeJob::Running(task) => {
                task.await.map_err(|error| Status::internal(error.to_string()))
            }
        }
    }
}

/// A response that is encoded, or is being encoded on the blocking pool.
enum EncodeJob {
    Done(Reply),
    Running(BoxFuture<'static, Result<Reply, Interrupted>>),
}

/// Encodes a response for the wire, together with its memory reservation.
fn encoded<T: Message + 'static>(
    response: Result<Response<T>, Status>,
) -> Result<EncodeJob, Status> {
    let mut response = response?;
    let share = response.extensions_mut().remove::<Share>();
    let response = response.into_inner();
    let length = response.encoded_len();
    if length > RESPONSE_BYTES_MAX {
        return Err(Status::out_of_range(format!(
            "Error, encoded message length too large: found {length} bytes, the limit is: {RESPONSE_BYTES_MAX} bytes"
        )));
    }
    let encode = move || Reply::new(&response, share);
    Ok(match length <= INLINE_ENCODING_BYTES_MAX {
        true => EncodeJob::Done(encode()),
        false => EncodeJob::Running(Box::pin(quorate_threads::spawn_blocking(encode))),
    })
}

/// Counts an RPC when it finishes, or as cancelled if it is dropped first.
pub(super) struct CallTracker {
    call: CountedCall,
}

impl CallTracker {
    /// `bytes` is the size of the request message.
    pub(super) fn begin(call: CountedCall, bytes: usize) -> CallTracker {
        call.counters().receive_one(bytes);
        CallTracker { call }
    }

    pub(super) fn end(mut self, response: Result<Reply, Status>) -> Result<Reply, Status> {
        let code = response.as_ref().map_or_else(Status::code, |_| Code::Ok);
        if let Ok(reply) = &response {
            self.call.counters().send_one(reply.message_bytes());
        }
        self.call.finish(code);
        response
    }
}
