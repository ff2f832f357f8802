//! A benchmark client and its operations.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::response_op::Response;
use quorate_proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest,
    RangeRequest, RequestOp, StatusRequest, TxnRequest,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use super::case::Work;
use crate::random::Random;

pub const VALUE_BYTES: usize = 256;
static LARGE_VALUE: [u8; 64 << 10] = [b'v'; _];
/// Keys that puts spread over.
const PUT_KEYS: u64 = 100_000;
/// Keys preloaded for gets and ranges. Their values are six times the size of Quorate's page cache.
pub const READ_KEYS: u64 = 100_000;
/// Keys that one range returns.
const RANGE_KEYS: u64 = 1_000;
/// Leases live long enough that none expires during a run.
const LEASE_TTL_SECONDS: i64 = 600;
/// The client's HTTP/2 flow-control window. It fits a range of 1,000 keys without a window update.
const WINDOW_BYTES: u32 = 1 << 20;
const RESPONSE_MAX_BYTES: usize = 64 << 20;

/// Opens `n` connections, spread over the endpoints.
pub async fn connect(urls: &[String], n: usize) -> Result<Vec<Channel>> {
    let mut channels = Vec::with_capacity(n);
    for url in urls.iter().cycle().take(n) {
        let endpoint = Endpoint::from_shared(url.clone())?
            .connect_timeout(Duration::from_secs(5))
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(4 * WINDOW_BYTES);
        channels.push(endpoint.connect().await.with_context(|| format!("connect to {url}"))?);
    }
    Ok(channels)
}

/// Sorts the leader's endpoint first, so that a single client talks to the leader on both servers.
pub async fn leader_first(mut urls: Vec<String>) -> Result<Vec<String>> {
    let mut leader = 0;
    for (n, channel) in connect(&urls, urls.len()).await?.into_iter().enumerate() {
        let status = MaintenanceClient::new(channel).status(StatusRequest::default()).await?;
        let status = status.into_inner();
        if status.header.is_some_and(|header| header.member_id == status.leader) {
            leader = n;
        }
    }
    urls.swap(0, leader);
    Ok(urls)
}

pub fn key(kind: &str, n: u64) -> Bytes {
    format!("bench/{kind}/{n:08}").into()
}

pub fn value() -> Bytes {
    vec![b'v'; VALUE_BYTES].into()
}

pub fn put(key: Bytes, value: Bytes, lease: i64) -> PutRequest {
    PutRequest { key, value, lease, ..PutRequest::default() }
}

fn check_complete(n_pairs: usize) -> Result<()> {
    if n_pairs as u64 != RANGE_KEYS {
        bail!("a range of {RANGE_KEYS} keys returned {n_pairs}");
    }
    Ok(())
}

/// One closed-loop client.
pub struct Client {
    kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    value: Bytes,
    random: Random,
    /// The key that only this client compares and puts, and its last revision.
    own_key: Bytes,
    own_revision: i64,
    /// Opened by the first renewal.
    session: Option<Session>,
}

/// A lease and its keep-alive stream.
struct Session {
    id: i64,
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl Client {
    pub fn new(channel: Channel, n: usize) -> Self {
        // Put the time into this client's key. The first comparison expects revision 0, so it would
        // fail on a key left by an earlier case.
        let now = std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_nanos());
        Self {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(RESPONSE_MAX_BYTES),
            lease: LeaseClient::new(channel),
            value: value(),
            random: Random(n as u64 + 1),
            own_key: format!("bench/txn/{now}/{n:08}").into(),
            own_revision: 0,
            session: None,
        }
    }

