//! The benchmark's own requests: the data, the peers' plain transactions, the checks, and the other client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prost::Message;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{self as pb, request_op::Request};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};

use super::data::Pair;

/// etcd's default limit.
pub const TXN_OPERATIONS: usize = 128;
/// The key that the other client reads or writes. Every scene has it.
pub const PROBE_KEY: &str = "/probe";

/// What the other client does during a task.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Load {
    /// 100 linearizable reads per second, which leave the revision as it is.
    Idle,
    /// 200 puts per second.
    Busy,
}

/// A `TxnRequest` with encoded operations. `xtask` is not optimised, so encoding them on the way would slow the peer down.
#[derive(Clone, PartialEq, Message)]
pub struct Transaction {
    #[prost(bytes = "vec", repeated, tag = "2")]
    operations: Vec<Vec<u8>>,
}

pub fn transactions(
    mut requests: impl Iterator<Item = Request>,
    length: usize,
) -> impl Iterator<Item = Transaction> {
    std::iter::from_fn(move || {
        let encode = |request| pb::RequestOp { request: Some(request) }.encode_to_vec();
        let operations = Vec::from_iter(requests.by_ref().take(length).map(encode));
        (!operations.is_empty()).then_some(Transaction { operations })
    })
}

pub fn put((key, value): Pair) -> Request {
    Request::RequestPut(pb::PutRequest {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    })
}

pub fn delete(key: String) -> Request {
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key: key.into(), ..Default::default() })
}

/// A blocking client of one member.
pub struct Client {
    channel: Channel,
    runtime: Runtime,
}

impl Client {
    pub fn connect(url: &str, limit: Duration) -> Result<Self> {
        let runtime = Runtime::new()?;
        let channel =
            runtime.block_on(Endpoint::from_shared(url.to_owned())?.timeout(limit).connect())?;
        Ok(Self { channel, runtime })
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    pub fn status(&self) -> Result<pb::StatusResponse> {
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        Ok(self.runtime.block_on(maintenance.status(pb::StatusRequest {}))?.into_inner())
    }

    pub fn revision(&self) -> Result<i64> {
        Ok(self.status()?.header.context("the status has no header")?.revision)
    }

    pub fn commit(&self, all: impl IntoIterator<Item = Transaction>, at_once: usize) -> Result<()> {
        self.runtime.block_on(async {
            let mut running = JoinSet::new();
            for transaction in all {
                let mut grpc = tonic::client::Grpc::new(self.channel.clone());
                running.spawn(async move {
                    let path = PathAndQuery::from_static("/etcdserverpb.KV/Txn");
                    let codec = tonic_prost::ProstCodec::<Transaction, ()>::default();
                    grpc.ready().await?;
                    anyhow::Ok(grpc.unary(tonic::Request::new(transaction), path, codec).await?)
                });
                if running.len() >= at_once {
                    running.join_next().await.transpose()?.transpose()?;
                }
            }
            running.join_all().await.into_iter().try_for_each(|result| result.map(drop))
        })
    }

    /// Creates a revision.
    pub fn touch(&self) -> Result<()> {
        self.runtime.block_on(probe(self.kv(), Load::Busy))
    }

    pub fn delete_prefix(&self, prefix: &str) -> Result<()> {
        let key = prefix.to_owned().into();
        let range_end = end_of(prefix).into();
        let request = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
        let response = self.runtime.block_on(self.kv().delete_range(request));
        // With a million keys, etcd may answer "request timed out", and finish the deletion afterwards.
        testbed::wait_for("the deletion", || {
            ensure!(self.count(prefix)? == 0, "keys are left after {response:?}");
            Ok(())
        })
    }

    /// Discards the whole history.
    pub fn compact(&self) -> Result<()> {
        let request = pb::CompactionRequest { revision: self.revision()?, physical: true };
        Ok(self.runtime.block_on(self.kv().compact(request)).map(drop)?)
    }

    pub fn count(&self, prefix: &str) -> Result<u64> {
        let key = prefix.to_owned().into();
        let range_end = end_of(prefix).into();
        let request = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
        Ok(self.runtime.block_on(self.kv().range(request))?.get_ref().count.try_into()?)
    }

    pub fn contains(&self, (key, value): &Pair) -> Result<bool> {
        let request = pb::RangeRequest { key: key.clone().into(), ..Default::default() };
        let response = self.runtime.block_on(self.kv().range(request))?;
        Ok(response.get_ref().kvs.first().is_some_and(|found| found.value == value.as_bytes()))
    }

    /// Sends requests on a schedule until `stop` is set. Returns when each was due, and its latency from then on.
    pub fn apply_load(&self, load: Load, stop: &AtomicBool) -> Result<Vec<(Instant, Duration)>> {
        let interval = Duration::from_millis(if load == Load::Busy { 5 } else { 10 });
        let mut requests = JoinSet::new();
        let mut due = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            let request = probe(self.kv(), load);
            let timed = async move { request.await.map(|()| (due, due.elapsed())) };
            requests.spawn_on(timed, self.runtime.handle());
            due += interval;
            // tokio's timer would add up to a millisecond to every latency.
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        self.runtime.block_on(requests.join_all()).into_iter().collect()
    }
}

async fn probe(mut kv: KvClient<Channel>, load: Load) -> Result<()> {
    let key = PROBE_KEY.into();
    match load {
        Load::Idle => drop(kv.range(pb::RangeRequest { key, ..Default::default() }).await?),
        Load::Busy => drop(kv.put(pb::PutRequest { key, ..Default::default() }).await?),
    }
    Ok(())
}

/// The end of the range of a prefix that ends with a slash.
fn end_of(prefix: &str) -> String {
    format!("{}0", prefix.trim_end_matches('/'))
}
