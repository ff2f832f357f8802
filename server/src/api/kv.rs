//! The KV service. Reads are served locally, and writes go through raft.
//!
//! A large response needs a `Share` of the response memory budget. A `ReadPermit` limits how many are built at a time.

use super::auth_caller::Credentials;
use super::context::SharedContext;
use super::slow_log::{RequestStats, SlowApply};
use super::status;
use super::validation;
use crate::apply::{Authorizer, Reply, read_only_txn};
use crate::auth::{Access, Caller};
use crate::metrics::RequestKind;
use crate::mvcc::{RangeResult, ReadView};
use crate::raft::Received;
use prost::Message;
use quorate_http::{BudgetFull, ReadPermit, Share, attach};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, InternalRaftRequest, PutRequest,
    RangeRequest, RequestOp, ResponseHeader, TxnRequest,
};
use quorate_proto::stored::kv_server::Kv;
use quorate_proto::stored::response_op::Response as OpResponse;
use quorate_proto::stored::{
    DeleteRangeResponse, PutResponse, RangeResponse, RangeStreamResponse, TxnResponse,
};
use std::pin::Pin;
use std::time::{Duration, Instant};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status};

/// etcd's estimate of a key's storage overhead (`etcd:server/storage/quota.go`).
const KEY_OVERHEAD_BYTES: usize = 256;
/// A write that may return more values than this waits for a read permit, like a large read.
const RETURNED_VALUES_MAX: usize = 8;

/// Handlers of the KV service.
pub struct KvApi {
    context: SharedContext,
}

impl KvApi {
    pub fn new(context: SharedContext) -> KvApi {
        KvApi { context }
    }

    /// Serves a put. If the request's wire bytes are available, they are reused for the log entry.
    pub(super) async fn put_received(
        &self,
        request: Request<Received<PutRequest>>,
    ) -> Result<Response<PutResponse>, Status> {
        let credentials = self.context.credentials(&request);
        let mut stats = RequestStats::of(&request, request.get_ref().message());
        let put = request.get_ref().message();
        let bytes = put.encoded_len();
        let mut meter = self.context.load.meter(&request, &credentials, &put.key, bytes);
        let received = request.into_inner();
        let request = received.message();
        stats.set_request(1, bytes);
        validation::check_put(request)?;
        let cost = put_cost(request);
        let _reservation = self.context.request_budget.reserve_write(cost)?;
        self.context.admit(cost).await?;
        match self.context.propose_as(&credentials, received.into()).await? {
            Reply::Put(mut response) => {
                let revision = response.header.as_ref().map_or(0, |header| header.revision);
                response.header = self.context.header(revision);
                stats.set_response(0, &response);
                meter.succeed(&response);
                if response.prev_kv.is_empty() {
                    return Ok(Response::new(response));
                }
                // Boxed, so that the few puts with `prev_kv` do not enlarge the future of all others.
                Box::pin(self.with_share(response, None)).await
            }
            other => Err(status::unexpected_reply(&other)),
        }
    }

    /// Serves a txn. If the request's wire bytes are available, they are reused for the log entry.
    pub(super) async fn txn_received(
        &self,
        request: Request<Received<TxnRequest>>,
    ) -> Result<Response<TxnResponse>, Status> {
        let credentials = self.context.credentials(&request);
        let mut stats = RequestStats::of(&request, request.get_ref().message());
        let txn = request.get_ref().message();
        let measure = |ops: &[RequestOp]| (ops.len(), ops.iter().map(Message::encoded_len).sum());
        // The operation count and the bytes of each branch.
        let (success, failure) = (measure(&txn.success), measure(&txn.failure));
        let (key, bytes) = (first_key(txn).unwrap_or_default(), success.1 + failure.1);
        let mut meter = self.context.load.meter(&request, &credentials, key, bytes);
        let received = request.into_inner();
        let request = received.message();
        validation::check_txn(request, self.context.limits.txn_ops_max)?;
        let response = if is_read_only(request) {
            let started = Instant::now();
            let response = self.read_txn(&credentials, received.into_message()).await;
            self.record_read(RequestKind::ReadonlyTxn, started, &stats, &response, describe_txn);
            response?
        } else {
            self.write_txn(&credentials, received).await?
        };
        let (count, bytes) = if response.get_ref().succeeded { success } else { failure };
        stats.set_request(count, bytes);
        stats.set_response(0, response.get_ref());
        meter.succeed(response.get_ref());
        Ok(response)
    }