    /// Performs one operation and waits for its response.
    pub async fn perform(&mut self, work: Work) -> Result<()> {
        match work {
            Work::Put => self.put_one(self.value.clone(), 0).await,
            Work::Get => self.get(false).await,
            Work::GetSerializable => self.get(true).await,
            Work::Range => self.range().await,
            Work::RangeStream => self.range_stream().await,
            Work::RangeInTxn => self.range_in_txn().await,
            Work::PutLarge => self.put_one(Bytes::from_static(&LARGE_VALUE), 0).await,
            Work::Txn => self.compare_and_put().await,
            Work::Lease => self.grant_and_put().await,
            Work::Renew => self.renew().await,
            Work::Watch => bail!("watching is driven by `fanout`"),
            Work::Mixed => match self.random.below(10) {
                0..5 => self.get(false).await,
                5..7 => self.get(true).await,
                7..9 => self.put_one(self.value.clone(), 0).await,
                _ => self.compare_and_put().await,
            },
        }
    }

    async fn put_one(&mut self, value: Bytes, lease: i64) -> Result<()> {
        let key = key("put", self.random.below(PUT_KEYS));
        self.kv.put(put(key, value, lease)).await?;
        Ok(())
    }

    async fn get(&mut self, serializable: bool) -> Result<()> {
        let key = key("read", self.random.below(READ_KEYS));
        self.kv.range(RangeRequest { key, serializable, ..RangeRequest::default() }).await?;
        Ok(())
    }

    fn random_range(&mut self) -> RangeRequest {
        let first = self.random.below(READ_KEYS - RANGE_KEYS + 1);
        let (key, range_end) = (key("read", first), key("read", first + RANGE_KEYS));
        RangeRequest { key, range_end, ..RangeRequest::default() }
    }

    async fn range(&mut self) -> Result<()> {
        let range = self.random_range();
        check_complete(self.kv.range(range).await?.into_inner().kvs.len())
    }

    async fn range_stream(&mut self) -> Result<()> {
        let range = self.random_range();
        let mut chunks = self.kv.range_stream(range).await?.into_inner();
        let mut n_pairs = 0;
        while let Some(chunk) = chunks.message().await? {
            n_pairs += chunk.range_response.map_or(0, |range| range.kvs.len());
        }
        check_complete(n_pairs)
    }

    async fn range_in_txn(&mut self) -> Result<()> {
        let range = self.random_range();
        let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
        let reply = self.kv.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
        match reply.into_inner().responses.pop().and_then(|op| op.response) {
            Some(Response::ResponseRange(range)) => check_complete(range.kvs.len()),
            _ => bail!("the txn response has no range result"),
        }
    }

    async fn compare_and_put(&mut self) -> Result<()> {
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: self.own_key.clone(),
            target_union: Some(TargetUnion::ModRevision(self.own_revision)),
            ..Compare::default()
        };
        let put = Request::RequestPut(put(self.own_key.clone(), self.value.clone(), 0));
        let request = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(put) }],
            failure: vec![],
        };
        let reply = self.kv.txn(request).await?.into_inner();
        if !reply.succeeded {
            bail!("compare failed on a key that only this client writes");
        }
        self.own_revision = reply.header.context("the response has no header")?.revision;
        Ok(())
    }

    async fn renew(&mut self) -> Result<()> {
        let mut session = match self.session.take() {
            Some(session) => {
                session.requests.send(LeaseKeepAliveRequest { id: session.id }).await?;
                session
            }
            None => {
                let grant = LeaseGrantRequest { ttl: LEASE_TTL_SECONDS, id: 0 };
                let id = self.lease.lease_grant(grant).await?.into_inner().id;
                let (requests, receiver) = mpsc::channel(1);
                // etcd sends the response headers only with the first renewal.
                requests.send(LeaseKeepAliveRequest { id }).await?;
                let responses = self.lease.lease_keep_alive(ReceiverStream::new(receiver)).await?;
                Session { id, requests, responses: responses.into_inner() }
            }
        };
        if session.responses.message().await?.is_none_or(|renewed| renewed.ttl <= 0) {
            bail!("a lease was not renewed");
        }
        self.session = Some(session);
        Ok(())
    }

    async fn grant_and_put(&mut self) -> Result<()> {
        let grant = LeaseGrantRequest { ttl: LEASE_TTL_SECONDS, id: 0 };
        let lease = self.lease.lease_grant(grant).await?.into_inner();
        self.put_one(self.value.clone(), lease.id).await
    }
}
