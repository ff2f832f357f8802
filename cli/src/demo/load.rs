//! A light write load that remembers which writes were acknowledged.
//!
//! Values are increasing counters. A put whose response was lost may have been applied, so each key must hold its last
//! acknowledged value or a later one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_client::Client;
use quorate_client::proto::etcdserverpb::PutRequest;
use quorate_client::proto::mvccpb::KeyValue;
use tokio::task::JoinSet;

use super::deadline::Deadline;
use super::error::{DemoError, Result};
use super::members::{Member, keys};

pub const PREFIX: &str = "ledger/";
/// About 40 puts per second: visible on the dashboard, but light on the host.
const N_WRITERS: usize = 4;
const PAUSE: Duration = Duration::from_millis(100);
const KEYS_PER_WRITER: u64 = 100;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How many lost keys an error names.
const KEYS_SHOWN: usize = 5;

/// Dropping it cancels the writers.
pub struct Load {
    shared: Arc<Shared>,
    writers: JoinSet<Ledger>,
}

#[derive(Default)]
struct Shared {
    n_acknowledged: AtomicU64,
    is_stopping: AtomicBool,
}

impl Load {
    pub fn start(members: &[Member]) -> Self {
        let shared = Arc::new(Shared::default());
        let timeout = Some(REQUEST_TIMEOUT);
        let clients =
            Vec::from_iter(members.iter().map(|member| member.client.with_timeout(timeout)));
        let writers = (0..N_WRITERS).map(|n| write(n, clients.clone(), shared.clone())).collect();
        Self { shared, writers }
    }

    pub fn n_acknowledged(&self) -> u64 {
        self.shared.n_acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until this many more writes are acknowledged.
    pub async fn wait_for_writes(&self, n_writes: u64) -> Result<()> {
        let goal = self.n_acknowledged() + n_writes;
        let deadline = Deadline::new("the cluster to accept writes");
        while self.n_acknowledged() < goal {
            deadline.pause().await?;
        }
        Ok(())
    }

    /// Lets every writer finish its put.
    pub async fn stop(&mut self) -> Ledger {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        let ledgers = std::mem::take(&mut self.writers).join_all().await;
        Ledger(ledgers.into_iter().flat_map(|ledger| ledger.0).collect())
    }
}

async fn write(writer: usize, clients: Vec<Client>, shared: Arc<Shared>) -> Ledger {
    let mut ledger = Ledger::default();
    let mut member = writer;
    let mut counter = 0;
    while !shared.is_stopping.load(Ordering::Relaxed) {
        counter += 1;
        let key = format!("{PREFIX}{writer}/{:03}", counter % KEYS_PER_WRITER);
        let value = counter.to_string().into();
        let put = PutRequest { key: key.clone().into(), value, ..PutRequest::default() };
        if clients[member % clients.len()].kv().put(put).await.is_ok() {
            ledger.0.insert(key, counter);
            shared.n_acknowledged.fetch_add(1, Ordering::Relaxed);
        } else {
            member += 1;
        }
        tokio::time::sleep(PAUSE).await;
    }
    ledger
}

/// The last acknowledged counter of each key.
#[derive(Default)]
pub struct Ledger(BTreeMap<String, u64>);

impl Ledger {
    /// Fails if the member lacks an acknowledged write.
    pub async fn check(&self, member: &Member) -> Result<()> {
        let mut keys = self.lost(&keys(&member.client, PREFIX, 0).await?);
        if keys.is_empty() {
            return Ok(());
        }
        keys.truncate(KEYS_SHOWN);
        let keys = keys.join(", ");
        Err(DemoError::failed(format!("{} has lost acknowledged writes to {keys}", member.name)))
    }

    fn lost(&self, found: &[KeyValue]) -> Vec<String> {
        let counter = |kv: &KeyValue| str::from_utf8(&kv.value).ok()?.parse::<u64>().ok();
        let found = BTreeMap::from_iter(found.iter().map(|kv| (&kv.key[..], counter(kv))));
        let lost = self.0.iter().filter(|(key, acknowledged)| {
            found.get(key.as_bytes()).copied().flatten() < Some(**acknowledged)
        });
        lost.map(|(key, _)| key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_older_and_garbled_values_are_losses() {
        let keys = ["garbled", "later", "missing", "older", "same"];
        let ledger = Ledger(keys.map(|key| (key.to_owned(), 3)).into());
        let found =
            [("garbled", "x"), ("later", "4"), ("older", "2"), ("same", "3"), ("extra", "1")];
        let found = found.map(|(key, value)| KeyValue {
            key: key.into(),
            value: value.into(),
            ..KeyValue::default()
        });
        assert_eq!(ledger.lost(&found), ["garbled", "missing", "older"]);
    }
}