    async fn write_txn(
        &self,
        credentials: &Credentials,
        received: Received<TxnRequest>,
    ) -> Result<Response<TxnResponse>, Status> {
        let request = received.message();
        let cost = txn_cost(request);
        let _reservation = self.context.request_budget.reserve_write(cost)?;
        self.context.admit(cost).await?;
        let permit = self.read_permit(returned_values(request) > RETURNED_VALUES_MAX).await?;
        match self.context.propose_as(credentials, received.into()).await? {
            Reply::Txn(mut response) => {
                let revision = response.header.as_ref().map_or(0, |header| header.revision);
                response.header = self.context.header(revision);
                self.with_share(response, permit).await
            }
            other => Err(status::unexpected_reply(&other)),
        }
    }

    async fn read(&self, request: RangeRequest) -> Result<Response<RangeResponse>, Status> {
        let range = move |view: &ReadView<'_>| {
            let RangeResult { kvs, more, count, revision } = view.range(&request)?;
            let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
            Ok(RangeResponse { header, kvs, more, count })
        };
        let started = Instant::now();
        let read = self.context.read_store(range).await;
        self.record_range(started.elapsed(), read.is_ok());
        let (mut response, share) = read?;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        response.header = self.context.header(revision);
        Ok(attach(Response::new(response), share))
    }

    /// Records the duration of the store read alone, without the wait for a read index.
    fn record_range(&self, took: Duration, is_success: bool) {
        let (server, took) = (&self.context.metrics.server, took.as_secs_f64());
        match is_success {
            true => server.range_ok.observe(took),
            false => server.range_failed.with_label_values(&["false"]).observe(took),
        }
    }

    /// Serves a range request that has been validated.
    async fn serve_range(
        &self,
        credentials: &Credentials,
        request: RangeRequest,
    ) -> Result<Response<RangeResponse>, Status> {
        self.wait_for_read_index(&request).await?;
        let caller = self.authorize_read(credentials, &request).await?;
        let response = self.read(request).await?;
        self.context.check_unchanged(&caller)?;
        Ok(response)
    }

    /// Records the duration of a read, including the wait for a read index, and logs a slow one.
    fn record_read<T>(
        &self,
        kind: RequestKind,
        started: Instant,
        stats: &RequestStats,
        response: &Result<Response<T>, Status>,
        describe: fn(&T) -> String,
    ) {
        let (server, took) = (&self.context.metrics.server, started.elapsed());
        server.request_times.observe(kind, response.is_ok(), took);
        let expected = self.context.limits.slow_apply;
        if took > expected && !expected.is_zero() {
            server.slow_apply.inc();
            let prefix = match kind {
                RequestKind::Range => "read-only range ",
                _ => "read-only txn ",
            };
            let outcome = response.as_ref().map(|response| describe(response.get_ref()));
            let outcome = outcome.map_err(Status::message);
            SlowApply { took, expected, prefix, request: &stats.content, outcome }.log();
        }
    }

    async fn validate_and_linearize(&self, request: &RangeRequest) -> Result<(), Status> {
        validation::check_range(request)?;
        self.wait_for_read_index(request).await
    }

    /// Waits for a read index, unless the read is serializable.
    async fn wait_for_read_index(&self, request: &RangeRequest) -> Result<(), Status> {
        if request.serializable {
            return Ok(());
        }
        if self.context.state.cluster.is_local_learner() {
            return Err(EtcdError::NotSupportedForLearner.into());
        }
        self.context.linearize().await
    }

    async fn authorize_read(
        &self,
        credentials: &Credentials,
        request: &RangeRequest,
    ) -> Result<Caller, Status> {
        let (key, range_end) = (&request.key, &request.range_end);
        let decide = |authorizer: &Authorizer<'_>| {
            authorizer.view.check(authorizer.caller, Access::Read, key, range_end)
        };
        self.context.authorize(credentials, decide).await
    }

    /// Acquires a read permit for a write whose response may be large.
    async fn read_permit(&self, may_be_large: bool) -> Result<Option<ReadPermit>, Status> {
        match may_be_large {
            true => self.context.response_budget.read().await.map(Some),
            false => Ok(None),
        }
    }

    /// Reserves memory for the response of a completed write.
    async fn with_share<T: Message>(
        &self,
        response: T,
        permit: Option<ReadPermit>,
    ) -> Result<Response<T>, Status> {
        let bytes = response.encoded_len();
        let share = match self.context.response_budget.try_share(bytes) {
            Ok(share) => share,
            // Boxed: this is rare, and must not make the future of every write larger.
            Err(BudgetFull) => Box::pin(self.wait_for_share(bytes, permit)).await?,
        };
        Ok(attach(Response::new(response), share))
    }

    async fn wait_for_share(
        &self,
        bytes: usize,
        permit: Option<ReadPermit>,
    ) -> Result<Option<Share>, Status> {
        let permit = match permit {
            Some(permit) => Ok(permit),
            None => self.context.response_budget.read().await,
        };
        let budget_exhausted = |_| status::response_budget_exhausted();
        permit.map_err(budget_exhausted)?.share(bytes).await.map_err(budget_exhausted)
    }

    async fn read_txn(
        &self,
        credentials: &Credentials,
        request: TxnRequest,
    ) -> Result<Response<TxnResponse>, Status> {
        let is_serializable = ops(&request)
            .all(|op| matches!(&op.request, Some(Op::RequestRange(range)) if range.serializable));
        if !is_serializable {
            self.context.linearize().await?;
        }
        let caller =
            self.context.authorize(credentials, |authorizer| authorizer.txn(&request)).await?;
        let txn = move |view: &ReadView<'_>| read_only_txn(view, &request);
        let (mut response, share) = self.context.read_store(txn).await?;
        self.context.check_unchanged(&caller)?;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        response.header = self.context.header(revision);
        Ok(attach(Response::new(response), share))
    }
}

