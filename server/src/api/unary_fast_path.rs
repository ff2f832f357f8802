//! Calls that programs make all the time: from the bytes of the request to those of the answer, without the layers that
//! streams, compression and JSON need. The handlers are the same.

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

/// Largest answer, in bytes: what grpc-go calls unlimited.
pub(super) const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

/// Larger responses are encoded on the blocking pool. Their share of the budget limits how many there are.
const INLINE_ENCODING_BYTES_MAX: usize = 1 << 20;

/// One of these calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StraightCall {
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

/// Who answers them.
pub(super) struct Handlers {
    kv: KvApi,
    lease: LeaseApi,
}

impl Handlers {
    pub(super) fn new(context: &SharedContext) -> Handlers {
        Handlers { kv: KvApi::new(context.clone()), lease: LeaseApi::new(context.clone()) }
    }
}

/// What is known of a caller.
#[derive(Debug, Default)]
pub(super) struct CallerParts {
    pub metadata: MetadataMap,
    pub extensions: Extensions,
}

impl CallerParts {
    fn request<T: Message + Default>(self, mut prefixed: Bytes) -> Result<Request<T>, Status> {
        prefixed.advance(PREFIX_BYTES);
        self.asks(T::decode(prefixed))
    }

    fn received<T: Message + Default>(
        self,
        prefixed: Bytes,
    ) -> Result<Request<Received<T>>, Status> {
        self.asks(Received::decode(prefixed, PREFIX_BYTES))
    }

    fn asks<T>(self, decoded: Result<T, prost::DecodeError>) -> Result<Request<T>, Status> {
        let message = decoded.map_err(|error| status::from_decode(&error))?;
        Ok(Request::from_parts(self.metadata, self.extensions, message))
    }
}

impl StraightCall {
    /// The call of a path.
    pub(super) fn of(path: &str) -> Option<StraightCall> {
        Some(match path {
            "/etcdserverpb.KV/Range" => StraightCall::Range,
            "/etcdserverpb.KV/Put" => StraightCall::Put,
            "/etcdserverpb.KV/DeleteRange" => StraightCall::DeleteRange,
            "/etcdserverpb.KV/Txn" => StraightCall::Txn,
            "/etcdserverpb.KV/Compact" => StraightCall::Compact,
            "/etcdserverpb.Lease/LeaseGrant" => StraightCall::LeaseGrant,
            "/etcdserverpb.Lease/LeaseRevoke" => StraightCall::LeaseRevoke,
            "/etcdserverpb.Lease/LeaseTimeToLive" => StraightCall::LeaseTimeToLive,
            "/etcdserverpb.Lease/LeaseLeases" => StraightCall::LeaseLeases,
            _ => return None,
        })
    }

    /// Answers a message, which comes with its prefix.
    pub(super) async fn answer(
        self,
        handlers: &Handlers,
        caller: CallerParts,
        message: Bytes,
    ) -> Result<Reply, Status> {
        let Handlers { kv, lease } = handlers;
        let encoding = match self {
            StraightCall::Range => encoded(kv.range(caller.request(message)?).await),
            // Boxed like the other handlers, so that no call has room for these two.
            StraightCall::Put => {
                encoded(Box::pin(kv.put_received(caller.received(message)?)).await)
            }
            StraightCall::Txn => {
                encoded(Box::pin(kv.txn_received(caller.received(message)?)).await)
            }
            StraightCall::DeleteRange => encoded(kv.delete_range(caller.request(message)?).await),
            StraightCall::Compact => encoded(kv.compact(caller.request(message)?).await),
            StraightCall::LeaseGrant => encoded(lease.lease_grant(caller.request(message)?).await),
            StraightCall::LeaseRevoke => {
                encoded(lease.lease_revoke(caller.request(message)?).await)
            }
            StraightCall::LeaseTimeToLive => {
                encoded(lease.lease_time_to_live(caller.request(message)?).await)
            }
            StraightCall::LeaseLeases => {
                encoded(lease.lease_leases(caller.request(message)?).await)
            }
        };
        match encoding? {
            Encoding::Done(reply) => Ok(reply),
            Encoding::Running(task) => {
                task.await.map_err(|error| Status::internal(error.to_string()))
            }
        }
    }
}

/// A response that is encoded, or is being encoded on the blocking pool.
enum Encoding {
    Done(Reply),
    Running(BoxFuture<'static, Result<Reply, Interrupted>>),
}

/// An answer as it goes onto the wire, with its share of the budget.
fn encoded<T: Message + 'static>(answer: Result<Response<T>, Status>) -> Result<Encoding, Status> {
    let mut answer = answer?;
    let share = answer.extensions_mut().remove::<Share>();
    let answer = answer.into_inner();
    let length = answer.encoded_len();
    if length > ANSWER_BYTES_MAX {
        return Err(Status::out_of_range(format!(
            "Error, encoded message length too large: found {length} bytes, the limit is: {ANSWER_BYTES_MAX} bytes"
        )));
    }
    let encode = move || Reply::new(&answer, share);
    Ok(match length <= INLINE_ENCODING_BYTES_MAX {
        true => Encoding::Done(encode()),
        false => Encoding::Running(Box::pin(quorate_threads::spawn_blocking(encode))),
    })
}

/// A call that is counted when it ends, or as cancelled when its client does not wait for that.
pub(super) struct Ending {
    call: CountedCall,
}

impl Ending {
    /// A call begins with a message of so many bytes.
    pub(super) fn begin(call: CountedCall, bytes: usize) -> Ending {
        call.counters().receive_one(bytes);
        Ending { call }
    }

    /// The call ends.
    pub(super) fn end(mut self, answer: Result<Reply, Status>) -> Result<Reply, Status> {
        let code = answer.as_ref().map_or_else(Status::code, |_| Code::Ok);
        if let Ok(reply) = &answer {
            self.call.counters().send_one(reply.message_bytes());
        }
        self.call.finish(code);
        answer
    }
}
