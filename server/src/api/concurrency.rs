//! The basis of locks and elections: a queue of keys under a common prefix, ordered by create revision.
//!
//! Follows `etcd:client/v3/concurrency` step by step, because users of that library share queues with users of these
//! services. All reads and writes go through the KV and Lease handlers as the caller, so the caller's permissions apply.

use super::auth_caller::Credentials;
use super::context::SharedContext;
use super::forward::is_transient;
use super::kv::KvApi;
use super::lease::LeaseApi;
use super::status;
use super::watch_auth::WatchAuth;
use crate::mvcc::watch::{AsyncWatchStream, DeliveryBody, WatchCreate};
use bytes::Bytes;
use prost::Message;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::lease_server::Lease;
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::response_op::Response as OpResponse;
use quorate_proto::etcdserverpb::watch_create_request::FilterType;
use quorate_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
};
use quorate_proto::mvccpb::{Event, KeyValue};
use quorate_proto::stored::kv_server::Kv;
use std::future::Future;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

/// TTL in seconds of the lease granted to a caller without one (`concurrency.defaultSessionTTL`).
const SESSION_TTL: i64 = 60;
/// Attempts to delete the key of a cancelled request. If all of them fail, the key expires with its lease.
const LEAVE_TRIES: u32 = 5;
/// Maximum number of cancelled `Lock` and `Campaign` requests that may be deleting their keys at the same time. They need a
/// separate limit, because a cancelled request no longer counts against `--max-concurrent-streams`.
const ABANDONED_MAX: usize = 4096;
/// Pause between retries while the cluster has no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A watch on behalf of a caller. Like a client's watch, it ends if the caller loses its permission.
pub(super) struct KeyWatch {
    context: SharedContext,
    stream: AsyncWatchStream,
    auth: WatchAuth,
}

impl KeyWatch {
    /// Waits for events. `None` means that the watch was cancelled or compacted, so the keys must be read again.
    ///
    /// # Errors
    /// The member is stopping.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Event>>, EtcdError> {
        loop {
            let delivery = tokio::select! {
                delivery = self.stream.recv() => Some(delivery),
                () = self.auth.changed() => None,
                () = self.context.stopped() => return Err(EtcdError::Stopped),
            };
            // Events written after a permission was revoked must not be returned under the old permission.
            self.auth.refresh(&self.stream).await;
            let Some(delivery) = delivery else { continue };
            match delivery.body {
                DeliveryBody::Created | DeliveryBody::Progress => {}
                DeliveryBody::Events { events, .. } if !self.auth.is_ended(delivery.watch_id) => {
                    return Ok(Some(events.decode().unwrap_or_default()));
                }
                DeliveryBody::Events { .. }
                | DeliveryBody::Canceled
                | DeliveryBody::Compacted { .. } => return Ok(None),
            }
        }
    }
}

/// The client on whose behalf keys are read and written.
#[derive(Clone)]
pub(super) struct Caller {
    context: SharedContext,
    metadata: MetadataMap,
    extensions: Extensions,
}

/// The caller's entry in the queue.
#[derive(Clone, Debug)]
pub(super) struct QueueEntry {
    /// The prefix followed by the lease ID in hex.
    pub(super) key: Bytes,
    /// The key's create revision, which is its position in the queue.
    pub(super) revision: i64,
    /// The key's existing value; `None` if this request created it.
    pub(super) found_value: Option<Bytes>,
    /// Header of the transaction.
    pub(super) header: Option<ResponseHeader>,
    /// Create revision of the oldest key when this one was enqueued; 0 if there was none.
    pub(super) oldest_revision: i64,
}

impl QueueEntry {
    pub(super) fn is_first(&self) -> bool {
        self.oldest_revision == 0 || self.oldest_revision == self.revision
    }
}

/// `name/`, the prefix of a lock's or an election's keys.
pub(super) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The range end of a prefix that ends with a slash. `0` is the byte after `/`.
fn prefix_end(prefix: &[u8]) -> Bytes {
    let (_, body) = prefix.split_last().unwrap_or((&0, &[]));
    [body, b"0"].concat().into()
}