fn describe_range(response: &RangeResponse) -> String {
    format!("range_response_count:{} size:{}", response.kvs.len(), response.encoded_len())
}

fn describe_txn(response: &TxnResponse) -> String {
    let counts = response.responses.iter().filter_map(|op| match &op.response {
        Some(OpResponse::ResponseRange(range)) => {
            Some(format!("range_response_count:{}", range.kvs.len()))
        }
        _ => None,
    });
    format!("responses:<{}> size:{}", counts.collect::<Vec<_>>().join(" "), response.encoded_len())
}

fn ops(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}

/// The key under which a transaction is counted in the request statistics.
fn first_key(request: &TxnRequest) -> Option<&[u8]> {
    let of_op = ops(request).find_map(|op| match op.request.as_ref()? {
        Op::RequestRange(range) => Some(&*range.key),
        Op::RequestPut(put) => Some(&*put.key),
        Op::RequestDeleteRange(delete) => Some(&*delete.key),
        Op::RequestTxn(txn) => first_key(txn),
    });
    of_op.or_else(|| request.compare.first().map(|compare| &*compare.key))
}

/// A transaction with only ranges bypasses raft. A nested transaction makes it a write.
fn is_read_only(request: &TxnRequest) -> bool {
    ops(request).all(|op| matches!(op.request, Some(Op::RequestRange(_))))
}

/// Estimates the values in a write's response. A key range without a small limit counts as more than
/// `RETURNED_VALUES_MAX`.
fn returned_values(request: &TxnRequest) -> usize {
    let count = |returns: bool, range_end: &bytes::Bytes| match (returns, range_end.is_empty()) {
        (false, _) => 0,
        (true, true) => 1,
        (true, false) => RETURNED_VALUES_MAX + 1,
    };
    let of = |op: &RequestOp| match &op.request {
        Some(Op::RequestRange(range)) => {
            let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
            count(!range.count_only, &range.range_end).min(limit.unwrap_or(usize::MAX))
        }
        Some(Op::RequestPut(put)) => usize::from(put.prev_kv),
        Some(Op::RequestDeleteRange(delete)) => count(delete.prev_kv, &delete.range_end),
        Some(Op::RequestTxn(txn)) => returned_values(txn),
        None => 0,
    };
    ops(request).map(of).sum()
}

/// The bytes that count against the quota and the request memory budget.
fn put_cost(request: &PutRequest) -> usize {
    KEY_OVERHEAD_BYTES + request.key.len() + request.value.len()
}

/// The cost of the more expensive branch.
fn txn_cost(request: &TxnRequest) -> usize {
    let branch = |ops: &[RequestOp]| -> usize {
        let cost = |op: &RequestOp| match &op.request {
            Some(Op::RequestPut(put)) => put_cost(put),
            Some(Op::RequestTxn(txn)) => txn_cost(txn),
            Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => 0,
        };
        ops.iter().map(cost).sum()
    };
    branch(&request.success).max(branch(&request.failure))
}

