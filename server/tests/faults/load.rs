//! A random workload of puts, gets, compare-and-swaps, deletes and two-key transactions. Each request goes to a random member
//! and is recorded in the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::response_op::Response;
use quorate_proto::etcdserverpb::{Compare, ResponseHeader};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use testbed::wait::until;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::history::{History, Operation};
use super::query;
use crate::support::requests::{always, delete, put, range, txn};

const CLIENTS: usize = 6;
/// Keys shared by all clients. Each epoch uses new ones, to keep the histories short.
const KEYS: usize = 5;
/// The request timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1500);
const PAUSE: Duration = Duration::from_millis(4);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(60);

/// A running workload.
pub struct Load {
    pub history: Arc<History>,
    epoch: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
    clients: JoinSet<()>,
}

impl Load {
    pub fn start(urls: &[String], rng: &mut StdRng) -> Load {
        let mut load = Load {
            history: Arc::default(),
            epoch: Arc::default(),
            is_over: Arc::default(),
            clients: JoinSet::new(),
        };
        for name in 0..CLIENTS {
            let client = Client {
                name,
                rng: StdRng::seed_from_u64(rng.random()),
                members: urls.iter().map(|url| query::kv(url, RESPONSE_TIMEOUT)).collect(),
                history: load.history.clone(),
                last_seen: None,
            };
            load.clients.spawn(client.work(load.epoch.clone(), load.is_over.clone()));
        }
        load
    }

    /// From now on the clients use new keys.
    pub fn next_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until more writes have been acknowledged.
    pub async fn more_writes(&self, n: usize) {
        let before = self.history.acknowledged();
        let expected = async || (self.history.acknowledged() >= before + n).then_some(());
        until("acknowledged writes", Duration::from_secs(60), expected).await;
    }

    /// Stops the clients after their current request.
    pub async fn stop(mut self) -> Arc<History> {
        self.is_over.store(true, Ordering::Relaxed);
        while let Some(client) = self.clients.join_next().await {
            client.unwrap();
        }
        self.history
    }
}

struct Client {
    name: usize,
    rng: StdRng,
    members: Vec<KvClient<Channel>>,
    history: Arc<History>,
    /// The last register value that this client saw, for the next swap.
    last_seen: Option<(String, Option<u64>)>,
}

type Answer<T> = Result<T, tonic::Status>;

impl Client {
    async fn work(mut self, epoch: Arc<AtomicUsize>, is_over: Arc<AtomicBool>) {
        while !is_over.load(Ordering::Relaxed) {
            let epoch = epoch.load(Ordering::Relaxed);
            let key = format!("register/{epoch}/{}", self.rng.random_range(0..KEYS));
            let began = self.history.now();
            let has_response = match self.rng.random_range(0..100) {
                0..35 => self.put(&key, began).await,
                35..65 => self.get(&key, began).await,
                65..85 => self.swap(key, began).await,
                85..93 => self.delete(&key, began).await,
                _ => self.pair(epoch).await,
            };
            if has_response.is_err() {
                self.history.record_unknown();
            }
            // A dead member fails requests instantly. Back off, because errors alone verify nothing.
            tokio::time::sleep(if has_response.is_err() { PAUSE_AFTER_ERROR } else { PAUSE }).await;
        }
    }

    fn member(&mut self) -> KvClient<Channel> {
        let n = self.rng.random_range(0..self.members.len());
        self.members[n].clone()
    }

    async fn put(&mut self, key: &str, began: Duration) -> Answer<()> {
        let value = self.history.new_value();
        let answer = self.member().put(put(key, value.to_string())).await;
        self.history.record(key, Operation::Put(value), began, answer.is_ok());
        let revision = revision(answer?.into_inner().header.as_ref());
        self.history.acknowledge(key, Some(value), revision);
        Ok(())
    }

    async fn get(&mut self, key: &str, began: Duration) -> Answer<()> {
        let answer = self.member().range(range(key, "")).await?.into_inner();
        let found = answer.kvs.first().map(|kv| number(&kv.value));
        self.history.record(key, Operation::Get(found), began, true);
        self.last_seen = Some((key.to_owned(), found));
        Ok(())
    }

    /// Swaps the value that this client saw last.
    async fn swap(&mut self, key: String, began: Duration) -> Answer<()> {
        let (key, from) = self.last_seen.take().unwrap_or((key, None));
        let to = self.history.new_value();
        let (target, union) = match from {
            Some(value) => (CompareTarget::Value, TargetUnion::Value(value.to_string().into())),
            None => (CompareTarget::Create, TargetUnion::CreateRevision(0)),
        };
        let value_matches = Compare {
            result: CompareResult::Equal as i32,
            target: target as i32,
            key: key.clone().into(),
            target_union: Some(union),
            ..Compare::default()
        };
        let txn = txn(vec![value_matches], vec![put_op(&key, to)], Vec::new());
        let answer = self.member().txn(txn).await;
        let succeeded = answer.as_ref().is_ok_and(|answer| answer.get_ref().succeeded);
        self.history.record(&key, Operation::Swap { from, to, succeeded }, began, answer.is_ok());
        let answer = answer?.into_inner();
        if succeeded {
            self.history.acknowledge(&key, Some(to), revision(answer.header.as_ref()));
            self.last_seen = Some((key, Some(to)));
        }
        Ok(())
    }

    async fn delete(&mut self, key: &str, began: Duration) -> Answer<()> {
        let answer = self.member().delete_range(delete(key, "")).await;
        let existed = answer.as_ref().is_ok_and(|answer| answer.get_ref().deleted == 1);
        self.history.record(key, Operation::Delete { existed }, began, answer.is_ok());
        let answer = answer?.into_inner();
        if existed {
            self.history.acknowledge(key, None, revision(answer.header.as_ref()));
        }
        Ok(())
    }

    /// Two keys in one transaction, which reads them back too.
    async fn pair(&mut self, epoch: usize) -> Answer<()> {
        let value = self.history.new_value();
        let keys = ["a", "b"].map(|side| format!("pair/{epoch}/{}/{side}", self.name));
        let read = Op::RequestRange(range(&keys[0], ""));
        let txn = always(vec![put_op(&keys[0], value), put_op(&keys[1], value), read]);
        let answer = self.member().txn(txn).await?.into_inner();
        let Some(Response::ResponseRange(range)) = answer.responses[2].response.clone() else {
            panic!("expected a range response: {answer:?}")
        };
        assert_eq!(number(&range.kvs[0].value), value, "a transaction sees its own put");
        let revision = revision(answer.header.as_ref());
        for key in keys {
            self.history.acknowledge(&key, Some(value), revision);
        }
        Ok(())
    }
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.expect("every response has a header").revision
}

fn number(value: &[u8]) -> u64 {
    std::str::from_utf8(value).unwrap().parse().expect("values are numbers")
}

fn put_op(key: &str, value: u64) -> Op {
    Op::RequestPut(put(key, value.to_string()))
}