/// A lease id as Go's `%x` prints it: a negative one has a sign.
fn lease_hex(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

/// etcd's handlers return errors from its internal client, which have a message but no gRPC code.
fn without_code(status: Status) -> Status {
    match EtcdError::from_text(status.message()) {
        Some(_) => Status::unknown(status.message()),
        None => status,
    }
}

/// Runs work to completion even if the client cancels. The `CancellationToken` tells the work that the client has
/// cancelled.
///
/// # Errors
/// The work's own errors, or [`EtcdError::TooManyRequests`] while [`ABANDONED_MAX`] cancelled requests are still cleaning
/// up.
pub(super) async fn run_to_completion<T, F>(
    work: impl FnOnce(CancellationToken) -> F,
) -> Result<T, Status>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Status>> + Send + 'static,
{
    static ABANDONED: Semaphore = Semaphore::const_new(ABANDONED_MAX);
    if ABANDONED.available_permits() == 0 {
        return Err(EtcdError::TooManyRequests.into());
    }
    let cancellation = CancellationToken::new();
    // The connection drops this future when the client cancels.
    let _guard = cancellation.clone().drop_guard();
    let mut work = Box::pin(work(cancellation.clone()));
    let finished = tokio::spawn(async move {
        if let Some(outcome) = cancellation.run_until_cancelled(&mut work).await {
            return outcome;
        }
        // Count this request as abandoned. It must finish its cleanup even if the limit has been reached since it started.
        let _counted = ABANDONED.try_acquire();
        work.await
    });
    finished.await.map_err(|error| Status::internal(error.to_string()))?
}

/// A comparison of a key's create revision.
fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

fn ops(requests: Vec<Op>) -> Vec<RequestOp> {
    requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect()
}

/// Converts a response with pre-encoded key-value pairs into one with decoded pairs.
fn decode_pairs<T: Message + Default>(reply: &impl Message) -> Result<T, Status> {
    T::decode(Bytes::from(reply.encode_to_vec())).map_err(|error| status::from_decode(&error))
}

/// The key-value pairs of a transaction's n-th response.
fn pairs(response: &TxnResponse, n: usize) -> &[KeyValue] {
    match response.responses.get(n).and_then(|reply| reply.response.as_ref()) {
        Some(OpResponse::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

fn first_created(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..RangeRequest::default()
    }
}

impl Caller {
    pub(super) fn of<T>(context: &SharedContext, request: &Request<T>) -> Caller {
        let (metadata, extensions) = (request.metadata().clone(), request.extensions().clone());
        Caller { context: context.clone(), metadata, extensions }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), self.extensions.clone(), message)
    }

    fn kv(&self) -> KvApi {
        KvApi::new(self.context.clone())
    }

    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let reply = self.kv().range(self.request(request)).await;
        decode_pairs(reply.map_err(without_code)?.get_ref())
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let reply = self.kv().txn(self.request(request)).await;
        decode_pairs(reply.map_err(without_code)?.get_ref())
    }

    /// Deletes one key. A missing key is not an error.
    pub(super) async fn delete(&self, key: Bytes) -> Result<Option<ResponseHeader>, Status> {
        let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        let reply = self.kv().delete_range(self.request(request)).await;
        reply.map(|reply| reply.into_inner().header).map_err(without_code)
    }

    /// Returns `lease`, or grants a new one if it is 0.
    pub(super) async fn lease_or_grant(&self, lease: i64) -> Result<i64, Status> {
        if lease != 0 {
            return Ok(lease);
        }
        let api = LeaseApi::new(self.context.clone());
        let request = self.request(LeaseGrantRequest { ttl: SESSION_TTL, id: 0 });
        let reply = api.lease_grant(request).await;
        reply.map(|reply| reply.into_inner().id).map_err(without_code)
    }

    /// Adds the caller to the queue, unless its lease already has a key under the prefix.
    pub(super) async fn enqueue(
        &self,
        prefix: &Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<QueueEntry, Status> {
        let key: Bytes = [prefix, lease_hex(lease).as_bytes()].concat().into();
        let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
        let own = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let first = first_created(prefix);
        let request = TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: ops(vec![Op::RequestPut(put), Op::RequestRange(first.clone())]),
            failure: ops(vec![Op::RequestRange(own), Op::RequestRange(first)]),
        };
        let response = self.txn(request).await?;
        let oldest_revision = pairs(&response, 1).first().map_or(0, |pair| pair.create_revision);
        let header = response.header;
        let found = pairs(&response, 0).first().filter(|_| !response.succeeded);
        let txn_revision = header.as_ref().map_or(0, |header| header.revision);
        let revision = found.map_or(txn_revision, |pair| pair.create_revision);
        let found_value = found.map(|pair| pair.value.clone());
        Ok(QueueEntry { key, revision, found_value, header, oldest_revision })
    }

    /// Waits until no key of the prefix is older than `revision`.
    pub(super) async fn wait_until_first(
        &self,
        prefix: &Bytes,
        revision: i64,
    ) -> Result<(), Status> {
        // Each waiter watches only its immediate predecessor, so a deletion wakes just one waiter.
        let find_predecessor = RangeRequest {
            sort_order: SortOrder::Descend as i32,
            max_create_revision: revision - 1,
            keys_only: true,
            ..first_created(prefix)
        };
        loop {
            let reply = match self.range(find_predecessor.clone()).await {
                Err(status) if status.message() == EtcdError::LeaderChanged.text() => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                reply => reply?,
            };
            let Some(ahead) = reply.kvs.into_iter().next() else { return Ok(()) };
            let read_revision = reply.header.map_or(0, |header| header.revision);
            let mut watch = self.watch(&ahead.key, &Bytes::new(), read_revision, true).await?;
            // A compaction may have discarded the delete event, so the keys are read again however the wait ends.
            watch.next().await?;
        }
    }

    /// Reads the caller's key again, because its lease may have expired during the wait. Returns `None` if the key is
    /// gone, and otherwise that read's header, which protobuf makes optional.
    pub(super) async fn still_holds(
        &self,
        queue_entry: &QueueEntry,
    ) -> Result<Option<Option<ResponseHeader>>, Status> {
        let own = RangeRequest { key: queue_entry.key.clone(), ..RangeRequest::default() };
        let reply = self.range(own).await?;
        let is_same =
            reply.kvs.first().is_some_and(|pair| pair.create_revision == queue_entry.revision);
        Ok(is_same.then_some(reply.header))
    }

    /// Watches a key or key range that the caller has just read.
    pub(super) async fn watch(
        &self,
        key: &Bytes,
        range_end: &Bytes,
        start_revision: i64,
        only_deletes: bool,
    ) -> Result<KeyWatch, Status> {
        let stream = self.context.state.store().async_watch_stream();
        let filters = if only_deletes { vec![FilterType::Noput as i32] } else { Vec::new() };
        let request = WatchCreateRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            start_revision,
            filters,
            ..WatchCreateRequest::default()
        };
        let credentials = Credentials::of(&self.metadata, &self.extensions);
        let mut auth = WatchAuth::new(self.context.clone(), credentials);
        auth.authorize(&request).await.map_err(|error| without_code(error.into()))?;
        if let Ok(create) = WatchCreate::from_request(&request) {
            // A new stream has no watch IDs that could conflict.
            let _ = stream.create(create).await;
        }
        Ok(KeyWatch { context: self.context.clone(), stream, auth })
    }

    /// Replaces the value of the queue entry created at `revision`. Returns the header, or `None` if the entry is gone.
    pub(super) async fn replace(
        &self,
        key: &Bytes,
        revision: i64,
        lease: i64,
        value: Bytes,
    ) -> Result<Option<Option<ResponseHeader>>, Status> {
        let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
        let request = TxnRequest {
            compare: vec![created_at(key, revision)],
            success: ops(vec![Op::RequestPut(put)]),
            failure: Vec::new(),
        };
        let response = self.txn(request).await?;
        Ok(response.succeeded.then_some(response.header))
    }

    /// Deletes the queue entry created at `revision`. A missing entry is not an error.
    pub(super) async fn leave(
        &self,
        key: &Bytes,
        revision: i64,
    ) -> Result<Option<ResponseHeader>, Status> {
        let delete = DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() };
        let request = TxnRequest {
            compare: vec![created_at(key, revision)],
            success: ops(vec![Op::RequestDeleteRange(delete)]),
            failure: Vec::new(),
        };
        Ok(self.txn(request).await?.header)
    }

    /// Deletes the entry of a cancelled request, with retries. The deletion is idempotent.
    pub(super) async fn leave_with_retries(&self, queue_entry: &QueueEntry) {
        for _ in 0..LEAVE_TRIES {
            match self.leave(&queue_entry.key, queue_entry.revision).await {
                Err(status) if is_transient(&status) => tokio::time::sleep(RETRY_PAUSE).await,
                Err(status) => {
                    tracing::debug!(
                        reason = status.message(),
                        "failed to delete a lock or election key; it will expire with its lease"
                    );
                    return;
                }
                Ok(_) => return,
            }
        }
    }

    /// The oldest key under a prefix.
    pub(super) async fn oldest(&self, prefix: &Bytes) -> Result<RangeResponse, Status> {
        self.range(first_created(prefix)).await
    }

    /// Watches all keys of a prefix.
    pub(super) async fn watch_prefix(
        &self,
        prefix: &Bytes,
        start_revision: i64,
    ) -> Result<KeyWatch, Status> {
        self.watch(prefix, &prefix_end(prefix), start_revision, false).await
    }

    pub(super) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        self.context.header(revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Includes negative lease IDs.
    #[test]
    fn keys_match_the_go_client() {
        assert_eq!(lease_hex(0x7587), "7587");
        assert_eq!(lease_hex(-1), "-1");
        assert_eq!(lease_hex(i64::MIN), "-8000000000000000");
        assert_eq!(prefix_end(&prefix(b"a")), Bytes::from("a0"));
    }
}