#[tonic::async_trait]
impl Kv for KvApi {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let credentials = self.context.credentials(&request);
        let mut stats = RequestStats::of(&request, request.get_ref());
        let (key, bytes) = (&request.get_ref().key, request.get_ref().encoded_len());
        let mut meter = self.context.load.meter(&request, &credentials, key, bytes);
        let request = request.into_inner();
        stats.set_request(0, bytes);
        validation::check_range(&request)?;
        let started = Instant::now();
        let response = self.serve_range(&credentials, request).await;
        self.record_read(RequestKind::Range, started, &stats, &response, describe_range);
        response.inspect(|response| {
            stats.set_response(response.get_ref().count, response.get_ref());
            meter.succeed(response.get_ref());
        })
    }

    type RangeStreamStream =
        Pin<Box<dyn Stream<Item = Result<RangeStreamResponse, Status>> + Send + 'static>>;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let credentials = self.context.credentials(&request);
        let (key, bytes) = (&request.get_ref().key, request.get_ref().encoded_len());
        let mut meter = self.context.load.meter(&request, &credentials, key, bytes);
        let request = request.into_inner();
        self.validate_and_linearize(&request).await?;
        let caller = self.authorize_read(&credentials, &request).await?;
        super::range_stream::check(&request)?;
        if super::range_stream::needs_full_sort(&request) {
            let range = self.read(request).await?;
            self.context.check_unchanged(&caller)?;
            meter.succeed(range.get_ref());
            // `map` keeps the extensions, which hold the memory reservation.
            return Ok(range.map(|range| -> Self::RangeStreamStream {
                let response = RangeStreamResponse { range_response: Some(range) };
                Box::pin(tokio_stream::once(Ok(response)))
            }));
        }
        let (stream, shares) = super::range_stream::start(&self.context, request, caller);
        let meter = meter.into_stream(&self.context);
        let stream = stream.map(move |chunk| chunk.inspect(|chunk| meter.sent(chunk)));
        let mut response: Response<Self::RangeStreamStream> = Response::new(Box::pin(stream));
        response.extensions_mut().insert(shares);
        Ok(response)
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.put_received(request.map(Received::decoded)).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let credentials = self.context.credentials(&request);
        let mut stats = RequestStats::of(&request, request.get_ref());
        let (key, bytes) = (&request.get_ref().key, request.get_ref().encoded_len());
        let mut meter = self.context.load.meter(&request, &credentials, key, bytes);
        let request = request.into_inner();
        stats.set_request(0, bytes);
        validation::check_delete_range(&request)?;
        let permit = self.read_permit(request.prev_kv && !request.range_end.is_empty()).await?;
        let proposal =
            InternalRaftRequest { delete_range: Some(request), ..Default::default() }.into();
        match self.context.propose_as(&credentials, proposal).await? {
            Reply::DeleteRange(mut response) => {
                let revision = response.header.as_ref().map_or(0, |header| header.revision);
                response.header = self.context.header(revision);
                stats.set_response(response.deleted, &response);
                meter.succeed(&response);
                self.with_share(response, permit).await
            }
            other => Err(status::unexpected_reply(&other)),
        }
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        self.txn_received(request.map(Received::decoded)).await
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let credentials = self.context.credentials(&request);
        self.context.require_root(&credentials).await?;
        let request = request.into_inner();
        let (revision, is_physical) = (request.revision, request.physical);
        let proposal =
            InternalRaftRequest { compaction: Some(request), ..Default::default() }.into();
        let store_revision = self.context.propose_done_as(&credentials, proposal).await?;
        if is_physical {
            let mut compacted = self.context.compacted.clone();
            let done = compacted.wait_for(|up_to| *up_to >= revision).await;
            done.map_err(|_| Status::from(EtcdError::Stopped))?;
            let backend = self.context.state.backend.clone();
            let flushed = quorate_threads::spawn_blocking(move || backend.flush()).await;
            flushed
                .map_err(|error| Status::internal(error.to_string()))?
                .map_err(|error| status::from_storage(&error))?;
        }
        Ok(Response::new(CompactionResponse { header: self.context.header(store_revision) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nested branches count too.
    #[test]
    fn txn_cost_takes_the_more_expensive_branch() {
        let put = |value: &'static str| RequestOp {
            request: Some(Op::RequestPut(PutRequest {
                key: "k".into(),
                value: value.into(),
                ..PutRequest::default()
            })),
        };
        let nested = TxnRequest { success: vec![put("12345")], ..TxnRequest::default() };
        let request = TxnRequest {
            success: vec![put("1")],
            failure: vec![put("1"), RequestOp { request: Some(Op::RequestTxn(nested)) }],
            ..TxnRequest::default()
        };
        assert_eq!(txn_cost(&request), 256 + 1 + 1 + 256 + 1 + 5);
    }
}
